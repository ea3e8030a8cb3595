// Tests remote exec with `krgrun --node`. Neither the program that starts on another node nor its parent may
// see a difference from a local start.
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import {
  waitForFileLine,
  compileFixture,
  eventually,
  migrateTo,
  PRINT_NODE,
  readFileOrEmpty,
  scratchDirectory,
} from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
const INHERITED = join(__dirname, '../../fixtures/inherited.py');
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

interface ShellResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

async function shell(script: string, stdin = ''): Promise<ShellResult> {
  return lab.exec('n1', ['bash', '-c', `cd ${scratch.path}; ${script}`], { stdin, timeoutMs: 60_000 });
}

/**
 * Runs a script twice, with `RUN` replaced by a local and then by a remote krgrun command. Checks that the
 * results are equal and returns the result.
 */
async function expectSameAsAtHome(script: string): Promise<ShellResult> {
  const runWith = (placement: string): Promise<ShellResult> =>
    shell(script.replaceAll('RUN', `krgrun ${placement}`));
  const home = await runWith('--home');
  expect(await runWith('--node n2')).toEqual(home);
  return home;
}

/** Returns the entries of n1's event log that record remote launches. */
async function listLaunches(): Promise<string> {
  return (await shell('krgadm log --all')).stdout
    .split('\n')
    .filter((line) => / launch /.test(line))
    .join('\n');
}

test('gives a remote program the same inherited state as a local one', async () => {
  chmodSync(scratch.path, 0o755);
  writeFileSync(join(scratch.path, 'input'), '0123456789');
  writeFileSync(join(scratch.path, 'added'), '');
  chmodSync(join(scratch.path, 'added'), 0o666);
  const observed = await expectSameAsAtHome(
    `ulimit -n 300; ulimit -S -c 0; exec 5< input 6<&5 8>> added 9< /dev/null; read -r -N 3 -u 5; /usr/bin/python3 ${INHERITED} become RUN /usr/bin/python3 ${INHERITED} a 'b  c' 2>&1 < input | cat`,
  );
  expect(observed).toMatchObject({ code: 0, stderr: '' });
  expect(observed.stdout).toContain('ids: ((1234, 1234, 1234), (1235, 1235, 1235), [4, 27])\ntimer: [3000');
  expect(observed.stdout).toMatch(/\nenvironment: 13\d{5} /);
  expect(observed.stdout).toMatch(/\n5: \S+\/input 100644 100000 at 3\n6: \S+\/input 100644 100000 at 3\n/);
  expect(observed.stdout).toContain('(6, 5)');
  expect(await listLaunches()).toMatch(/\(python3\) was launched on n2: krgrun --node/);
});

test('launches a session leader with or without a terminal, and a process group leader', async () => {
  const probe = `/usr/bin/python3 ${INHERITED} | grep -v '^[0-9]*: /dev/pts'`;
  await expectSameAsAtHome(
    `script -qec "RUN /usr/bin/python3 ${INHERITED}" /dev/null < /dev/null | tr -d '\\r'`,
  );
  await expectSameAsAtHome(`setsid RUN ${probe}`);
  await expectSameAsAtHome(`set -m; RUN ${probe}`);
});

test.each([
  ['exit 3', '', 3],
  ['kill -9 $$', '', 137],
  ['kill -TERM $$', '', 143],
  ['kill -SEGV $$', '', 139],
  ['echo out; echo err >&2; exit 255', 'out\n', 255],
])('reports the outcome of %s to the parent', async (script, stdout, code) => {
  expect(await shell(`krgrun --node n2 sh -c '${script}' & wait $!`)).toMatchObject({ code, stdout });
});

test("reports a command that cannot be executed with the shell's message and status", async () => {
  writeFileSync(join(scratch.path, 'plain'), 'echo plain "$1"\n', { mode: 0o755 });
  writeFileSync(join(scratch.path, 'bad'), '#!/nonexistent\n', { mode: 0o755 });
  for (const command of ['nosuchcommand', './nosuchfile', '/etc/passwd', '.', './plain one', './bad'])
    await expectSameAsAtHome(`RUN ${command}`);
  expect(await shell('krgrun --node n2 nosuchcommand')).toMatchObject({
    code: 127,
    stdout: '',
    stderr: 'krgrun: nosuchcommand: command not found\n',
  });
  expect(await shell('krgrun --node n2 /etc/passwd')).toMatchObject({
    code: 126,
    stderr: 'krgrun: /etc/passwd: Permission denied\n',
  });
});

