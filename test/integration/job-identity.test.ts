// Tests that the home node tells apart jobs that have had the same PID. A job is a process tree that krg checkpoints
// periodically. Uses the real job store and real processes, and stand-ins for the rest.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import {
  isRestorerOf,
  makeJobsRunDirectory,
  restoreMarkPath,
} from '../../agent/checkpoint/jobs/auto-restart';
import { HomeKillDetector } from '../../agent/checkpoint/jobs/home-kills';
import { JobStore, type JobRecord } from '../../agent/checkpoint/jobs/job-store';
import { Jobs, openJobStore } from '../../agent/checkpoint/jobs/jobs';
import { readBootId } from '../../agent/platform/linux/proc/machine';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { eventually } from '../helpers/eventually';
import { scratchDirectory } from '../helpers/scratch';

// Every checkpoint has the capability SURVIVE.
jest.mock('../../proto/capabilities', () => ({
  ...jest.requireActual<object>('../../proto/capabilities'),
  hasCapability: () => true,
}));

const [ANNA, BOB, CARL] = [51_000, 51_001, 51_002];
const PID = process.pid;
/** Anna's job, which awaits its restart after a reboot. */
const PENDING: JobRecord = {
  ...{ id: 'pending', pid: PID, comm: 'old', uid: ANNA, bootId: 'earlier', startTicks: 1 },
  ...{ costMs: 1, firstStartMs: 10_000, diedByMs: 20_000 },
};
/** Bob's job, whose root is the current holder of the PID. */
const RUNNING: JobRecord = {
  ...{ id: 'running', pid: PID, comm: 'new', uid: BOB, bootId: readBootId(), costMs: 1 },
  startTicks: readStat(PID)?.startTicks ?? 0,
};

let scratch: ReturnType<typeof scratchDirectory>;
let store: JobStore;

beforeEach(() => {
  scratch = scratchDirectory();
  store = openJobStore({ lib: scratch.path });
  jest.spyOn(JobStore.prototype, 'pruneCheckpoints').mockResolvedValue(1);
  jest.spyOn(JobStore.prototype, 'listCheckpoints').mockImplementation((record) => {
    const { uid, comm } = record as JobRecord;
    return Promise.resolve([{ manifest: { timeMs: 1, uid, command: comm, members: [] } } as never]);
  });
});

afterEach(() => {
  jest.restoreAllMocks();
  scratch.remove();
});

// Returns an entry of the process table.
function processOf(pid: number, uid = BOB) {
  const stat = readStat(pid);
  return stat && { pid, outerPid: pid, parentOuterPid: stat.ppid, uid, stat };
}

// Loads the stored jobs, as a new agent does. `tree` is the remote tree of the PID's current holder.
async function startAgent(records: readonly JobRecord[], tree?: object) {
  for (const record of records) await store.write(record);
  const remoteTrees = {
    ...{ findByProcess: () => tree, endCheckpoint: jest.fn() },
    hasJobCheckpoint: (_pid: number): unknown => undefined,
    beforeLoss: (_tree: object, _reason: string): unknown => undefined,
  };
  const restarts = { restoreMarkOf: (_checkpoint: object): unknown => undefined };
  const agent = {
    config: { paths: { lib: scratch.path, run: scratch.path }, survive: { interval: '1h' } },
    ...{ departureImages: {}, fileServers: {}, remoteTrees, journal: { add: jest.fn() } },
    peers: { name: String, self: { id: 1 } },
    table: { byOuterPid: processOf, byPid: () => undefined },
  };
  const jobs = new Jobs(agent as never, { restarts, frozenTrees: { isInFreezer: () => true } } as never);
  const list = () => jobs.listLocal().jobs ?? [];
  await eventually(
    () => Promise.resolve(list()),
    (all) => all.every(({ checkpointAgeMs }) => checkpointAgeMs !== 0),
  );
  const states = (): string[] =>
    list()
      .map(({ uid, state }) => `${uid} ${state}`)
      .sort();
  return { jobs, remoteTrees, restarts, states };
}

