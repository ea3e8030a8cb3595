// Tests how a home node sets savepoints in the undo log of a homefs file server, and rolls back file changes
// after a remote node dies or is removed.
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stopEndpoint } from '../../../../../agent/migration/sandbox/endpoint';
import { FileServers } from '../../../../../agent/migration/sandbox/file-servers';
import { decodeControl, encodeControl } from '../../../../../agent/platform/wire/control';
import { FRAME } from '../../../../../agent/platform/wire/frames';
import { scratchDirectory } from '../../../../helpers/scratch';

// A fake file server that replies with the highest savepoint that it has seen.
const mockLink = {
  highestSavepoint: 0n,
  rollbackMs: 0,
  replyType: FRAME.rollback as number,
  on: () => undefined,
  send: (type: number, payload: Buffer) => {
    const mark = type === FRAME.savepoint ? BigInt(decodeControl('TreeSavepoint', payload).savepoint) : 0n;
    if (mark > mockLink.highestSavepoint) mockLink.highestSavepoint = mark;
  },
  until: async (isLast: (frame: object) => boolean) => {
    await Promise.resolve(); // let the caller send the request first
    const payload = encodeControl('LatestSavepoint', { savepoint: Number(mockLink.highestSavepoint) });
    return isLast({ type: FRAME.savepoint, payload }) ? undefined : Promise.reject(new Error('no answer'));
  },
  expect: async (_: readonly number[], timeoutMs: number): Promise<object> =>
    timeoutMs > mockLink.rollbackMs
      ? {
          type: mockLink.replyType,
          payload: encodeControl('RollbackResult', { outcome: 'ROLLED_BACK', path: '' }),
        }
      : Promise.reject(new Error('no answer')),
};
jest.mock('../../../../../agent/migration/sandbox/endpoint', () => ({
  findEndpoint: async () => mockLink,
  stopEndpoint: jest.fn(),
}));

const scratch = scratchDirectory();
afterAll(() => scratch.remove());
beforeEach(() => Object.assign(mockLink, { rollbackMs: 0, replyType: FRAME.rollback }));

async function adoptServers(
  peers = {},
  trees: { pid: number; fileServer: number }[] = [],
  changes = {},
): Promise<FileServers> {
  const state = join(scratch.path, 'file-servers');
  mkdirSync(state, { recursive: true });
  const record = {
    number: 1,
    target: 2,
    user: '1000:1000:',
    hasNetwork: false,
    token: 't',
    hidden: [],
  };
  writeFileSync(join(state, '1.json'), JSON.stringify({ ...record, mounts: '', ...changes }));
  const home = { config: { paths: { state: scratch.path, lib: scratch.path } }, peers };
  const servers = new FileServers(
    home as unknown as ConstructorParameters<typeof FileServers>[0],
    () => trees,
  );
  await servers.adopt();
  return servers;
}

test('sets a savepoint above all earlier savepoints of the server, regardless of the clock', async () => {
  const futureSavepoint = BigInt(Date.now()) + 1_000_000n;
  mockLink.highestSavepoint = futureSavepoint;
  const [savepoint] = await (await adoptServers()).setSavepoint(1, 7);
  expect(savepoint).toEqual({ server: 1, savepoint: Number(futureSavepoint) + 1 });
  expect(mockLink.highestSavepoint).toBe(futureSavepoint + 1n);
});

test('waits for a slow rollback of large files', async () => {
  const servers = await adoptServers();
  mockLink.rollbackMs = 3_600_000;
  await expect(servers.rollBack(1, { tree: { savepoint: 1, pid: 7 } }, 'root')).resolves.toMatchObject({
    outcome: 'ROLLED_BACK',
  });
});

test('fails a rollback if a new worker has replaced the worker that got the request', async () => {
  const servers = await adoptServers();
  mockLink.replyType = FRAME.listening;
  const rollback = servers.rollBack(1, { tree: { savepoint: 1, pid: 7 } }, 'root');
  await expect(rollback).rejects.toThrow('killed during the rollback');
});

test('stops the network proxy of an unused server when the agent stops', async () => {
  const servers = await adoptServers({}, [], { hasNetwork: true });
  Object.assign((await servers.findServer(() => true)) ?? {}, { isUnused: true });
  jest.mocked(stopEndpoint).mockClear();
  servers.close();
  await Promise.all(servers.all());
  expect(stopEndpoint).toHaveBeenCalledTimes(2);
});

test('removes an undo log that neither a server nor a tree needs, and follows no link', async () => {
  const [logs, outside] = [join(scratch.path, 'undo'), join(scratch.path, 'outside')];
  for (const name of ['1', '2', '3/7']) mkdirSync(join(logs, name), { recursive: true });
  mkdirSync(join(outside, 'kept'), { recursive: true });
  symlinkSync(outside, join(logs, '3/8'));
  const servers = await adoptServers({ nodes: [{ id: 2 }] }, [{ pid: 7, fileServer: 2 }]);
  await servers.stopIdle(0);
  expect([readdirSync(logs), readdirSync(outside)]).toEqual([['1', '2'], ['kept']]);
});

describe('the server of a removed node', () => {
  beforeEach(() => jest.mocked(stopEndpoint).mockClear());

  test.each([
    ['stops at once', { nodes: [] }, 0],
    ['stops if the ID has a new holder', { nodes: [{ id: 2, tenure: 9 }] }, 0],
    ['runs until the removal', { nodes: [{ id: 2 }] }, 1],
    ['is not confused with the removal of this node', { nodes: [], isSelfRemoved: true }, 1],
  ])('%s', async (_, peers, running) => {
    const servers = await adoptServers(peers);
    await servers.stopIdle(0);
    expect(servers.count).toBe(running);
    expect(stopEndpoint).toHaveBeenCalledTimes(1 - running);
  });

  test('is fenced, and keeps its undo log while a tree may need it', async () => {
    const trees = [{ pid: 7, fileServer: 1 }];
    const servers = await adoptServers({ nodes: [] }, trees);
    const send = jest.spyOn(mockLink, 'send');
    await servers.stopIdle(0);
    await servers.stopIdle(0);
    expect(send.mock.calls).toEqual([[FRAME.fence]]);
    expect(stopEndpoint).not.toHaveBeenCalled();
    trees.pop();
    await servers.stopIdle(0);
    expect(stopEndpoint).toHaveBeenCalledTimes(1);
  });
});
