// Tests the bounds and the durability of the job history.
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  JobHistory,
  type JobFilter,
  type JobRecord,
} from '../../../../../agent/scheduling/history/job-history';
import { NO_USAGE } from '../../../../../agent/platform/linux/resource-usage';

const ALL: JobFilter = {
  ...{ beforeSerial: 0, limit: 0, uids: [], sinceMs: 0 },
  ...{ command: '', node: 0, pid: 0, onlyFailed: false },
};
let directory: string;

beforeEach(() => void (directory = mkdtempSync(join(tmpdir(), 'krg-history-'))));
afterEach(() => rmSync(directory, { recursive: true }));

const file = (): string => join(directory, 'history');
const open = (): JobHistory => new JobHistory(file(), { error: () => undefined }, 10);
const pidsOf = (history: JobHistory): number[] => history.all().map(({ pid }) => pid);
const job = (pid: number, changes: Partial<JobRecord> = {}): Omit<JobRecord, 'serial'> => ({
  ...{ pid, uid: 1000, limitsUid: 1000, command: 'work', arguments: '', nodes: [1], usage: NO_USAGE },
  ...{ waitMs: 0, startedMs: 0, endedMs: pid, isEndLate: false, status: 0, ...changes },
});

test("a user's flood, even from many subordinate UIDs, removes only that user's records", async () => {
  const history = open();
  for (const pid of [1, 2, 3]) await history.add(job(pid, { uid: 1001, limitsUid: 1001 }));
  for (let pid = 100; pid < 150; pid++) await history.add(job(pid, { uid: 100_000 + pid }));
  expect(pidsOf(history)).toEqual([1, 2, 3, 143, 144, 145, 146, 147, 148, 149]);
  expect(readFileSync(file(), 'utf8').split('\n').length).toBeLessThanOrEqual(21);
  expect(open().all()).toEqual(history.all());
});

test('a line that a power loss has cut off costs no other record', async () => {
  await open().add(job(1));
  appendFileSync(file(), '{"pid":2,"ui');
  await open().add(job(3));
  expect(pidsOf(open())).toEqual([1, 3]);
});

test('pages through the matching records, and does not count an unknown status as a failure', async () => {
  const history = open();
  await Promise.all([256, 0, -1, 9, 512].map((status, index) => history.add(job(index + 1, { status }))));
  const failed = { ...ALL, onlyFailed: true, limit: 2 };
  expect(history.query(failed)).toMatchObject({ jobs: [{ pid: 5 }, { pid: 4 }], hasMore: true });
  expect(history.query({ ...failed, beforeSerial: 4 })).toMatchObject({ jobs: [{ pid: 1 }], hasMore: false });
  expect(history.query({ ...ALL, sinceMs: 5 }).jobs).toHaveLength(1);
});
