// Tests that a Terminate request ends only its own tree, although other trees have had the same PID. The requests
// come from the home node's real registry.
import type { TerminateRequest__Output } from '../../../../../proto';
import { drawFirstGeneration } from '../../../../../agent/migration/home/first-generation';
import { endGuestProcess } from '../../../../../agent/migration/trees/end-process';
import { RemoteTrees } from '../../../../../agent/migration/trees/remote-trees';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { scratchDirectory } from '../../../../helpers/scratch';

jest.mock('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  readStat: jest.fn(),
}));

const PID = 2 ** 22; // above every PID
const START_TICKS = 100;

const scratch = scratchDirectory();
afterAll(() => scratch.remove());
afterEach(() => jest.restoreAllMocks());

/** Returns the request with which the home node ends the descendants of root's killed tree. */
function requestAfterKill(generation: number, visited: number[]): Promise<TerminateRequest__Output> {
  return new Promise((resolve) => {
    const call = (_node: number, _method: string, request: TerminateRequest__Output): Promise<unknown> => {
      if (request.job) resolve(request);
      return Promise.resolve({ ok: true, value: { usage: null, fileRoundTrips: null } });
    };
    const [peers, limits] = [{ name: String, call } as never, { remote_timeout_s: 60 }];
    const services = { add: () => undefined, isJobCgroupEmpty: () => true } as never;
    const never = (): boolean => false;
    const trees = new RemoteTrees(
      scratch.path,
      services,
      never,
      services,
      peers,
      limits,
      services,
      services,
      never,
    );
    const tree = trees.commit({ pid: PID, pids: [PID], generation, channels: [], node: 2, visited } as never);
    tree.deputyCgroups.set(PID, { cgroup: '/job', user: 0 });
    tree.emit('ended', PID, undefined, true);
  });
}

/**
 * Serves the request on a node with one process of each generation, and returns the killed generations.
 *
 * @param startTicks the start time of each PID's holder at the time of the kill
 */
function killedBy(
  request: TerminateRequest__Output,
  generations: number[],
  startTicks = START_TICKS,
): (number | undefined)[] {
  const guests = generations.map((generation) => ({ record: { pid: PID, generation } }));
  const processes = generations.map((_, index) => ({
    kind: 'guest',
    pid: PID + 1 + index,
    outerPid: index,
    uid: 1000,
    stat: { startTicks: START_TICKS },
  }));
  const agent = {
    guests: {
      get: () => undefined,
      allWithLeftBehind: () => guests,
      ofCgroup: (index: number) => guests[index],
    },
    table: { refreshChanged: () => undefined, all: () => processes },
    cgroups: { nameOf: (outerPid: number) => outerPid },
  };
  jest.mocked(readStat).mockReturnValue({ startTicks } as never);
  const kill = jest.spyOn(process, 'kill').mockReturnValue(true);
  endGuestProcess(agent as never, request);
  return kill.mock.calls.map(([index]) => generations[index]);
}

test('a late request spares the next tree with the same PID', async () => {
  const [ended, next] = [drawFirstGeneration(), drawFirstGeneration()];
  expect(killedBy(await requestAfterKill(ended, [1, 2]), [next])).toEqual([]);
});

test("kills the processes that the tree has left behind, but not those of the PID's other holders", async () => {
  const request = await requestAfterKill(902, [1, 2, 3, 2]);
  expect(killedBy(request, [-899, -900, -901, 902, -903])).toEqual([-900, -901, 902]);
});

test('kills no process that has taken an outer PID since the listing', async () => {
  expect(killedBy(await requestAfterKill(902, [1, 2]), [902], START_TICKS + 1)).toEqual([]);
});
