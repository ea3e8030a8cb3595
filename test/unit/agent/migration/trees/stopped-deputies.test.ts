// Tests the poll for stopped deputies against a simulated /proc.
import { StoppedDeputies } from '../../../../../agent/migration/trees/stopped-deputies';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { SENTINEL_COMM } from '../../../../../agent/platform/linux/process-table';

jest.mock('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  readStat: jest.fn(),
}));

const [STOPPED_GROUP, RUNNING_GROUP] = [10, 20];

test('reads each process with the name of a sentinel only once, however many deputies have stopped', () => {
  const create = (count: number, first: number, comm: string, state: string, pgrp: number) =>
    Array.from({ length: count }, (_, index) => ({ outerPid: first + index, stat: { comm, state, pgrp } }));
  const deputies = [
    ...create(50, 100, 'sleep', 'T', RUNNING_GROUP),
    ...create(1, 200, 'sleep', 'T', STOPPED_GROUP),
  ];
  const processes = [
    ...deputies,
    ...create(100, 300, SENTINEL_COMM, 'S', RUNNING_GROUP),
    ...create(1, 400, SENTINEL_COMM, 'T', STOPPED_GROUP),
  ];
  jest
    .mocked(readStat)
    .mockImplementation((pid) => processes.find(({ outerPid }) => outerPid === pid)?.stat as never);
  const withGroup = new Map<number, boolean>();
  const tree = {
    record: { pids: deputies.map(({ outerPid }) => outerPid) },
    recordedOuterPid: (pid: number) => pid,
    outerPid: (pid: number) => pid,
    takeContinued: () => false,
    mustKillIfStopped: () => false,
    forwardStop: (pid: number, _stopId: number, isGroupStop: boolean) => withGroup.set(pid, isGroupStop),
  };
  const table = { all: () => processes, schedstatOf: () => '1 2 3' };
  new StoppedDeputies({ all: () => [tree] } as never, table as never, '').forwardStops();
  expect(readStat).toHaveBeenCalledTimes(processes.length);
  expect(withGroup).toEqual(new Map(deputies.map(({ outerPid }) => [outerPid, outerPid === 200])));
});
