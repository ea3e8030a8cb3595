// How a home has changes of files by way of one of its servers marked, and undone when a host dies.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { FileServers } from '../../../../agent/rooms/file-servers';
import { FRAME } from '../../../../agent/native/frames';
import { scratchDirectory } from '../../../helpers/scratch';

// A server that says which mark was the highest.
const mockLink = {
  last: 0n,
  undoMs: 0,
  on: () => undefined,
  send: (type: number, payload: Buffer) => {
    const mark = type === FRAME.mark ? payload.readBigUInt64LE() : 0n;
    if (mark > mockLink.last) mockLink.last = mark;
  },
  until: async (isLast: (frame: object) => boolean) => {
    await Promise.resolve(); // it is sent first
    const payload = Buffer.alloc(8);
    payload.writeBigUInt64LE(mockLink.last);
    return isLast({ type: FRAME.mark, payload }) ? undefined : Promise.reject(new Error('no answer'));
  },
  expect: async (_: readonly number[], limitMs: number) =>
    limitMs > mockLink.undoMs ? { payload: Buffer.alloc(4) } : Promise.reject(new Error('no answer')),
};
jest.mock('../../../../agent/rooms/room-end', () => ({
  findRoomEnd: async () => mockLink,
}));

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

async function afterRestart(): Promise<FileServers> {
  const state = join(scratch.path, 'file-servers');
  mkdirSync(state, { recursive: true });
  const record = {
    number: 1,
    target: 2,
    user: '1000:1000:',
    port: 1,
    networkPort: 0,
    token: 't',
    hidden: [],
  };
  writeFileSync(join(state, '1.json'), JSON.stringify({ ...record, mounts: '' }));
  const home = { config: { paths: { state: scratch.path } } };
  const servers = new FileServers(home as unknown as ConstructorParameters<typeof FileServers>[0], () => []);
  await servers.adopt();
  return servers;
}

test('a mark is later than all that the server has had, whatever the clock says', async () => {
  const ahead = BigInt(Date.now()) + 1_000_000n;
  mockLink.last = ahead;
  const [since] = await (await afterRestart()).mark(1, 7);
  expect(since).toEqual({ server: 1, mark: Number(ahead) + 1 });
  expect(mockLink.last).toBe(ahead + 1n);
});

test('a server may take long to put back what was in large files', async () => {
  const servers = await afterRestart();
  mockLink.undoMs = 30_000;
  await expect(servers.undo(1, { mark: 1, pid: 7 })).resolves.toBe(0);
});