test('keeps closed standard streams closed', async () => {
  const list = "sh -c 'cd /proc/self/fd; for i in 0 1 2; do [ -e $i ] && echo $i >> '$PWD'/open; done; true'";
  for (const closed of ['0<&-', '1>&-', '2>&-', '0<&- 1>&- 2>&-'])
    await expectSameAsAtHome(`: > open; RUN ${list} ${closed}; cat open`);
});

test('passes 64 MiB through standard input and output unchanged', async () => {
  const done = await shell(
    'head -c 67108864 /dev/urandom > big; krgrun --node n2 cat < <(cat big) | cmp - big && krgrun --node n2 md5sum < big; md5sum < big; rm big',
  );
  const [remote = '', home] = done.stdout.split('\n');
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(remote).toBe(home);
  expect(
    (
      await shell(
        'yes | krgrun --node n2 head -n 2; echo ${PIPESTATUS[@]}; krgrun --node n2 yes | head -n 1; echo ${PIPESTATUS[@]}',
      )
    ).stdout,
  ).toBe('y\ny\n141 0\ny\n141 0\n');
});

test('shares files, offsets and locks with local processes', async () => {
  await expectSameAsAtHome(
    'rm -f log; (echo 1; RUN sh -c "echo 2; echo 3 >&2; echo 4"; echo 5) > log 2>&1; (echo 6; RUN echo 7; echo 8) >> log; cat log',
  );
  await expectSameAsAtHome(
    'seq 5 > lines; (read a; RUN sh -c "read b; echo b=\\$b"; read c; echo a=$a c=$c) < lines',
  );
  await expectSameAsAtHome('flock lock RUN sh -c "flock -n lock true; echo \\$?"; flock -n lock echo free');
});

test('migrates a launched program onward and home, and reports its exit to the parent', async () => {
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `krgrun --node n2 ${compileFixture('counter', scratch.path)} ${scratch.path}/count & echo $! > ${scratch.path}/counter.pid; wait $!; echo status $?`,
  ]);
  const pid = Number(await waitForFileLine(`${scratch.path}/counter.pid`));
  const listProcess = async (): Promise<string> =>
    (await shell(`krgps --no-headers -o node,home,nmigs,comm -p ${pid}`)).stdout.replace(/ +/g, ' ').trim();
  await eventually(listProcess, (text) => text === 'n2 n1 0 counter');
  for (const node of ['n3', 'n1', 'n2']) {
    await migrateTo(lab, pid, node);
    await eventually(
      () => Promise.resolve(readFileOrEmpty(`${scratch.path}/count`).slice(-4)),
      (end) => end === ` ${node}\n`,
    );
  }
  expect(await listProcess()).toBe('n2 n1 3 counter');
  await lab.exec('n1', ['kill', String(pid)]);
  const { stdout } = await running;
  const lines = readFileSync(`${scratch.path}/count`, 'utf8').trim().split('\n');
  expect(stdout).toBe(`${lines.length}\nstatus 5\n`);
  expect(lines.map((line) => Number(line.split(' ')[0]))).toEqual(lines.map((_line, index) => index + 1));
  expect(new Set(lines.map((line) => line.split(' ')[1]))).toEqual(new Set(['n1', 'n2', 'n3']));
}, 120_000);

test('launches a program whose inherited state needs CRIU, and honors --lock', async () => {
  expect(
    await shell(`krgrun --node n2 --ipc ${PRINT_NODE}; (sleep 1 & exec krgrun --node n2 ${PRINT_NODE})`),
  ).toMatchObject({ code: 0, stdout: 'n2\nn2\n', stderr: '' });
  const locked = lab.exec('n1', [
    'krgrun',
    '--node',
    'n2',
    '--lock',
    'bash',
    '-c',
    `echo $$ > ${scratch.path}/locked; exec sleep 5432`,
  ]);
  const pid = Number(await waitForFileLine(`${scratch.path}/locked`));
  expect((await lab.exec('n1', ['migrate', String(pid), 'n3'])).stderr).toMatch(
    refusalText('locked-by-user', `krgcapset --unlock --pid ${pid}`),
  );
  await lab.exec('n1', ['kill', String(pid)]);
  await locked;
});

