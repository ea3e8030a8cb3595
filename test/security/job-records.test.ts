// Tests that a job cannot choose the size of its record. The agent keeps the records of all jobs in memory and
// reads them at each start, so large records would crash the agent again after every restart. Also tests that writing
// a record does not block the agent.
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { checkpointJob } from '../../agent/checkpoint/jobs/checkpoint-job';
import { listWrittenFilesOfJobs } from '../../agent/checkpoint/jobs/file-rollback';
import { JobStore, type JobRecord } from '../../agent/checkpoint/jobs/job-store';
import { Jobs } from '../../agent/checkpoint/jobs/jobs';
import { readBootId } from '../../agent/platform/linux/proc/machine';
import { eventually } from '../helpers/eventually';
import { scratchDirectory } from '../helpers/migration';

const FILES = Array.from({ length: 256 }, (_, inode) => ({
  ...{ path: `/${'x'.repeat(4000)}${inode}`, inode, sizeBytes: 1 },
  ...{ isShared: false, wasRemote: false },
}));
const RECORD: JobRecord = {
  id: 'job',
  pid: 70_000,
  comm: 'job',
  uid: 0,
  bootId: '',
  startTicks: 1,
  costMs: 1,
};

jest.mock('../../agent/migration/home/appended-files', () => ({
  readAppendedLengths: () => Promise.resolve(FILES),
  findWrittenByOthers: () => Promise.resolve(new Set()),
}));
jest.mock('../../agent/platform/criu/images', () => ({
  ...jest.requireActual<object>('../../agent/platform/criu/images'),
  appendedFiles: () => new Map(),
  writtenFiles: () => FILES,
}));
jest.mock('../../agent/checkpoint/jobs/quota', () => ({
  ensureQuota: () => Promise.resolve({ ok: true, value: { note: '' } }),
}));

let scratch: ReturnType<typeof scratchDirectory>;
beforeEach(() => {
  scratch = scratchDirectory();
});
afterEach(() => scratch.remove());

test('keeps the appended files of a remote job out of the record', async () => {
  const store = new JobStore(scratch.path);
  const agent = {
    remoteTrees: { findByProcess: () => ({ record: { node: 2, fileServer: 1, comm: 'job' } }) },
    failpoints: { trigger: () => Promise.resolve() },
    peers: { self: { id: 1 } },
    table: { byPid: () => undefined },
  };
  const checkpoints = {
    checkpointAtHome: () => Promise.resolve({ checkpoint: { directory: scratch.path } }),
  };
  const result = await checkpointJob(agent as never, checkpoints, store, RECORD);
  expect(result.ok).toBe(true);
  expect(JSON.stringify([result, store.readAll()]).length).toBeLessThan(1000);
  expect(await store.readAppended(RECORD, 1)).toEqual(FILES);
});

test("keeps only the restarted job's own paths from the file lists of other jobs", async () => {
  const store = new JobStore(scratch.path);
  const records = ['first', 'second'].map((id) => ({ ...RECORD, id }));
  for (const record of records) {
    await store.write(record);
    await store.writeAppended(record, 1, FILES);
  }
  jest
    .spyOn(store, 'listCheckpoints')
    .mockResolvedValue([{ directory: scratch.path, manifest: { version: 1 } } as never]);
  const shared = FILES[7]?.path ?? '';
  const found = await listWrittenFilesOfJobs(store, records, new Set([shared, '/private']));
  expect([found.length, found[0] === shared]).toEqual([1, true]);
});

