// Tests the decisions that delete a job's checkpoints, when the agent or a helper fails at a bad moment. A job is
// a process tree that krg checkpoints periodically. Uses the real job store and stand-ins for the rest.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import {
  isRestartInProgress,
  makeJobsRunDirectory,
  restoreMarkPath,
  streamSocketPath,
} from '../../agent/checkpoint/jobs/auto-restart';
import { JobStore, type JobRecord } from '../../agent/checkpoint/jobs/job-store';
import { Jobs, openJobStore } from '../../agent/checkpoint/jobs/jobs';
import { UptimeHistory } from '../../agent/checkpoint/jobs/uptime-history';
import { setProgramStarter } from '../../agent/platform/linux/child-process';
import { startedMs } from '../../agent/platform/linux/proc/clocks';
import { decodeReplies } from '../../agent/platform/linux/helper-calls';
import { listPids, readStat } from '../../agent/platform/linux/proc/proc';
import { readBootId } from '../../agent/platform/linux/proc/machine';
import { eventually } from '../helpers/eventually';
import { scratchDirectory } from '../helpers/scratch';

const PID = 4_194_304; // above every pid_max
const RECORD: JobRecord = {
  ...{ id: 'job', pid: PID, comm: 'sh', uid: 0 },
  ...{ bootId: readBootId(), startTicks: 1, costMs: 1 },
};
const HOLDER = join(__dirname, '../../native/build/krg-job-streams');
const LOSS = { node: 'n2', reason: 'the test says so' };

let scratch: ReturnType<typeof scratchDirectory>;
let store: JobStore;

beforeEach(async () => {
  scratch = scratchDirectory();
  store = openJobStore({ lib: scratch.path });
  await store.write(RECORD);
});

afterEach(() => {
  jest.restoreAllMocks();
  scratch.remove();
});

// Loads the stored job, as a new agent does.
async function startAgent(processes: readonly { readonly outerPid: number }[] = []) {
  const agent = {
    config: { paths: { lib: scratch.path, run: scratch.path }, survive: { interval: '1h' } },
    departureImages: {},
    fileServers: {},
    journal: { add: jest.fn() },
    log: { error: jest.fn() },
    remoteTrees: { findByProcess: () => undefined },
    peers: { name: () => 'n1', self: { id: 1 } },
    table: {
      all: () => processes,
      byOuterPid: (pid: number) => processes.find(({ outerPid }) => outerPid === pid),
      refresh: jest.fn(),
    },
    files: {
      procMemory: { arguments: (found: unknown[]) => Promise.resolve(found.map(() => [RECORD.comm])) },
    },
  };
  const jobs = new Jobs(
    agent as never,
    { restarts: {}, frozenTrees: { containsProcess: () => false } } as never,
  );
  const job = jobs['jobs'].get(RECORD.id);
  if (job === undefined) throw new Error('the job is not stored');
  await eventually(() => Promise.resolve(!job.isUnread), Boolean);
  return { jobs, job };
}

test('a job stays lost until its restart is on disk, and no longer', async () => {
  store.recordLoss(RECORD, LOSS);
  const { jobs, job } = await startAgent();
  jest.spyOn(JobStore.prototype, 'write').mockRejectedValueOnce(new Error('the agent dies here'));
  await expect(jobs['markRunning'](job, 2)).rejects.toThrow('dies');
  const next = await startAgent();
  expect(next.job.loss).toMatchObject(LOSS);
  await next.jobs['markRunning'](next.job, 2);
  expect((await startAgent()).job.loss).toBeUndefined();
});

test("keeps a killed stream holder's socket until the loss is on disk", async () => {
  const socket = streamSocketPath(scratch.path, RECORD, 0);
  writeFileSync(socket, '');
  const observations: boolean[] = [];
  jest.spyOn(JobStore.prototype, 'recordLoss').mockImplementation(() => {
    observations.push(existsSync(socket));
  });
  const { jobs, job } = await startAgent();
  for (let poll = 0; poll < 2; poll++) await jobs['detectExit'](job);
  expect([job.state, observations, existsSync(socket)]).toEqual(['pending', [true], false]);
});

