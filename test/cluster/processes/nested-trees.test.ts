// Tests children that a migrated program forks on a remote node. That node is the child's home node. The
// child can migrate separately from its parent, and the parent can still signal the child and wait for it.
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import type { Lab } from '../../helpers/lab';
import {
  waitForFileLine,
  compileFixture,
  eventually,
  migrateTo,
  pidOf,
  readFileOrEmpty,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
let lab: Lab;
let runs = 0;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

interface Family {
  readonly directory: string;
  readonly running: Promise<{ stdout: string }>;
  readonly parent: number;
  readonly child: number;
}

// Starts a parent on n1, migrates the parent to n2, and lets it fork a child there. The child runs the script
// `work`, and the parent runs the script `after`.
async function familyOnN2(work: string, after = 'wait $!; echo child $?'): Promise<Family> {
  const directory = `${scratch.path}/${++runs}`;
  mkdirSync(directory);
  const script = `echo $$ > parent; until [ -e fork-now ]; do sleep 0.05; done; (echo $BASHPID > child; ${work}) & ${after}; echo end`;
  const running = lab.exec(
    'n1',
    ['bash', '-c', `cd ${directory}; bash -c '${script}' 2>&1 | cat; echo "\${PIPESTATUS[0]}"`],
    { timeoutMs: 100_000 },
  );
  const parent = Number(await waitForFileLine(`${directory}/parent`));
  await migrateTo(lab, parent, 'n2');
  writeFileSync(`${directory}/fork-now`, '');
  const child = Number(await waitForFileLine(`${directory}/child`));
  expect(child >> 16).toBe(2);
  return { directory, running, parent, child };
}

// Kills the agent of a node. Resolves when the new agent is running and sees all three nodes online.
async function killAgent(node: string): Promise<void> {
  const agent = (await lab.exec(node, ['pgrep', '-o', '-f', '^krgd --config'])).stdout.trim();
  await lab.exec(node, ['kill', '-9', agent]);
  await eventually(
    async () => (await lab.exec(node, ['krgadm', 'nodes', 'status'])).stdout,
    (text) => text.split('online').length === 4,
  );
}

// Resolves when a wait has reached the node: the helper polls only after it has found the process.
async function waitForHelperOn(node: string): Promise<void> {
  await eventually(
    () => lab.exec(node, ['pgrep', '-r', 'S', '-f', '^[^ ]*krg-procctl wait ']),
    ({ code }) => code === 0,
  );
}

const NODES = ['n1', 'n2', 'n3'];
const ORPHAN_CHECK_MS = 3000; // exceeds QUERY_HOME_AFTER_MS in orphaned-guests.ts
const UNTIL_GO = 'until [ -e go ]; do sleep 0.05; done';

test('migrates a child twice, and keeps its pipe, signals and exit status connected to its parent', async () => {
  const { directory, running, parent, child } = await familyOnN2(
    `trap "echo got > signal" USR1; echo > trapped; ${UNTIL_GO}; echo out; exit 7`,
    'until [ -e poke ]; do sleep 0.05; done; kill -USR1 $!; touch poked; wait $!; echo child $?',
  );
  await waitForFileLine(`${directory}/trapped`);
  expect(await locateProcess(lab, child)).toBe('n2');
  await migrateTo(lab, child, 'n3');
  expect(await locateProcess(lab, child)).toBe('n3');
  expect(await locateProcess(lab, parent)).toBe('n2');
  const refused = await lab.exec('n1', ['migrate', String(parent), 'n3']);
  expect(refused).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('child-is-remote', `${child} (bash)`, 'n3')) as string,
  });
  const back = await lab.exec('n1', ['migrate', String(child), 'n2']);
  expect(back).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('pid-held-by-deputy', child)) as string,
  });
  await migrateTo(lab, child, 'n1');
  expect(await locateProcess(lab, child)).toBe('n1');
  writeFileSync(`${directory}/poke`, '');
  await waitForFileLine(`${directory}/signal`);
  writeFileSync(`${directory}/go`, '');
  expect((await running).stdout).toBe('out\nchild 7\nend\n0\n');
});

