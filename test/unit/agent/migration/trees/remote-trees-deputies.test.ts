// Tests the control frames between the home agent and a tree's deputies.
import { EventEmitter } from 'node:events';
import { constants } from 'node:os';
import { RemoteTree } from '../../../../../agent/migration/trees/remote-tree';
import { RemoteTrees } from '../../../../../agent/migration/trees/remote-trees';
import { StoppedDeputies } from '../../../../../agent/migration/trees/stopped-deputies';
import { readProcLink, readStat } from '../../../../../agent/platform/linux/proc/proc';
import { encodeControl } from '../../../../../agent/platform/wire/control';
import { encodeFrame, FRAME, ReceivedFrame } from '../../../../../agent/platform/wire/frames';
import { scratchDirectory } from '../../../../helpers/scratch';

jest.mock('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  readProcLink: jest.fn(),
  readStat: jest.fn(),
}));

const PID = 2 ** 22 + 1; // above every PID, like a deputy that has exited and left a stream holder

const scratch = scratchDirectory();
afterAll(() => scratch.remove());
afterEach(() => jest.resetAllMocks());

async function connectTree() {
  const link = Object.assign(new EventEmitter(), { send: jest.fn() });
  const journal = { add: jest.fn() };
  const services = { ...journal, open: () => Promise.resolve(link), name: String } as never;
  const never = (): boolean => false;
  const limits = { remote_timeout_s: 60 };
  const trees = new RemoteTrees(
    scratch.path,
    services,
    never,
    services,
    services,
    limits,
    services,
    services,
    never,
  );
  const channels = [{ id: 0, pid: PID, fd: 1, direction: 'out' }];
  const tree = trees.commit({ pid: PID, pids: [PID], comm: 'sh', generation: 1, channels } as never);
  await tree.connectDeputies(never);
  return { tree, link, journal };
}

test('dismisses the stream holder of a lost tree', async () => {
  const { tree, link } = await connectTree();
  tree.emit('gone', 'a test');
  expect(link.send).toHaveBeenCalledWith(FRAME.quit);
});

test("logs the first of a deputy's file errors", async () => {
  const { link, journal } = await connectTree();
  const payload = encodeControl('FileError', { channel: 0, error: constants.errno.ENOSPC });
  const readPayload = jest.fn(() => payload);
  const frame = Object.defineProperty({ type: FRAME.fileError }, 'payload', { get: readPayload });
  for (let count = 0; count < 2; count++) link.emit('frame', frame);
  expect(readPayload).toHaveBeenCalledTimes(1);
  expect(journal.add.mock.calls).toEqual([
    ['error', expect.stringMatching(/descriptor 1 failed with ENOSPC/)],
  ]);
});

test.each([
  ['shortens the wait of a stream holder in another network namespace', 'net:[2]', true],
  ["keeps the long wait of a stream holder in the agent's network namespace", 'net:[1]', false],
])('%s', async (_title, network, isLimited) => {
  jest.mocked(readProcLink).mockImplementation((pid) => (pid === 'self' ? 'net:[1]' : network));
  const { link } = await connectTree();
  expect(link.send.mock.calls.some(([type]) => type === FRAME.holderTimeout)).toBe(isLimited);
});

function createTree(record: object, sockets: object, relay?: object): RemoteTree {
  const fullRecord = { channels: [], generation: 1, ...record };
  const [peers, log] = [{ relay: () => relay }, { warn: jest.fn() }];
  const limits = { remote_timeout_s: 60 };
  return new RemoteTree(fullRecord as never, sockets as never, peers as never, limits, log as never);
}

test('does not connect again before a stream holder has read its dismissal after PID reuse', async () => {
  const events: string[] = [];
  const link = {
    send: () => events.push('quit'),
    until: () => new Promise(setImmediate),
    close: () => events.push('close'),
  };
  const open = (): Promise<unknown> =>
    events.push('open') === 1 ? Promise.resolve(link) : Promise.reject(new Error('not listening'));
  jest.mocked(readStat).mockReturnValue({ startTicks: 2 } as never);
  await createTree({ pid: PID, pids: [PID], startTicks: { [PID]: 1 } }, { open }).connectDeputies(
    () => false,
  );
  expect(events).toEqual(['open', 'quit', 'close', 'open']);
});

describe('a stopped deputy whose guest has exited', () => {
  const { SIGKILL } = constants.signals;

  function createTreeAfterExit(pid: number, status: number, record: object): RemoteTree {
    const relay = Object.assign(new EventEmitter(), { send: () => true });
    const tree = createTree({ pid: PID, pids: [pid], ...record }, {}, relay);
    const payload = encodeControl('ProcessStatus', { pid, waitStatus: status });
    tree.resume();
    for (const type of [FRAME.joined, FRAME.exit])
      relay.emit('frame', new ReceivedFrame(type, [encodeFrame(type, payload)]));
    return tree;
  }

  test('is continued', () => {
    expect(createTreeAfterExit(PID + 1, SIGKILL, {}).takeContinued(PID + 1, 7)).toBe(true);
  });

  test("waits for a later poll if very many of its user's deputies are stopped", () => {
    const trees = Array.from({ length: 100 }, () =>
      createTreeAfterExit(PID + 1, SIGKILL, { pids: [PID + 1] }),
    );
    jest.mocked(readStat).mockReturnValue({ state: 'T', pgrp: PID } as never);
    const table = { schedstatOf: () => '0 0 7', all: () => [] };
    const deputies = new StoppedDeputies({ all: () => trees } as never, table as never, '');
    const continueDeputy = jest.fn();
    Object.assign(deputies, { continueDeputy });
    deputies.forwardStops();
    expect(continueDeputy).toHaveBeenCalledTimes(32);
  });
});