test('does not restore a lost job again that has been restored and has finished without an agent', async () => {
  store.recordLoss(RECORD, LOSS);
  symlinkSync('2', restoreMarkPath(scratch.path, RECORD));
  const { jobs, job } = await startAgent();
  await jobs['restart'](job);
  expect(job.reason).toBe('restart in progress');
  await jobs['detectRestart'](job);
  for (let poll = 0; poll < 2; poll++) await jobs['detectExit'](job);
  expect(store.readAll()).toEqual([]);
});

test('removes a pending job without checkpoints, but keeps checkpoints that are unreadable', async () => {
  const manifest = join(store.directoryOf(RECORD), String(PID), 'v1', 'manifest.json');
  const first = await startAgent();
  await first.jobs['restart'](first.job);
  expect(store.readAll()).toEqual([]);
  await store.write(RECORD);
  mkdirSync(dirname(manifest), { recursive: true });
  writeFileSync(manifest, '{"format": "of a newer version"}');
  const { jobs, job } = await startAgent();
  await jobs['restart'](job);
  expect(existsSync(manifest)).toBe(true);
  expect(job.reason).toContain('checkpoint-manifest-unreadable');
});

test('a restart after a reboot skips every checkpoint without a list of appended files', async () => {
  const checkpoints = [1, 2, 3].map((version) => ({ manifest: { version } }));
  jest
    .spyOn(JobStore.prototype, 'readAppended')
    .mockImplementation((_record, version) => Promise.resolve(version === 1 ? [] : null));
  const { jobs, job } = await startAgent();
  expect(await jobs['withoutIncomplete'](job, checkpoints as never)).toEqual(checkpoints.slice(0, 1));
});

const OTHER = PID + 1;
const [BEFORE_LOSS, AT_LOSS, AFTER_LOSS] = [1000, 2000, 3000]; // in clock ticks

// All processes have the user and the command line of the lost job.
function processOf(pid: number, startTicks: number, { parentOuterPid = 1, kind = 'local' } = {}) {
  return { pid, outerPid: pid, parentOuterPid, kind, uid: RECORD.uid, stat: { comm: 'sh', startTicks } };
}

test.each([
  ['a new process', true, undefined, [processOf(OTHER, AFTER_LOSS)]],
  ['a new job', true, AFTER_LOSS, [processOf(OTHER, AFTER_LOSS)]],
  ['a new job on another node', true, AFTER_LOSS, [processOf(OTHER, AFTER_LOSS, { kind: 'deputy' })]],
  ['an older process', false, undefined, [processOf(OTHER, BEFORE_LOSS)]],
  ['an older job that has been restarted', false, BEFORE_LOSS, [processOf(OTHER, AFTER_LOSS)]],
  [
    'a new child of an older job',
    false,
    BEFORE_LOSS,
    [processOf(OTHER, BEFORE_LOSS), processOf(OTHER + 1, AFTER_LOSS, { parentOuterPid: OTHER })],
  ],
  ["a new process with the lost job's PID", true, undefined, [processOf(PID, AFTER_LOSS)]],
  ['a guest that has just arrived', false, undefined, [processOf(OTHER, AFTER_LOSS, { kind: 'guest' })]],
])(
  "%s with a lost job's command counts as a rerun: %p",
  async (_title, isRerun, otherJobTicks, processes) => {
    const { jobs, job } = await startAgent(processes);
    jobs['withCurrentCgroup'] = (record) => record;
    if (otherJobTicks !== undefined) jobs['addDiscovered'](processOf(OTHER, otherJobTicks) as never);
    for (const other of jobs['jobs'].allWithPid(OTHER))
      await jobs['markRunning'](other, processes[0]?.stat.startTicks ?? 0);
    expect(await jobs['isRerun'](job, { ...LOSS, timeMs: startedMs(AT_LOSS) })).toBe(isRerun);
  },
);

test('assumes a shutdown for a limited time while systemctl fails', async () => {
  jest.spyOn(jest.requireActual<typeof import('node:fs')>('node:fs'), 'existsSync').mockReturnValue(true);
  setProgramStarter(() => Promise.reject(new Error('krg-spawn was killed')));
  const history = new UptimeHistory(scratch.path);
  expect(await history.isShuttingDown()).toBe(true);
  jest.spyOn(performance, 'now').mockReturnValue(performance.now() + 3_600_000);
  expect(await history.isShuttingDown()).toBe(false);
});