test('finds a child by PID after it migrates with its parent, and still checks permissions', async () => {
  const { running, parent, child } = await familyOnN2('exec sleep 1000');
  await migrateTo(lab, parent, 'n3');
  expect(await locateProcess(lab, child)).toBe('n3');
  expect(await lab.exec('n1', ['krgadm', 'why', String(child)])).toMatchObject({ code: 0 });
  const waiting = lab.exec('n1', ['krgwait', String(child)]);
  // A krg-procctl helper that is asleep has found the process and is waiting for it to exit.
  await eventually(
    () => Promise.all(NODES.map((node) => lab.exec(node, ['pgrep', '-r', 'S', '-x', 'krg-procctl']))),
    (found) => found.some(({ code }) => code === 0),
  );
  expect(await lab.exec('n1', ['krgrenice', '5', String(child)])).toMatchObject({ code: 0 });
  expect(await lab.exec('n2', ['setpriv', '--reuid=1234', 'krgkill', String(child)])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('not permitted') as string,
  });
  expect(await lab.exec('n1', ['krgkill', String(child)])).toMatchObject({ code: 0, stderr: '' });
  expect(await waiting).toMatchObject({ code: 143 });
  expect((await running).stdout).toContain('child 143\n');
});

test('krgwait follows a child that migrates with its parent during the wait', async () => {
  const { running, parent, child } = await familyOnN2('exec sleep 1000');
  const waiting = lab.exec('n1', ['krgwait', String(child)], { timeoutMs: 100_000 });
  await waitForHelperOn('n2');
  for (const node of ['n3', 'n1', 'n2']) {
    await migrateTo(lab, parent, node);
    await waitForHelperOn(node);
  }
  await migrateByPostCopy(parent, 'n3');
  await waitForHelperOn('n3');
  await lab.output('n1', ['krgkill', '-TERM', String(child)]);
  expect(await waiting).toMatchObject({ code: 143, stderr: '' });
  expect((await running).stdout).toContain('child 143\n');
});

test('kills a process group whose leader has exited, after the group migrates with its parent', async () => {
  const { directory, running, parent } = await familyOnN2(
    'set -m; { echo $BASHPID > group; sleep 0.1; } | sleep 1000',
  );
  const group = await waitForFileLine(`${directory}/group`);
  await migrateTo(lab, parent, 'n3');
  expect(await lab.exec('n1', ['krgkill', '--', `-${group.trim()}`])).toMatchObject({ code: 0, stderr: '' });
  expect((await running).stdout).toContain('child 143\n');
});

test("delivers the parent's signals once and with the parent's PID, before and after the child migrates", async () => {
  const fixture = compileFixture('signals', scratch.path);
  const { directory, running, parent, child } = await familyOnN2(
    `exec ${fixture} . blocked > shown`,
    'p=$!; for n in 1 2; do until [ -e kill$n ]; do sleep 0.05; done; kill -USR$n $p; kill -40 $p; echo > killed$n; done; until [ -e last ]; do sleep 0.05; done; kill -64 $p; wait $p; echo child $?',
  );
  await eventually(
    () => Promise.resolve(existsSync(`${directory}/ready`)),
    (ready) => ready,
  );
  for (const [index, node] of ['n3', 'n1'].entries()) {
    writeFileSync(`${directory}/kill${index + 1}`, '');
    await waitForFileLine(`${directory}/killed${index + 1}`);
    await migrateTo(lab, child, node);
  }
  const waitForOutput = (part: string): Promise<string> =>
    eventually(
      () => Promise.resolve(readFileOrEmpty(`${directory}/shown`)),
      (text) => text.includes(part),
    );
  // Signal 64 is sent last and is the only signal that is not blocked. When it arrives, all the others are
  // pending.
  writeFileSync(`${directory}/last`, '');
  await waitForOutput('64 ');
  writeFileSync(`${directory}/open`, '');
  const pendingSignals = (await waitForOutput('opened\n')).replace(/^64 .*\n/, '');
  const from = `0 ${parent} 0 -`;
  expect(pendingSignals).toBe(`10 ${from}\n12 ${from}\n40 ${from}\n40 ${from}\nopened\n`);
  writeFileSync(`${directory}/stop`, '');
  expect((await running).stdout).toBe('child 0\nend\n0\n');
});

test('stops and kills a migrated child when it is signaled on the node where it was forked', async () => {
  const { directory, running, child } = await familyOnN2(
    `${UNTIL_GO}; echo not here`,
    'p=$!; for s in STOP CONT KILL; do until [ -e $s ]; do sleep 0.05; done; kill -$s $p; done; wait $p 2>/dev/null; echo child $?',
  );
  await migrateTo(lab, child, 'n3');
  const isStopped = async (): Promise<boolean> =>
    (await lab.exec('n1', ['krgps', '--no-headers', '-o', 'stat', '-p', String(child)])).stdout
      .trim()
      .startsWith('T');
  writeFileSync(`${directory}/STOP`, '');
  await eventually(isStopped, (stopped) => stopped);
  writeFileSync(`${directory}/CONT`, '');
  await eventually(isStopped, (stopped) => !stopped);
  writeFileSync(`${directory}/KILL`, '');
  expect((await running).stdout).toBe('child 137\nend\n0\n');
  await eventually(
    () => locateProcess(lab, child),
    (node) => node === '',
  );
});

