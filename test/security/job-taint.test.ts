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