test.each([
  ["another user's job", PENDING],
  ["the same user's job", { ...PENDING, uid: BOB }],
  ['a job of an earlier boot with the same start time', { ...PENDING, startTicks: RUNNING.startTicks }],
])('discovers a new job once while %s with the same PID awaits its restart', async (_title, pending) => {
  const { jobs, states } = await startAgent([pending]);
  for (let poll = 0; poll < 2; poll++) jobs['addDiscovered'](processOf(PID) as never);
  expect(states()).toEqual([`${pending.uid} pending`, `${BOB} running`]);
});

test('a new agent loads every stored job with the same PID, and removes only the job that has ended', async () => {
  const ended = { ...RUNNING, id: 'ended', uid: CARL, startTicks: 1 };
  const { jobs, states } = await startAgent([PENDING, RUNNING, ended]);
  expect(states()).toEqual([`${ANNA} pending`, `${BOB} running`, `${CARL} running`]);
  for (const job of jobs['jobs'].values()) if (job.record.id === ended.id) await jobs['settleEnd'](job);
  expect(states()).toEqual([`${ANNA} pending`, `${BOB} running`]);
  expect(
    store
      .readAll()
      .map(({ id }) => id)
      .sort(),
  ).toEqual([PENDING.id, RUNNING.id]);
});

test('does not take a restored job for a new job', async () => {
  const { jobs, states } = await startAgent([PENDING]);
  makeJobsRunDirectory(scratch.path);
  symlinkSync(String(RUNNING.startTicks), restoreMarkPath(scratch.path, PENDING));
  jobs['addDiscovered'](processOf(PID) as never);
  expect(states()).toEqual([`${ANNA} pending`]);
});

test.each([
  ['the pending job', PENDING.id, []],
  ['another checkpoint', 'other', [`${BOB} running`]],
])(
  'finds a new job during a restore only if the restore is not of the pending job: %s',
  async (_title, id, found) => {
    const program = join(scratch.path, 'krg-restart');
    symlinkSync('/bin/sh', program);
    const mark = `--mark=${restoreMarkPath(scratch.path, { ...PENDING, id })}`;
    const restorer = spawn(program, ['-c', "sh -c 'echo $$; read line'; :", mark]);
    try {
      const pid = Number(String(await once(restorer.stdout, 'data')));
      const { jobs, states } = await startAgent([{ ...PENDING, pid }]);
      jobs['addDiscovered'](processOf(pid) as never);
      expect(states()).toEqual([`${ANNA} pending`, ...found]);
    } finally {
      restorer.stdin.end();
      await once(restorer, 'close');
    }
  },
);

test("does not take a user's process with a forged auxiliary vector for krg-restart", async () => {
  const imposter = `
import ctypes, struct, sys
prctl, stat = ctypes.CDLL(None).prctl, open("/proc/self/stat").read().split()
vector = (ctypes.c_ulong * 6)(12, 0, 23, 0, 0, 0) # AT_EUID and AT_SECURE are 0
layout = [int(stat[field - 1]) for field in (26, 27, 45, 46, 47, 47, 28, 48, 49, 50, 51)]
request = struct.pack("12QIi", *layout, ctypes.addressof(vector), 48, -1)
prctl(15, b"krg-restart") # PR_SET_NAME
print(prctl(35, 14, request, len(request), 0), flush=True) # PR_SET_MM_MAP
sys.stdin.read()`;
  const mark = `--mark=${restoreMarkPath(scratch.path, PENDING)}`;
  const child = spawn('/usr/bin/python3', ['-c', imposter, mark], { uid: BOB, gid: BOB, cwd: '/' });
  try {
    expect(String(await once(child.stdout, 'data')).trim()).toBe('0');
    expect(isRestorerOf(child.pid ?? 0, scratch.path, PENDING)).toBe(false);
  } finally {
    child.kill();
    await once(child, 'close');
  }
});