test('keeps a migrated child running when its parent and the agent of its home node are killed', async () => {
  const { directory, running, parent, child } = await familyOnN2(
    `${UNTIL_GO}; echo still here; echo done > done`,
  );
  await migrateTo(lab, child, 'n3');
  await killAgent('n2');
  await lab.exec('n1', ['kill', String(parent)]);
  await eventually(
    () => locateProcess(lab, parent),
    (node) => node === '',
  );
  expect(await locateProcess(lab, child)).toBe('n3');
  writeFileSync(`${directory}/go`, '');
  expect((await running).stdout).toBe('still here\n143\n');
  await waitForFileLine(`${directory}/done`);
});

test('keeps orphaned background processes running when their ancestors migrate or exit and agents restart', async () => {
  const { directory, running, parent } = await familyOnN2(
    // Publish the PID only after the subshell that started `sleep` has exited. Until then, `sleep` is part of
    // the process tree and would migrate with the tree.
    `(sleep 1000 & echo $! > left); echo $(<left) > first; ${UNTIL_GO}; (sleep 1000 & echo $! > second)`,
  );
  const first = Number(await waitForFileLine(`${directory}/first`));
  await migrateTo(lab, parent, 'n3');
  writeFileSync(`${directory}/go`, '');
  const second = Number(await waitForFileLine(`${directory}/second`));
  await eventually(
    () => locateProcess(lab, parent),
    (node) => node === '',
  );
  for (const node of ['n2', 'n3']) await killAgent(node);
  await pause(ORPHAN_CHECK_MS);
  expect([await locateProcess(lab, first), await locateProcess(lab, second)]).toEqual(['n2', 'n3']);
  await migrateTo(lab, first, 'n3');
  await lab.output('n1', ['krgkill', String(first), String(second)]);
  expect((await running).stdout).toBe('child 0\nend\n0\n');
});

/**
 * Migrates a process in post-copy mode: the process resumes first, and its memory is transferred afterwards.
 */
const migrateByPostCopy = (pid: number, node: string): Promise<string> =>
  lab.output('n1', ['migrate', '--mode', 'postcopy', String(pid), node]);

test('keeps the memory of a child intact when parent and child migrate separately by post-copy', async () => {
  const program = compileFixture('lazy', scratch.path);
  const running = lab.spawn('n1', [
    'bash',
    '-c',
    `read line; ${program} check 128 random; echo "status $?"; :`,
  ]);
  await migrateByPostCopy(await pidOf(lab, 'bash'), 'n2');
  running.stdin.write('\n');
  await running.waitForOutput(/ready\n/, 60_000);
  await migrateByPostCopy(await pidOf(lab, 'lazy'), 'n3');
  await lab.output('n3', ['pkill', '-USR1', '-x', 'lazy']);
  await running.waitForOutput(/right 0\n/, 60_000);
  await lab.output('n3', ['pkill', '-x', 'lazy']);
  expect((await running.result(60_000)).stdout).toBe('ready\nright 0\nok\nstatus 0\n');
});

test("gives a child the right memory when it is forked during its parent's post-copy transfer", async () => {
  const script =
    'x=$(head -c 24000000 /dev/urandom | base64 -w0); echo "$x" | md5sum; echo ready; read line; (read more; echo "$x" | md5sum; echo inner); echo outer';
  const running = lab.spawn('n1', ['bash', '-c', script]);
  await running.waitForOutput(/ready\n/, 60_000);
  const pid = await pidOf(lab, 'bash');
  await migrateByPostCopy(pid, 'n2');
  running.stdin.write('\n');
  const children = async (): Promise<string[]> =>
    (await lab.output('n1', ['krgps', '--no-headers', '-o', 'pid,ppid']))
      .split('\n')
      .map((line) => line.trim().split(/ +/))
      .filter(([, parent]) => parent === String(pid))
      .map(([child = '']) => child);
  const [child] = await eventually(children, (found) => found.length === 1);
  await migrateByPostCopy(Number(child), 'n3');
  running.stdin.write('\n');
  const { stdout } = await running.result(60_000);
  expect(stdout).toMatch(/^(\w{32}  -)\nready\n\1\ninner\nouter\n$/);
});
