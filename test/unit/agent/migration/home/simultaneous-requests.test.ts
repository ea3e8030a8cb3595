// Tests migration requests that reach the coordinator in the same turn of the event loop.
import { Coordinator } from '../../../../../agent/migration/home/coordinator';
import { ok } from '../../../../../proto';

test('shares one migration among simultaneous requests for the same target', async () => {
  const locked = new Set<number>();
  const remoteTrees = {
    ...{ remoteExec: new Map(), activeCheckpoints: new Map(), get: () => undefined },
    lock: (pid: number) => !locked.has(pid) && Boolean(locked.add(pid)),
    unlock: (pid: number) => locked.delete(pid),
  };
  const peers = { self: { id: 1 }, find: () => ok({ id: 2 }) };
  const coordinator = new Coordinator({ remoteTrees, peers } as never, {} as never, jest.fn());
  const migrated = ok({ node: 2 });
  const migrateLocked = jest.fn(
    () => new Promise<never>((resolve) => setImmediate(resolve, migrated as never)),
  );
  coordinator['migrateLocked'] = migrateLocked;
  const request = { pid: 65_836, target: 'n2' } as never;
  expect(await Promise.all([coordinator.migrate(request), coordinator.migrate(request)])).toEqual([
    migrated,
    migrated,
  ]);
  expect(migrateLocked).toHaveBeenCalledTimes(1);
});