test('applies the inherited seccomp filter remotely when krgrun runs under krgrun', async () => {
  const probe = 'grep ^Seccomp /proc/self/status';
  const home = await shell(`krgrun --home ${probe}`);
  expect(home.stdout).toMatch(/^Seccomp:\t2\nSeccomp_filters:\t1\n$/);
  const remote = await shell(`krgrun --home sh -c 'exec krgrun --node n2 ${probe}'`);
  expect(remote.stdout).toMatch(/^Seccomp:\t2\nSeccomp_filters:\t2\n$/); // the other filter is the shim's
});

test('preserves an alarm that was set before the launch', async () => {
  const done = await shell("perl -e 'alarm 1; exec @ARGV' krgrun --node n2 sleep 50 & wait $!");
  expect(done.code).toBe(142);
});

test('delivers signals that arrive during the launch', async () => {
  const done = await shell(
    'for i in $(seq 10); do krgrun --node n2 sleep 50 & sleep 0.0$i; kill -TERM $!; wait $!; echo -n "$? "; done',
  );
  expect(done.stdout).toBe('143 '.repeat(10));
});

test.each([
  [
    '--node nowhere true',
    'there is no node named "nowhere". Known nodes: 1 (n1), 2 (n2), 3 (n3). [unknown-node-name]',
  ],
  ['--node 999 true', 'node ID 999 is out of range. Use an ID from 1 to 255. [node-id-out-of-range]'],
  ['--best --home true', '--best and --home are mutually exclusive: choose one placement; see krgrun --help'],
  [
    '--node n2 --best true',
    '--node and --best are mutually exclusive: choose one placement; see krgrun --help',
  ],
  [
    '--network there true',
    '--network requires home or node, to select whose network the command uses; see krgrun --help',
  ],
  ['--network node true', '--network node requires --node NODE; see krgrun --help'],
  [
    '--files node --network home --node n2 true',
    "--network home requires --files home: a command that uses a node's files also uses that node's network; see krgrun --help",
  ],
  ['--best', 'missing command; see krgrun --help'],
  [
    '--allow-untrusted true',
    '--allow-untrusted was removed, because all nodes of a cluster trust each other. Drop the option; to keep the command off a node, use --deny NODES; see krgrun --help',
  ],
])('rejects krgrun %s', async (options, message) => {
  expect(await shell(`krgrun ${options}`)).toMatchObject({
    code: 2,
    stdout: '',
    stderr: `krgrun: ${message}\n`,
  });
});

test('refuses a working directory that is local to the node, and falls back to home with --best', async () => {
  const done = await shell(
    'mkdir /run/only-here; cd /run/only-here; krgrun --node n2 pwd; echo $?; krgrun --best pwd; cd /; rmdir /run/only-here',
  );
  expect(done.stdout).toBe('1\n/run/only-here\n');
  expect(done.stderr).toMatch(refusalStderr('krgrun', 'file-node-local', 'working directory /run/only-here'));
});

test('launches remotely with --best only if the home node is busy, and by default if balancing is on', async () => {
  rmSync(`${scratch.path}/busy`, { force: true });
  const loops = lab.exec(
    'n1',
    [
      'bash',
      '-c',
      `for i in 1 2 3 4; do nice -n 19 awk 'BEGIN{for(;;);}' & done; until [ -e ${scratch.path}/busy ]; do sleep 0.1; done; kill $(jobs -p)`,
    ],
    { timeoutMs: 120_000 },
  );
  const best = async (): Promise<string> => (await shell(`krgrun --best ${PRINT_NODE}`)).stdout.trim();
  await eventually(best, (node) => node !== 'n1' && node !== '');
  // Automatic balancing is still off, so krgrun without options starts the program locally.
  expect((await shell(`krgrun ${PRINT_NODE}; krgrun --home ${PRINT_NODE}`)).stdout).toBe('n1\nn1\n');
  await shell('krgadm cluster start');
  await eventually(
    async () => (await shell(`krgrun ${PRINT_NODE}`)).stdout.trim(),
    (node) => node !== 'n1' && node !== '',
  );
  expect((await shell(`krgrun --home ${PRINT_NODE}`)).stdout).toBe('n1\n');
  await shell('krgadm cluster stop --stay');
  writeFileSync(`${scratch.path}/busy`, '');
  await loops;
  await eventually(best, (node) => node === 'n1');
}, 120_000);
