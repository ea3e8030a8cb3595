// Tests where a suspended process tree may resume.
import { SuspendedSource } from '../../../../../agent/migration/home/suspended-source';

test('refuses an untrusted target before reading the images', async () => {
  const peers = { self: { id: 1 }, name: (id: number) => `n${id}`, isTrusted: (id: number) => id !== 3 };
  const plan = { before: { pid: 65_601 }, target: 3 };
  const source = new SuspendedSource({ peers } as never, plan as never, { directory: '/missing' } as never);
  await expect(source.describe()).rejects.toThrow('cannot resume on the untrusted node n3');
});