test('reads the checkpoints of one job per user at a time when the agent starts', async () => {
  const store = new JobStore(join(scratch.path, 'jobs'));
  for (const [index, uid] of [1000, 1000, 1000, 1001].entries())
    await store.write({ ...RECORD, id: `job${index}`, pid: RECORD.pid + index, uid, bootId: readBootId() });
  const finish: ((bytes: number) => void)[] = [];
  const prune = jest
    .spyOn(JobStore.prototype, 'pruneCheckpoints')
    .mockImplementation(() => new Promise((resolve) => finish.push(resolve)));
  const agent = {
    config: { paths: { lib: scratch.path, run: scratch.path }, survive: { interval: 'auto' } },
    remoteTrees: { findByProcess: jest.fn(), hasJobCheckpoint: (_pid: number, _startTicks: number) => false },
    peers: { self: { id: 1 }, name: () => 'n1' },
    ...{ fileServers: {}, departureImages: {} },
  };
  const users = (): number[] => prune.mock.calls.map(([job]) => (job as JobRecord).uid).sort();
  expect(new Jobs(agent as never, { restarts: {} } as never)).toBeDefined();
  await setImmediate();
  expect(users()).toEqual([1000, 1001]);
  expect(agent.remoteTrees.hasJobCheckpoint(RECORD.pid + 2, RECORD.startTicks)).toBe(true); // although its turn has not come
  for (const resolve of finish) resolve(0);
  const later = await eventually(
    () => Promise.resolve(users()),
    ({ length }) => length > 2,
  );
  expect(later).toEqual([1000, 1000, 1001]);
  prune.mockRestore();
});

test('keeps a list of appended files exactly as long as its checkpoint', async () => {
  const store = new JobStore(scratch.path);
  await store.write(RECORD);
  mkdirSync(join(store.directoryOf(RECORD), String(RECORD.pid), 'v1'), { recursive: true });
  for (let version = 1; version <= 5; version++) await store.writeAppended(RECORD, version, []);
  expect(readdirSync(store.directoryOf(RECORD)).filter((name) => name.startsWith('appended'))).toEqual([
    'appended-1.json',
    'appended-5.json',
  ]);
});

test('does not skip a checkpoint whose list of appended files has a read error', async () => {
  const store = new JobStore(scratch.path);
  await store.write(RECORD);
  await store.writeAppended(RECORD, 1, []);
  const checkpoints = [1, 2].map((version) => ({ manifest: { version } }) as never);
  expect(await store.withAppendedList(RECORD, checkpoints)).toEqual([checkpoints[0]]);
  mkdirSync(join(store.directoryOf(RECORD), 'appended-2.json'));
  expect(await store.withAppendedList(RECORD, checkpoints)).toEqual(checkpoints);
  await expect(store.readAppended(RECORD, 2)).rejects.toThrow('EISDIR');
});

test("lists the newest checkpoint although an older checkpoint's list of appended files is damaged", async () => {
  const store = new JobStore(scratch.path);
  const record = { ...RECORD, id: 'damaged' };
  await store.write(record);
  await store.writeAppended(record, 2, []);
  writeFileSync(join(store.directoryOf(record), 'appended-1.json'), '');
  const checkpoints = [1, 2].map((version) => ({ manifest: { version } }) as never);
  expect((await store.withAppendedList(record, checkpoints)).at(-1)).toBe(checkpoints[1]);
});

test("waits for no disk on the main thread when it writes a job's files", async () => {
  const fsync = jest.spyOn(jest.requireActual<typeof import('node:fs')>('node:fs'), 'fsyncSync');
  const store = new JobStore(scratch.path);
  await store.write(RECORD);
  await store.writeAppended(RECORD, 1, FILES);
  const fsyncCount = fsync.mock.calls.length;
  fsync.mockRestore();
  expect([fsyncCount, store.readAll()]).toEqual([0, [RECORD]]);
});

test("applies concurrent writes and the removal of a job's record in order", async () => {
  const store = new JobStore(scratch.path);
  await Promise.all([1, 2, 3, 4].map((costMs) => store.write({ ...RECORD, costMs })));
  expect(store.readAll()).toEqual([{ ...RECORD, costMs: 4 }]);
  await Promise.all([store.write(RECORD), store.remove(RECORD)]);
  expect(readdirSync(scratch.path)).toEqual([]);
});
