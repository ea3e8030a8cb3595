// Tests that homefs, the FUSE file system that serves the home node's files to migrated processes, can roll
// back the file changes that a job has made since a savepoint. A job is a periodically checkpointed process
// tree, and each checkpoint sets a savepoint in the server's undo log. The processes run in real sandboxes
// (mount namespaces whose root is homefs). KRG_LONG=1 runs more random seeds.
import { execFileSync, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  chownSync,
  existsSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { rollBackFiles } from '../../agent/migration/home/roll-back-files';
import { rollBackFromDisk, ROLLBACK_TIMEOUT_MS } from '../../agent/migration/sandbox/undo-logs';
import { decodeControl, encodeControl } from '../../agent/platform/wire/control';
import { FRAME, type Frame } from '../../agent/platform/wire/frames';
import { eventually } from '../helpers/eventually';
import { readFileOrEmpty } from '../helpers/migration';
import {
  collectOutput,
  NATIVE,
  PYTHON,
  Sandbox,
  runAs,
  runOutside,
  HOMEFS_FIXTURES,
} from '../helpers/sandbox';
import { scratchCgroup, scratchDirectory } from '../helpers/scratch';

const UID = 1234;
const [JOB, OTHER] = [11, 22];
const STEPS = '40';
const SEEDS = Array.from({ length: process.env.KRG_LONG === '1' ? 150 : 8 }, (_, seed) => seed);

const scratch = scratchDirectory();
chmodSync(scratch.path, 0o755);
const cgroups = scratchCgroup();

let sandbox: Sandbox;
let undoDirectory: string;
beforeEach(async () => {
  undoDirectory = join(mkdtempSync(join(scratch.path, 'undo-')), 'log');
  sandbox = await Sandbox.open({ uid: UID, undoDirectory });
});
afterEach(() => sandbox.close());
afterAll(() => [scratch, cgroups].forEach(({ remove }) => remove()));

function createUserDirectory(): string {
  const path = mkdtempSync(join(scratch.path, 'of-user-'));
  chownSync(path, UID, UID);
  return path;
}

/** Maps every path below `directory` to the file's contents, the link's target, or '' for a directory. */
function snapshotOf(directory: string): Record<string, string> {
  const names = readdirSync(directory, { recursive: true }) as string[];
  const entries = names.sort().map((name) => {
    const path = join(directory, name);
    const file = lstatSync(path);
    return [name, file.isSymbolicLink() ? readlinkSync(path) : file.isFile() ? text(path) : ''] as const;
  });
  return Object.fromEntries(entries);
}

// Reads a file in run-length encoding ("aaab" becomes "a3 b1 "), so that failure diffs stay readable.
const text = (path: string): string =>
  readFileSync(path, 'latin1').replace(/(.)\1*/gs, (run, letter: string) => `${letter}${run.length} `);

const setSavepoint = (savepoint: number, { home } = sandbox, pid = JOB): Promise<Buffer> =>
  home.request(FRAME.savepoint, encodeControl('TreeSavepoint', { savepoint, pid }));

/**
 * Rolls the job's files back to `savepoint`.
 *
 * @param leftMs when the job migrated from this sandbox to the next, in ms since the Unix epoch
 * @returns the outcome
 */
async function rollBackTo(savepoint: number, { home } = sandbox, leftMs?: number): Promise<string> {
  const request = encodeControl('Rollback', { tree: { savepoint, pid: JOB }, leftAtMs: leftMs });
  return decodeControl('RollbackResult', await home.request(FRAME.rollback, request)).outcome;
}

/** Kills all processes of the file server, and rolls back from the log on disk. Returns the outcome. */
async function rollBackAfterDeath(savepoint: number, uid = UID, native = NATIVE): Promise<string> {
  await killServer();
  const [user, rollback] = [{ uid, gid: uid, groups: [uid] }, { tree: { savepoint, pid: JOB } }];
  return (await rollBackFromDisk(native, { user, hiddenPaths: [], directory: undoDirectory, rollback }))
    .outcome;
}

// Repeats the kill, because the supervisor may replace the worker just before its own death.
async function killServer(): Promise<void> {
  const { home } = sandbox;
  await eventually(
    async () => home.kill(0),
    () => home.link.closed,
  );
}

/**
 * Starts a command in the sandbox, in the cgroup where the agent would put a migrated process. homefs derives
 * the process tree behind each request from the cgroup path `guest`, which ends in PID.GENERATION.
 */
function startAsGuest(guest: string, command: readonly string[], targetSandbox = sandbox): ChildProcess {
  const cgroup = join(cgroups.path, 'krg/guests', guest, 'none');
  mkdirSync(cgroup, { recursive: true });
  return targetSandbox.start(command, { cgroup });
}

const runAsGuest = (
  guest: string,
  directory: string,
  script: string,
  targetSandbox = sandbox,
): Promise<string> =>
  collectOutput(startAsGuest(guest, ['/bin/sh', '-c', `cd ${directory}; ${script}`], targetSandbox));
const run = (directory: string, script: string, targetSandbox = sandbox): Promise<string> =>
  runAsGuest(`${JOB}.1`, directory, script, targetSandbox);

const RANDOM_CASES = [
  ...SEEDS.map((seed) => ({ seed, server: 'running', rollBack: rollBackTo })),
  ...SEEDS.slice(SEEDS.length / 2).map((seed) => ({ seed, server: 'dead', rollBack: rollBackAfterDeath })),
];

test.each(RANDOM_CASES)(
  'rolls back random changes (seed $seed, $server server)',
  async ({ seed, rollBack }) => {
    const directory = createUserDirectory();
    await runOutside(UID, 'changes.py', directory, String(1000 + seed), '60');
    const snapshots = [];
    for (const savepoint of [1, 2]) {
      snapshots.push(snapshotOf(directory));
      await setSavepoint(savepoint);
      expect(
        await run(
          '/',
          `${PYTHON} ${HOMEFS_FIXTURES}/changes.py ${directory} ${100 * savepoint + seed} ${STEPS}`,
        ),
      ).toBe('');
    }
    const savepoint = 1 + (seed % 2);
    expect(await rollBack(savepoint)).toBe('ROLLED_BACK');
    expect(snapshotOf(directory)).toEqual(snapshots[savepoint - 1]);
  },
);

const hasExt4 = existsSync('/sbin/mkfs.ext4') && existsSync('/dev/loop-control');
if (!hasExt4) console.warn('krg-skip-ok: this machine lacks mkfs.ext4 or loop devices');
const testOnExt4 = hasExt4 ? test : test['skip'];

testOnExt4(
  "does not recreate a file in another user's directory that has the original's name and inode number",
  async () => {
    // On a file system of its own, no other test can take the inode number.
    const disk = mkdtempSync(join(scratch.path, 'disk-'));
    execFileSync('sh', ['-c', '/sbin/mkfs.ext4 -q -I 256 $0.img 8m && mount -o loop $0.img $0', disk]);
    const directory = join(disk, 'private');
    const createAs = (uid: number): number => {
      execFileSync('install', ['-d', '-m', '777', '-o', String(uid), directory]);
      return lstatSync(directory).ino;
    };
    const inode = createAs(UID);
    await sandbox.close();
    undoDirectory += '-2';
    sandbox = await Sandbox.open({ uid: UID, undoDirectory });
    await run(directory, 'echo secret > data');
    await setSavepoint(1);
    expect(await run(directory, 'rm data')).toBe('');
    await killServer();
    const replace = async (): Promise<number> => {
      rmSync(directory, { recursive: true });
      return createAs(UID + 1);
    };
    await eventually(replace, (reused) => reused === inode);
    expect([await rollBackAfterDeath(1), readdirSync(directory)]).toEqual(['LOG_INCOMPLETE', []]);
  },
);

// Records of all 4,200 files would overflow the undo log.
test.each([
  { files: 'with consecutive lifetimes', step: 'open("new", "x").close(); os.unlink("new")' },
  { files: 'with overlapping lifetimes', step: 'open(str(at), "x").close(); at and os.unlink(str(at - 1))' },
  { files: 'that replace one another', step: 'open("new", "x").close(); os.rename("new", "state")' },
])(
  'rolls back changes that are followed by thousands of short-lived files $files',
  async ({ step }) => {
    const directory = createUserDirectory();
    await run(directory, 'echo old | tee base log > state');
    const before = snapshotOf(directory);
    await setSavepoint(1);
    const script = `import os\nfor at in range(4200): ${step}`;
    expect(await run(directory, `echo new 1<> base; echo more >> log; ${PYTHON} -c '${script}'`)).toBe('');
    expect([await rollBackTo(1), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
  },
  120_000,
);

test('requests a checkpoint before the undo log overflows, and changes no file after an overflow', async () => {
  const directory = createUserDirectory();
  await run(directory, 'echo old > log');
  const before = snapshotOf(directory);
  await setSavepoint(1);
  const requests: unknown[] = [];
  sandbox.home.link.on('frame', ({ type, payload }: Frame) => {
    if (type === FRAME.undoLogFull) requests.push(decodeControl('TreeSavepoint', payload));
  });
  await run(directory, 'echo more >> log; seq 2100 | xargs mkdir');
  expect([await rollBackTo(1), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
  expect(requests).toEqual([{ pid: JOB, savepoint: 1 }]);
  await run(directory, 'echo more >> log; seq 4200 | xargs mkdir');
  const after = snapshotOf(directory);
  expect([await rollBackTo(1), snapshotOf(directory)]).toEqual(['LOG_INCOMPLETE', after]);
}, 120_000);

test('restores a replaced file after the worker process of the file server was killed', async () => {
  const directory = createUserDirectory();
  await run(directory, 'echo old > state');
  const before = snapshotOf(directory);
  await setSavepoint(1);
  await run(directory, 'echo new > new; mv new state');
  sandbox.home.killWorker();
  await run(directory, 'touch proof'); // only the next worker can answer
  expect([await rollBackTo(1), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
});

describe('after the death of all processes of the file server', () => {
  const WORK = `echo job >> log; echo job 1<> sub/data; mv sub moved; echo job 1<> gone/file; rm -r gone
    echo job > new; mv new state; exec 5> scratch; rm scratch; echo job >&5`;
  let directory: string;
  let before: Record<string, string>;

  beforeEach(async () => {
    directory = createUserDirectory();
    await run(
      directory,
      'mkdir sub gone; ln -s file gone/link; echo old | tee log sub/data gone/file > state',
    );
    before = snapshotOf(directory);
    await setSavepoint(1);
    expect(await run(directory, WORK)).toBe('');
  });

  test("rolls back from the log on disk, only for the log's user, and only once", async () => {
    expect(await rollBackAfterDeath(1, 0)).toBe('LOG_INCOMPLETE');
    expect([await rollBackAfterDeath(1), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
    expect([await rollBackAfterDeath(1), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
  });

  test('keeps no copy of a file that has grown between the removals of its two names', async () => {
    const GROWN_BYTES = 2 ** 28 + 1; // more than the log retains
    await run(directory, 'echo old > first; ln first second');
    await setSavepoint(2);
    expect(await run(directory, `rm first; truncate -s ${GROWN_BYTES} second; rm second`)).toBe('');
    const sizes = readdirSync(undoDirectory).map((name) => lstatSync(join(undoDirectory, name)).size);
    expect(sizes).not.toContain(GROWN_BYTES);
  });

  test.each(['log', 'state'])('changes no file if another process then writes to %s', async (name) => {
    await killServer();
    appendFileSync(join(directory, name), 'other');
    const after = snapshotOf(directory);
    expect([await rollBackAfterDeath(1), snapshotOf(directory)]).toEqual(['CONFLICT', after]);
  });

  // Stops `krg-homefs undo` after its first `syscall`, until the agent's clock has passed the timeout.
  async function rollBackSlowly(syscall: string): Promise<string> {
    const native = mkdtempSync(join(scratch.path, 'native-'));
    const strace = `strace -D -o ${native}/trace -e trace=${syscall} -e inject=${syscall}:signal=STOP:when=1`;
    const script = `#!/bin/sh\necho $$ > ${native}/pid; exec ${strace} ${NATIVE}/krg-homefs "$@"\n`;
    writeFileSync(join(native, 'krg-homefs'), script, { mode: 0o755 });
    jest.useFakeTimers({ advanceTimers: true, doNotFake: ['nextTick', 'performance', 'setImmediate'] });
    try {
      const outcome = rollBackAfterDeath(1, UID, native).catch(String);
      await eventually(
        () => Promise.resolve(readFileOrEmpty(join(native, 'trace'))),
        (trace) => trace.includes('stopped by SIGSTOP'),
        ROLLBACK_TIMEOUT_MS,
      );
      jest.advanceTimersByTime(ROLLBACK_TIMEOUT_MS);
      process.kill(Number(readFileSync(join(native, 'pid'), 'utf8')), 'SIGCONT');
      return await outcome;
    } finally {
      jest.useRealTimers();
    }
  }

  test('changes no file if the checks time out, and rolls back in the next attempt', async () => {
    const after = snapshotOf(directory);
    expect(await rollBackSlowly('flock')).toContain('did not respond');
    expect(snapshotOf(directory)).toEqual(after);
    expect([await rollBackAfterDeath(1), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
  });

  test('completes a rollback that has started to change files, however long the rollback takes', async () => {
    expect([await rollBackSlowly('ftruncate'), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
  });
});

describe('if the disk of the undo log is briefly full', () => {
  let disk: string;

  beforeEach(async () => {
    await sandbox.close();
    disk = mkdtempSync(join(scratch.path, 'disk-'));
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=8m', 'disk', disk]);
    undoDirectory = join(disk, 'log');
    sandbox = await Sandbox.open({ uid: UID, undoDirectory });
  });
  afterEach(() => void execFileSync('umount', ['--lazy', disk]));

  // Runs `work` while the disk is full, between two changes that the log can store.
  async function changeFiles(work: string): Promise<{ directory: string; before: Record<string, string> }> {
    const directory = createUserDirectory();
    await run(directory, 'echo old | tee data log > state');
    const before = snapshotOf(directory);
    await setSavepoint(1);
    expect(await run(directory, 'echo job | tee -a data >> state')).toBe('');
    expect(() => writeFileSync(join(disk, 'filler'), Buffer.alloc(8 << 20))).toThrow(/ENOSPC/);
    expect(await run(directory, work)).toBe('');
    rmSync(join(disk, 'filler'));
    expect(await run(directory, 'echo job 1<> log; mkdir made')).toBe('');
    return { directory, before };
  }

  // A running server keeps a removed file open, and needs no copy on the disk.
  test.each([
    { work: 'echo job 1<> data', server: 'running', outcome: 'LOG_INCOMPLETE' },
    { work: 'echo job 1<> data', server: 'dead', outcome: 'LOG_INCOMPLETE' },
    { work: 'rm state', server: 'running', outcome: 'ROLLED_BACK' },
    { work: 'rm state', server: 'dead', outcome: 'LOG_INCOMPLETE' },
  ])('rolls back all files or none ($work; $server server)', async ({ work, server, outcome }) => {
    const { directory, before } = await changeFiles(work);
    const expected = outcome === 'ROLLED_BACK' ? before : snapshotOf(directory);
    const rollBack = server === 'dead' ? rollBackAfterDeath : rollBackTo;
    expect([await rollBack(1), snapshotOf(directory)]).toEqual([outcome, expected]);
  });

  test('protects the job again from the next savepoint on', async () => {
    const { directory } = await changeFiles('rm state; echo job 1<> data');
    const before = snapshotOf(directory);
    await setSavepoint(2);
    expect(await run(directory, 'echo next 1<> data; rm log')).toBe('');
    expect([await rollBackAfterDeath(2), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
  });
});

// A program such as make would take a new stamp as proof of work that the rollback has undone.
test.each([
  { server: 'running', rollBack: rollBackTo },
  { server: 'dead', rollBack: rollBackAfterDeath },
])('restores the modification time of a touched file ($server server)', async ({ rollBack }) => {
  const directory = createUserDirectory();
  await run(directory, 'echo old > stamp; touch -d @1000 stamp read-only; chmod a-w read-only');
  await setSavepoint(1);
  expect(await run(directory, 'touch stamp read-only .')).toBe('');
  expect(await rollBack(1)).toBe('ROLLED_BACK');
  expect(lstatSync(join(directory, 'stamp')).mtimeMs).toBe(1_000_000);
  expect(readFileSync(join(directory, 'stamp'), 'utf8')).toBe('old\n');
});

test('changes no file if a large file was truncated without a copy', async () => {
  const directory = createUserDirectory();
  await run(directory, 'truncate -s 65M large');
  await setSavepoint(1);
  await run(directory, 'mkdir made; : > large');
  expect([await rollBackTo(1), snapshotOf(directory)]).toEqual(['LOG_INCOMPLETE', { large: '', made: '' }]);
});

test('rejects the changes of a fenced tree only, until the fence is lifted', async () => {
  const directory = createUserDirectory();
  const fence = (isFenced: boolean): Buffer => encodeControl('TreeFence', { pid: JOB, isFenced });
  await sandbox.home.request(FRAME.fenceTree, fence(true));
  await run(directory, 'touch rejected 2>/dev/null; :');
  await runAsGuest(`${OTHER}.1`, directory, 'touch other');
  sandbox.home.link.send(FRAME.fenceTree, fence(false));
  await setSavepoint(1); // the server has handled the earlier frame when this one is answered
  await run(directory, 'touch accepted');
  expect(readdirSync(directory).sort()).toEqual(['accepted', 'other']);
});

const CONCURRENT_WRITES_SCRIPT = `
import mmap, os, sys, threading
file = os.open(sys.argv[1], os.O_RDWR); memory = mmap.mmap(file, 0)
def write(own):
    for at in range(own, 800, 8):
        os.pwrite(file, b'new', 2500 * at)
        memory[2500 * at + 3] = 110
threads = [threading.Thread(target=write, args=(own,)) for own in range(8)]
for thread in threads: thread.start()
for thread in threads: thread.join()`;

test("does not mistake the concurrent writes of a job's threads for changes by other processes", async () => {
  const file = join(createUserDirectory(), 'file');
  writeFileSync(file, Buffer.alloc(2_000_000, 'old'));
  chownSync(file, UID, UID);
  const before = readFileSync(file);
  await setSavepoint(1);
  expect(await collectOutput(startAsGuest(`${JOB}.1`, [PYTHON, '-c', CONCURRENT_WRITES_SCRIPT, file]))).toBe(
    '',
  );
  expect(readFileSync(file).equals(before)).toBe(false);
  expect(await rollBackTo(1)).toBe('ROLLED_BACK');
  expect(readFileSync(file).equals(before)).toBe(true);
});

test.each([
  { deed: 'echo more >>new; echo more >>old', outcome: 'ROLLED_BACK' },
  // The second sandbox's server recreates `old` as a new inode. Without the forecast, the first server no longer
  // finds the file that the job overwrote.
  { deed: 'echo other >other; mv other old', outcome: 'CONFLICT' },
])('rolls back changes made in two consecutive sandboxes ($deed)', async ({ deed, outcome }) => {
  const directory = createUserDirectory();
  writeFileSync(join(directory, 'old'), 'old');
  chownSync(join(directory, 'old'), UID, UID);
  const next = await Sandbox.open({ uid: UID });
  try {
    await setSavepoint(1);
    expect(await run(directory, 'echo new >new; echo new >old')).toBe('');
    const [leftMs, between] = [Date.now(), snapshotOf(directory)];
    await setSavepoint(1, next);
    expect(await run(directory, deed, next)).toBe('');
    expect(await rollBackTo(1, next)).toBe('ROLLED_BACK');
    expect(snapshotOf(directory)).toEqual(between);
    expect(await rollBackTo(1, sandbox, leftMs)).toBe(outcome);
    expect(snapshotOf(directory)).toEqual(outcome === 'ROLLED_BACK' ? { old: 'o1 l1 d1 ' } : between);
  } finally {
    await next.close();
  }
});

test.each([
  { second: 'echo more | tee -a new old >> dir/file; mkdir dir/sub; mv new newer; touch gone', other: ':' },
  { second: 'echo more >> old; mv old older', other: ':' },
  { second: 'echo other > other; mv other old', other: ':' },
  {
    second: 'echo more | tee -a old >> new; mv new moved; rm moved old dir/file; echo other > new',
    other: ':',
  },
  { second: 'mv new old; echo next > new; mv new old', other: ':' },
  { second: 'rm -r dir', other: ':', obstacle: 'dir (deleted)/file' },
  { second: 'ln old link; rm old link', other: ':' },
  { second: 'mv new newer', other: 'echo other >> newer', obstacle: 'new' },
  { second: 'echo more >> old', other: 'echo other >> new', obstacle: 'new' },
])(
  'rolls back two sandboxes completely or not at all ($second; $other)',
  async ({ second, other, obstacle }) => {
    const directory = createUserDirectory();
    await run(directory, 'echo old | tee gone > old');
    const before = snapshotOf(directory);
    const next = await Sandbox.open({ uid: UID });
    try {
      await setSavepoint(1);
      expect(await run(directory, 'mkdir dir; echo new | tee new dir/file >> old; rm gone')).toBe('');
      const leftMs = Date.now();
      await setSavepoint(leftMs, next);
      expect(await run(directory, `${second}; mkdir made`, next)).toBe('');
      await collectOutput(runAs(UID, ['/bin/sh', '-c', `cd ${directory}; ${other}`]));
      const after = snapshotOf(directory);
      const savepoints = [1, leftMs].map((savepoint, index) => ({ server: index + 1, savepoint }));
      const result = await rollBackFiles(JOB, savepoints, async (server, request) => {
        const { home } = server === 1 ? sandbox : next;
        return decodeControl(
          'RollbackResult',
          await home.request(FRAME.rollback, encodeControl('Rollback', request)),
        );
      });
      expect([result, snapshotOf(directory)]).toEqual(
        obstacle === undefined
          ? [undefined, before]
          : [expect.stringContaining(`${directory}/${obstacle}`), after],
      );
    } finally {
      await next.close();
    }
  },
);

const mmapWriteScript = (text: string, wait = ''): string =>
  `import mmap, sys; file = open('mapped', 'r+b'); memory = mmap.mmap(file.fileno(), 0); memory[:3] = b'${text}'; memory.flush(); ${wait}`;

// The failed node never closes its files, so the fenced server must not count as another writer.
test.each([
  { use: 'mapped', hasMigrated: false, script: mmapWriteScript('job') },
  { use: 'open', hasMigrated: true, script: "import sys; file = open('mapped', 'a'); " },
])(
  'deletes a new file that the lost job still has $use (migrated since the creation: $hasMigrated)',
  async ({ hasMigrated, script }) => {
    const directory = createUserDirectory();
    const last = hasMigrated ? await Sandbox.open({ uid: UID }) : sandbox;
    await setSavepoint(1);
    expect(await run(directory, 'echo new > mapped')).toBe('');
    const savepoints = [{ server: 1, savepoint: 1 }];
    if (hasMigrated) {
      const savepoint = Date.now();
      savepoints.push({ server: 2, savepoint });
      await setSavepoint(savepoint, last);
    }
    const program = `import os; os.chdir('${directory}'); ${script}print(flush=True); sys.stdin.read()`;
    const job = startAsGuest(`${JOB}.1`, [PYTHON, '-c', program], last);
    try {
      await once(job.stdout ?? job, 'data');
      await last.home.request(FRAME.fence);
      const obstacle = await rollBackFiles(JOB, savepoints, async (server, request) => {
        const { home } = server === 1 ? sandbox : last;
        const reply = await home.request(FRAME.rollback, encodeControl('Rollback', request));
        return decodeControl('RollbackResult', reply);
      });
      expect([obstacle, snapshotOf(directory)]).toEqual([undefined, {}]);
    } finally {
      job.stdin?.end();
      await collectOutput(job);
      if (hasMigrated) await last.close();
    }
  },
);

// Flooding the undo log takes tens of thousands of round trips, and each of them waits for a CPU while other
// test files run.
const FLOOD_TIMEOUT_MS = 300_000;

test.each([
  { who: 'another job', guest: `${OTHER}.1`, isCheckpointed: true, files: 3 },
  {
    who: 'another program that overflows the undo log',
    guest: `${OTHER}.1`,
    isCheckpointed: false,
    files: 4200,
  },
  { who: 'a process that the job left behind', guest: `${JOB}.-1`, isCheckpointed: false, files: 3 },
])(
  "rolls back changes by a job's children and mappings, but not changes by $who",
  async ({ guest, isCheckpointed, files }) => {
    const [jobDir, otherDir] = [createUserDirectory(), createUserDirectory()];
    const work = `sh -c 'echo new 1<> old'; mkdir made; rm gone; sh -c 'echo more >> log'; ${PYTHON} -c "${mmapWriteScript('new')}"`;
    for (const directory of [jobDir, otherDir]) await run(directory, 'echo old | tee old gone log > mapped');
    const before = snapshotOf(jobDir);
    await setSavepoint(1);
    if (isCheckpointed) await setSavepoint(2, sandbox, OTHER);
    expect(await runAsGuest(`@1.limits/${JOB}.1`, jobDir, work)).toBe('');
    expect(await runAsGuest(guest, otherDir, `${work}; seq ${files} | xargs touch`)).toBe('');
    const otherSnapshot = snapshotOf(otherDir);
    expect(await rollBackTo(1)).toBe('ROLLED_BACK');
    expect([snapshotOf(jobDir), snapshotOf(otherDir)]).toEqual([before, otherSnapshot]);
  },
  FLOOD_TIMEOUT_MS,
);

describe.each([true, false])('with a second program in the sandbox (checkpointed: %s)', (isCheckpointed) => {
  test.each([
    { job: 'echo job 1<> old', other: 'echo O 1<> old' },
    { job: 'echo job 1<> old', other: 'echo other > new; mv new old' },
    { job: 'echo job 1<> old', other: 'mv old older' },
    { job: 'echo job 1<> old', other: 'rm old' },
    { job: 'echo job >> old', other: 'echo other >> old' },
    { job: 'echo job > new', other: 'echo other >> new' },
    { job: 'echo job > new', other: 'echo O 1<> new' },
    { job: 'echo job > new; mv new old', other: 'echo other >> old' },
    { job: 'ln -s job new', other: 'sleep 0.02; rm new; ln -s other new' },
    { job: 'mkdir new', other: 'echo other > new/file' },
    { job: 'rm old', other: 'echo other > old' },
    { job: 'mv old new', other: 'echo other > old' },
  ])('changes no file and reports the conflict: $job; $other', async ({ job, other }) => {
    const directory = createUserDirectory();
    await run(directory, 'echo old | tee log > old');
    await setSavepoint(1);
    if (isCheckpointed) await setSavepoint(2, sandbox, OTHER);
    const work = `mkdir before; echo more >> log; ${job}; mkdir after`;
    expect((await run(directory, work)) + (await runAsGuest(`${OTHER}.1`, directory, other))).toBe('');
    const after = snapshotOf(directory);
    expect(await rollBackTo(1)).toBe('CONFLICT');
    expect(snapshotOf(directory)).toEqual(after);
  });

  test('restores a file that the second program created and the job deleted', async () => {
    const directory = createUserDirectory();
    await setSavepoint(1);
    if (isCheckpointed) await setSavepoint(2, sandbox, OTHER);
    await runAsGuest(`${OTHER}.1`, directory, 'echo to do > task');
    const before = snapshotOf(directory);
    await run(directory, 'rm task');
    expect([await rollBackTo(1), snapshotOf(directory)]).toEqual(['ROLLED_BACK', before]);
  });
});

test(
  'rolls back an append, or reports a failure, after another job floods the undo log',
  async () => {
    const directory = createUserDirectory();
    await run(directory, 'echo old > log');
    for (let name = 1; name <= 9000; name++) {
      writeFileSync(join(directory, String(name)), '');
      chownSync(join(directory, String(name)), UID, UID);
    }
    await setSavepoint(1);
    await setSavepoint(2, sandbox, OTHER);
    await run(directory, 'echo job >> log');
    await runAsGuest(`${OTHER}.1`, directory, 'for name in $(seq 9000); do echo >> $name; done');
    const outcome = await rollBackTo(1);
    expect(readFileSync(join(directory, 'log'), 'utf8')).toBe(
      outcome === 'ROLLED_BACK' ? 'old\n' : 'old\njob\n',
    );
  },
  FLOOD_TIMEOUT_MS,
);

test('does not roll back a file that two programs have mapped', async () => {
  const directory = createUserDirectory();
  await run(directory, 'echo old > mapped');
  await setSavepoint(1);
  const waiting = `cd ${directory}; ${PYTHON} -c "${mmapWriteScript('two', 'print(flush=True); sys.stdin.read()')}"`;
  const other = startAsGuest(`${OTHER}.1`, ['/bin/sh', '-c', waiting]);
  await once(other.stdout as NodeJS.ReadableStream, 'data');
  expect(await run(directory, `${PYTHON} -c "${mmapWriteScript('new')}"`)).toBe('');
  other.stdin?.end();
  await collectOutput(other);
  expect([await rollBackTo(1), readFileSync(join(directory, 'mapped'), 'utf8')]).toEqual([
    'LOG_INCOMPLETE',
    'new\n',
  ]);
});

test('restores the original name of a hard-linked file on the same inode', async () => {
  const directory = createUserDirectory();
  await setSavepoint(1);
  expect(await run(directory, 'echo old >old')).toBe('');
  const { ino } = lstatSync(join(directory, 'old'));
  await setSavepoint(2);
  const lock = 'echo new >own; ln own lock; rm own';
  expect(await run(directory, `${lock}; ln old older; rm old; echo more >>older`)).toBe('');
  expect(await rollBackTo(2)).toBe('ROLLED_BACK');
  expect(snapshotOf(directory)).toEqual({ old: 'o1 l1 d1 \n1 ' });
  expect(lstatSync(join(directory, 'old')).ino).toBe(ino);
});

test.each([
  ['running', rollBackTo],
  ['dead', rollBackAfterDeath],
])(
  'opens a recreated file to nobody who could not read the original (%s server)',
  async (_server, rollBack) => {
    const directory = createUserDirectory();
    const [NAMED, INHERITED, GROUP_MEMBER, OTHER_GROUP] = [4321, 4322, 5555, 777];
    // The entries are those of linux/posix_acl.h: owner, named user, group, mask and others.
    const setUp = `import os, struct
def acl(user): return struct.pack('<I' + 'HHi' * 5, 2, 1, 7, -1, 2, 4, user, 4, 0, -1, 16, 4, -1, 32, 0, -1)
for name, gid, mode in ('acl', ${UID}, 0o640), ('plain', ${UID}, 0o640), ('group', ${OTHER_GROUP}, 0o640), ('public', ${OTHER_GROUP}, 0o644):
    open(name, 'w').write(name + ' '); os.chown(name, ${UID}, gid); os.chmod(name, mode)
os.setxattr('acl', 'system.posix_acl_access', acl(${NAMED}))
os.setxattr('.', 'system.posix_acl_default', acl(${INHERITED}))
os.chmod('.', 0o755)`;
    execFileSync(PYTHON, ['-c', setUp], { cwd: directory });
    const readAs = (uid: number, gid: number): string =>
      execFileSync('sh', ['-c', 'cat * 2>/dev/null; true'], { cwd: directory, uid, gid, encoding: 'utf8' });
    const readable = (): string[] => [
      readAs(NAMED, NAMED),
      readAs(INHERITED, INHERITED),
      readAs(GROUP_MEMBER, UID),
    ];
    const expected = ['acl public ', 'public ', 'plain public '];
    expect(readable()).toEqual(expected);
    await setSavepoint(1);
    expect(await run(directory, 'rm *')).toBe('');
    expect(await rollBack(1)).toBe('ROLLED_BACK');
    expect(readable()).toEqual(expected);
  },
);

test('restores a file that was deleted under all its names', async () => {
  const directory = createUserDirectory();
  await setSavepoint(1);
  expect(await run(directory, 'echo old >old')).toBe('');
  await setSavepoint(2);
  const lock = 'echo new >own; ln own lock; rm own; rm lock';
  expect(await run(directory, `${lock}; echo new >old; ln old older; rm old; rm older`)).toBe('');
  expect(await rollBackTo(2)).toBe('ROLLED_BACK');
  expect(snapshotOf(directory)).toEqual({ old: 'o1 l1 d1 \n1 ' });
});

// A migration sets its savepoint before CRIU removes the names of the deleted files that it has recreated.
test.each([
  [1, 'live', rollBackTo],
  [2, 'live', rollBackTo],
  [1, 'dead', rollBackAfterDeath],
])('gives no ghost file a name again: savepoint %i, %s server', async (savepoint, _state, rollBack) => {
  const prefix = `krg-${randomBytes(8).toString('hex')}-`;
  const directory = `/var/tmp/${prefix}ghosts`;
  try {
    await setSavepoint(1);
    expect(await run('/', `mkdir ${directory}; echo secret >${directory}/${prefix}1`)).toBe('');
    await setSavepoint(2);
    expect(await run(directory, `exec 3<>${prefix}1; rm -r ${directory}; echo more >&3`)).toBe('');
    expect([await rollBack(savepoint), existsSync(directory)]).toEqual(['ROLLED_BACK', false]);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test('restores the owner and mode of files that a root process deleted', async () => {
  await sandbox.close();
  sandbox = await Sandbox.open({ uid: 0 });
  const directory = createUserDirectory();
  const paths = ['folder', 'folder/program', 'folder/link'].map((name) => join(directory, name));
  const [folder = '', program = '', link = ''] = paths;
  mkdirSync(folder);
  writeFileSync(program, 'text');
  symlinkSync('program', link);
  for (const path of paths) lchownSync(path, UID, UID + 1);
  chmodSync(folder, 0o2750);
  chmodSync(program, 0o4755);
  const ownership = (): unknown[] =>
    paths.map((path) => lstatSync(path)).map(({ uid, gid, mode }) => [uid, gid, mode]);
  const before = ownership();
  await setSavepoint(1);
  expect(await run('/', `rm -r ${folder}`)).toBe('');
  expect(await rollBackTo(1)).toBe('ROLLED_BACK');
  expect(ownership()).toEqual(before);
  expect(readdirSync(directory)).toEqual(['folder']);
});

test('restores a deleted file even if the name .krg-undo is already taken', async () => {
  const directory = createUserDirectory();
  writeFileSync(join(directory, 'old'), 'old');
  mkdirSync(join(directory, '.krg-undo'));
  await setSavepoint(1);
  expect(await run(directory, 'rm -f old')).toBe('');
  expect(await rollBackTo(1)).toBe('ROLLED_BACK');
  expect(snapshotOf(directory)).toEqual({ '.krg-undo': '', old: 'o1 l1 d1 ' });
});