function holderOptions(socket: string, kinds: string): string[] {
  const [stdin, stdout, stderr] = kinds.split(',');
  return [
    `--socket=${socket}`,
    '--uid=0',
    `--stdin=${stdin}`,
    `--stdout=${stdout}`,
    `--stderr=${stderr}`,
    '--',
  ];
}

// Runs a script in place of krg-restart. Returns the holder's exit status, and whether its socket remains.
function holdStreams(script: string, wrapper: readonly string[] = []): [number | null, boolean] {
  const socket = join(scratch.path, 'socket');
  const args = [...holderOptions(socket, 'tty,pipe,none'), '/bin/sh', '-c', script];
  const { status } = spawnSync('timeout', ['-s', 'KILL', '20', ...wrapper, HOLDER, ...args], {
    stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
  });
  return [status, existsSync(socket)];
}

test("krg-job-streams reports the death of a terminal's session leader even with unread output", () => {
  expect(holdStreams('sleep 0.1; echo; kill -9 $$')).toEqual([137, true]);
}, 30_000);

test('krg-job-streams notices a child that exits immediately', () => {
  const delayAfterFork = ['strace', '-o', '/dev/null', '-e', 'inject=clone,clone3:delay_exit=500000'];
  expect(holdStreams('exit 3', delayAfterFork)).toEqual([3, false]);
}, 30_000);

test.each([
  ['pipe', 1 << 20],
  ['sock', 200_000],
])(
  "the unread output in a lost job's %s precedes the output of the restarted job",
  async (kind, bytes) => {
    const socket = streamSocketPath(scratch.path, RECORD, 0);
    const all = () =>
      listPids().flatMap((outerPid) => {
        const stat = readStat(outerPid);
        return stat === undefined ? [] : { outerPid, uid: 0, stat };
      });
    const table = { all, refresh: jest.fn() } as never;
    const startHolder = async (script: string) => {
      const args = [...holderOptions(socket, `none,${kind},${kind}`), '/bin/sh', '-c', `echo >&3; ${script}`];
      const holder = spawn('timeout', ['-s', 'KILL', '50', HOLDER, ...args], {
        stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
      });
      await once(holder.stdio[3] as never, 'data');
    };
    makeJobsRunDirectory(scratch.path);
    await startHolder(`dd if=/dev/zero bs=${bytes} count=1 status=none; echo first >&2`);
    await eventually(
      () => Promise.resolve(isRestartInProgress(table, socket)),
      (isRunning) => !isRunning,
      30_000,
    );
    await startHolder('echo second; echo second >&2');
    const { stdout, stderr } = spawnSync(HOLDER, ['attach'], {
      env: { KRG_JOB_SOCKET: socket },
      encoding: 'latin1',
      maxBuffer: 2 * bytes,
    });
    expect([stdout.length, stdout.slice(bytes), stderr]).toEqual([bytes + 7, 'second\n', 'first\nsecond\n']);
  },
  60_000,
);

test('reports unread output that does not fit into the streams of the restarted job', async () => {
  const startHolder = (kinds: string, script: string) => {
    const args = [...holderOptions(join(scratch.path, 'socket'), kinds), '/bin/sh', '-c', script];
    return spawn('timeout', ['-s', 'KILL', '50', HOLDER, ...args], {
      stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
    });
  };
  await once(startHolder('none,pipe,none', 'head -c 1000000 /dev/zero; echo >&3').stdio[3] as never, 'data');
  // A terminal buffers much less than a pipe.
  const report = await buffer(startHolder('none,tty,none', 'true').stdio[3] as Readable);
  expect(decodeReplies('RestartEvent', report)).toEqual([
    { note: expect.stringMatching(/^\d+ bytes of the previous run's unread output did not fit/) },
  ]);
}, 60_000);

test('reports a command that cannot be executed', () => {
  const args = [...holderOptions(join(scratch.path, 'socket'), 'none,none,none'), '/missing'];
  const { output } = spawnSync(HOLDER, args, { stdio: ['ignore', 'ignore', 'ignore', 'pipe'] });
  expect(decodeReplies('RestartEvent', output[3] as Buffer)).toEqual([
    { note: 'cannot execute /missing: No such file or directory' },
  ]);
});
