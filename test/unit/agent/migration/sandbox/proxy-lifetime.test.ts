// Tests that a network proxy never outlives its file server. A forgotten proxy would let a remote node
// connect from the home node's address without having a guest.
import { EventEmitter } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { findEndpoint, startEndpoint, stopEndpoint } from '../../../../../agent/migration/sandbox/endpoint';
import { FileServers } from '../../../../../agent/migration/sandbox/file-servers';
import { scratchDirectory } from '../../../../helpers/scratch';

jest.mock('../../../../../agent/migration/sandbox/endpoint');

class FakeLink extends EventEmitter {
  closed = false;

  exit(): void {
    this.closed = true;
    this.emit('close');
  }
}

const scratch = scratchDirectory();
afterAll(() => scratch.remove());
afterEach(() => jest.restoreAllMocks());

/** Starts an agent's FileServers with the record of one server. `files` is undefined if that server is gone. */
async function adopt(files: FakeLink | undefined, proxy: FakeLink): Promise<void> {
  const record = { number: 1, target: 2, user: '1000:1000:', hasNetwork: true, token: '00', hidden: [] };
  mkdirSync(join(scratch.path, 'file-servers'), { recursive: true });
  writeFileSync(join(scratch.path, 'file-servers/1.json'), JSON.stringify(record));
  jest
    .mocked(findEndpoint)
    .mockImplementation(async (_, kind) => (kind === 'netproxy-home' ? proxy : files) as never);
  const home = {
    config: { paths: { state: scratch.path, lib: scratch.path, run: scratch.path } },
    peers: { call: async () => ({ ok: true }) },
    nativeSockets: { address: () => 'address' },
  };
  await new FileServers(home as never, () => []).adopt();
  await nextTurn();
}

const wasStopped = (proxy: FakeLink): boolean =>
  jest.mocked(stopEndpoint).mock.calls.some(([link]) => link === (proxy as unknown));

test('stops a restarted proxy whose file server has exited during the restart', async () => {
  const [files, first, second] = [new FakeLink(), new FakeLink(), new FakeLink()];
  await adopt(files, first);
  jest.mocked(startEndpoint).mockResolvedValue({ link: second } as never);
  jest.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000); // an early exit causes no restart
  first.exit();
  files.exit();
  await nextTurn();
  expect(wasStopped(second)).toBe(true);
});

test('stops a proxy whose file server has exited while no agent ran', async () => {
  const proxy = new FakeLink();
  await adopt(undefined, proxy);
  expect(wasStopped(proxy)).toBe(true);
});

test('stops a proxy whose file server exits before the agent has connected to the proxy', async () => {
  const [files, proxy] = [new FakeLink(), new FakeLink()];
  files.exit();
  await adopt(files, proxy);
  expect(wasStopped(proxy)).toBe(true);
});
