// Tests which jobs' checkpoints the home node marks when a process tree becomes tainted. A job's record has
// the UID at the job's discovery, which a wrapper or a daemon may have given up since.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildCommitRecord } from '../../agent/migration/home/commit-record';
import { allowsFailover } from '../../agent/platform/daemon/record-store';
import { JobStore, type JobRecord } from '../../agent/checkpoint/jobs/job-store';
import type { HomeRecord } from '../../agent/platform/daemon/record-store';
import { readBootId } from '../../agent/platform/linux/proc/machine';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { scratchDirectory } from '../helpers/migration';

const [USER, ROOT_PID, CHILD_PID] = [51_000, process.pid, 4_194_304];
const START_TICKS = readStat(ROOT_PID)?.startTicks ?? 0;

test.each<[string, string, number, number, string | undefined, number?]>([
  ['a job that became the user before its checkpoint', readBootId(), USER, CHILD_PID, 'n2'],
  ['a job that became the user after its checkpoint', readBootId(), 0, ROOT_PID, 'n2'],
  ["no dead job of another user whose PID the user's process has taken", 'old', 0, ROOT_PID, undefined],
  ["no job of another user whose child's PID the process has taken", readBootId(), 0, CHILD_PID, undefined],
  [
    "no lost job of another user whose PID the user's process has taken",
    readBootId(),
    0,
    ROOT_PID,
    undefined,
    START_TICKS - 1,
  ],
])('marks %s', (_case, bootId, checkpointUid, taintedPid, expected, startTicks = START_TICKS) => {
  const scratch = scratchDirectory();
  try {
    const job: JobRecord = {
      ...{ id: 'job', pid: ROOT_PID, comm: 'daemon', uid: 0, bootId, startTicks },
      costMs: 1,
    };
    const checkpoint = join(scratch.path, job.id, String(ROOT_PID), 'v1');
    mkdirSync(checkpoint, { recursive: true });
    writeFileSync(join(scratch.path, job.id, 'job.json'), JSON.stringify(job));
    writeFileSync(join(checkpoint, 'checkpoint.json'), JSON.stringify({ uid: checkpointUid }));
    writeFileSync(join(checkpoint, `core-${CHILD_PID}.img`), '');
    const store = new JobStore(scratch.path);
    const owner = { kind: 'user', credentials: { uid: USER } };
    store.recordTaint({ pids: [taintedPid], owner, taint: { node: 'n2' } } as unknown as HomeRecord);
    expect(store.taintSince(job, 1)).toBe(expected);
  } finally {
    scratch.remove();
  }
});

describe('a job from an earlier boot, whose checkpoint has 100 threads', () => {
  const scratch = scratchDirectory();
  afterAll(() => scratch.remove());
  const tids = Array.from({ length: 100 }, (_, index) => 70_001 + index);

  function storeJob(name: string, manifest: object): { store: JobStore; job: JobRecord } {
    const job = { id: 'job', pid: 70_000, comm: 'job', uid: USER, bootId: 'old', startTicks: 1, costMs: 1 };
    const checkpoint = join(scratch.path, name, 'job/70000/v1');
    mkdirSync(checkpoint, { recursive: true });
    writeFileSync(join(scratch.path, name, 'job/job.json'), JSON.stringify(job));
    writeFileSync(join(checkpoint, 'checkpoint.json'), JSON.stringify(manifest));
    for (const tid of tids) writeFileSync(join(checkpoint, `core-${tid}.img`), '');
    return { store: new JobStore(join(scratch.path, name)), job };
  }

  test.each([
    ['one of its threads', [70_050], 'n2'],
    ['a large tree with one of its threads', [...tids, ...tids].map((tid, index) => tid + 99 + index), 'n2'],
    ['no thread of the job', [70_101], undefined],
  ])('is marked according to the taint of %s', (name, pids, expected) => {
    const { store, job } = storeJob(name, { uid: USER });
    const owner = { kind: 'user', credentials: { uid: USER } };
    store.recordTaint({ pids, owner, taint: { node: 'n2' } } as unknown as HomeRecord);
    expect(store.taintSince(job, 1)).toBe(expected);
  });

  test('reserves the IDs of its threads, unless an untrusted node has named them', () => {
    expect(storeJob('clean', {}).store.neededPids('new').sort()).toEqual([70_000, ...tids]);
    expect(storeJob('tainted', { taintedBy: 'n2' }).store.neededPids('new')).toEqual([70_000]);
  });
});

test.each([
  ['an untrusted', 3, false],
  ['a trusted', 4, true],
])(
  "a job's undo log from a trusted node is usable after a migration to %s node (%i): %s",
  (_kind, target, isUsable) => {
    const agent = {
      peers: { self: { id: 1 }, isTrusted: (node: number) => node !== 3 },
      remoteTrees: new Map(),
    };
    const checkpoint = {
      directory: '',
      version: 1,
      survives: true,
      streams: [],
      savepoints: [{ server: 1, savepoint: 1 }],
    };
    const record = buildCommitRecord(
      agent as never,
      { after: { pid: 70_000 }, target } as never,
      { processes: [], channels: [], ppid: 1, limits: null },
      { node: 2 } as never,
      { nodeFiles: false, nodeNetwork: false },
      { fileServer: 2, savepoints: [{ server: 2, savepoint: 2 }], checkpoint },
      undefined,
    );
    expect(allowsFailover(record.checkpoint)).toBe(isUsable);
  },
);