test("does not credit a job's checkpoints to a later holder of the PID", async () => {
  const { remoteTrees } = await startAgent([PENDING]);
  expect(remoteTrees.hasJobCheckpoint(PID)).toBe(false);
  expect((await startAgent([RUNNING])).remoteTrees.hasJobCheckpoint(PID)).toBe(true);
});

test("does not restart a job that has exited because a later holder's tree is lost", async () => {
  const { remoteTrees } = await startAgent([{ ...RUNNING, startTicks: 1 }]);
  const lose = (startTicks: number): unknown =>
    remoteTrees.beforeLoss(
      { record: { pid: PID, pids: [PID], node: 2, startTicks: { [PID]: startTicks } } },
      'why',
    );
  lose(RUNNING.startTicks);
  expect(store.readLoss(RUNNING)).toBeUndefined();
  lose(1);
  expect(store.readLoss(RUNNING)).toMatchObject({ reason: 'why' });
});

test("a failed restart keeps the replay buffer of a later holder's tree", async () => {
  const tree = { record: { pid: PID, node: 2 }, isReplayBufferFull: true, isJoined: true };
  const { jobs, remoteTrees } = await startAgent([PENDING], tree);
  for (const job of jobs['jobs'].values()) jobs['recordFailure'](job, { message: 'the PID is in use' });
  expect(remoteTrees.endCheckpoint).not.toHaveBeenCalled();
});

test("--keep-files selects among the caller's waiting jobs, and refuses an ambiguous PID", async () => {
  const { jobs } = await startAgent([PENDING, { ...PENDING, id: 'second', uid: BOB }, RUNNING]);
  const keepFiles = (uid: number): unknown => jobs.keepFiles(PID, { uid }).refusal?.code;
  const chosen = (): string[] =>
    [...jobs['jobs'].values()].flatMap(({ keepsFiles, record }) => (keepsFiles ? record.id : []));
  expect([keepFiles(0), keepFiles(CARL), chosen()]).toEqual(['job-ambiguous', 'process-not-permitted', []]);
  expect([keepFiles(BOB), chosen()]).toEqual([undefined, ['second']]);
  await store.write({ ...PENDING, id: 'third' });
  const { refusal } = (await startAgent([])).jobs.keepFiles(PID, { uid: ANNA });
  expect(refusal?.message).toContain(join(store.directoryOf({ id: 'third' }), String(PID)));
  expect(refusal?.message).not.toContain('second');
});

test.each([
  ["the job's periodic checkpoint", 'jobs/pending', 15_000, true],
  ["a manual checkpoint from the job's lifetime", 'checkpoints', 15_000, true],
  ["an earlier holder's manual checkpoint", 'checkpoints', 5000, false],
  ["a later holder's manual checkpoint", 'checkpoints', 25_000, false],
  ["the periodic checkpoint of the user's other job", 'jobs/other', 15_000, false],
])(
  'attributes a restart to the pending job only for its own checkpoints: %s',
  async (_title, base, timeMs, isOfJob) => {
    const { restarts } = await startAgent([PENDING, { ...RUNNING, id: 'other', uid: ANNA }]);
    const directory = join(scratch.path, base, String(PID), 'v1');
    const mark = restarts.restoreMarkOf({
      directory,
      manifest: { pid: PID, uid: ANNA, capabilities: '', timeMs },
    });
    expect(mark).toBe(isOfJob ? restoreMarkPath(scratch.path, PENDING) : undefined);
  },
);

test("keeps a job's exit status while a later job has the same PID", () => {
  const detector = new HomeKillDetector({} as never);
  detector['watch'] = ({ startTicks }, sinceMs) => ({ startTicks, sinceMs, status: 9 });
  detector.poll([PENDING, RUNNING], 0);
  detector['samples'] = [{ timeMs: 0, oomKills: 0, isMemoryLow: true }];
  expect(detector.describe(PENDING)).toBe('SIGKILL while memory was low');
});
