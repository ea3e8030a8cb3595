// Tests that a user cannot crash the agent through the shape of the process tree. The tests replace the reading
// of /proc, because a real cycle needs a race with 16,000 forks, and a real chain thousands of processes.
import { createJobSearch } from '../../agent/migration/trees/enclosing-job';
import { applyChanges, defaultSets } from '../../proto/capabilities';
import * as proc from '../../agent/platform/linux/proc/proc';
import type { NodeProcess, ProcessTable } from '../../agent/platform/linux/process-table';
import { createProcessTable } from '../helpers/process-table';

jest.mock('../../agent/platform/linux/proc/proc'); // every read that is not set up below returns undefined
jest.mock('../../agent/platform/linux/proc/exec-locked-entries', () => ({
  readProcLinks: () => [],
  unlessStalled: <T>(read: () => T): T => read(),
}));

// In this fake /proc, a process with a higher PID has started later.
function tableOf(parents: ReadonlyMap<number, number>): ProcessTable {
  const { listPids, readStat, readStatus } = jest.mocked(proc);
  listPids.mockReturnValue([...parents.keys()]);
  readStat.mockImplementation(
    (pid) => ({ startTicks: pid, state: 'S', ppid: parents.get(pid) }) as proc.ProcStat,
  );
  readStatus.mockReturnValue({ uid: 1000 } as proc.ProcStatus);
  const table = createProcessTable('/nonexistent', 1);
  table.refresh();
  return table;
}

test('detaches the oldest process of each cycle from its outdated parent', () => {
  const pids = [13, 12, 11, 10, 20, 30, 31];
  const parents = [12, 11, 10, 12, 20, 0, 30];
  const table = tableOf(new Map(pids.map((pid, index) => [pid, parents[index]!])));
  expect(pids.map((pid) => table.byOuterPid(pid)?.parentOuterPid)).toEqual([12, 11, 10, 0, 0, 0, 30]);
  expect(table.treeOf(table.byOuterPid(10)!).map(({ outerPid }) => outerPid)).toEqual([10, 11, 12, 13]);
});

test('rereads a chain of 30,000 processes in which each child is listed before its parent', () => {
  const table = tableOf(new Map(Array.from({ length: 30_000 }, (_, index) => [index + 1, index + 2])));
  table.refresh();
  expect(table.all()).toHaveLength(30_000);
});

test('reads each ancestor once to find the jobs of many leaves below a long chain', () => {
  const [depth, jobPid] = [1000, 400];
  const pids = Array.from({ length: 2 * depth }, (_, index) => index + 1);
  const table = tableOf(new Map(pids.map((pid) => [pid, Math.min(pid - 1, depth)])));
  const surviving = applyChanges(defaultSets(), [{ setName: 'effective', spec: '+SURVIVE' }]);
  const sets = jest.fn(({ outerPid }: NodeProcess) =>
    outerPid === jobPid && surviving.ok ? surviving.value : defaultSets(),
  );
  const findJob = createJobSearch(table, { sets });
  const jobs = table
    .all()
    .reverse()
    .map((process) => findJob(process)?.outerPid);
  expect(jobs.reverse()).toEqual(pids.map((pid) => (pid > jobPid ? jobPid : undefined)));
  expect(sets).toHaveBeenCalledTimes(depth);
});
