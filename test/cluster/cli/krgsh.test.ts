// Tests krgsh against real agents: as an interactive shell, as a replacement for rsh and ssh, and as a way to
// run a command on several nodes. Also tests the compatibility commands from openMosix and BProc (mosrun,
// runon, bpsh and others).
import type { Lab } from '../../helpers/lab';
import { eventually, PRINT_NODE, locateProcess } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
});

const shell = async (
  script: string,
  env?: NodeJS.ProcessEnv,
): Promise<{ code: number | null; stdout: string; stderr: string }> =>
  lab.exec('n1', ['bash', '-c', script], env === undefined ? {} : { env });

test('behaves like rsh and ssh: joins arguments, starts in the home directory with a clean environment, relays status and streams', async () => {
  const done = await shell(
    'cd /tmp; export ODD=1; echo input | krgsh -x -q -l root -p 22 n2 "hostname; pwd; echo \\${ODD-none} \\$USER; cat" "; echo two  words >&2; exit 5"; echo "status $?"',
  );
  expect(done.stdout).toBe('n2\n/root\nnone root\ninput\nstatus 5\n');
  expect(done.stderr).toBe('two words\n');
});

test('runs a command remotely even if the caller leaks a listening socket to it', async () => {
  const done = await shell(
    'python3 -c \'import os, socket, subprocess; s = socket.create_server(("0.0.0.0", 0)); os.set_inheritable(s.fileno(), True); subprocess.run(["krgsh", "n3", "hostname"], close_fds=False)\'',
  );
  expect(done).toMatchObject({ stdout: 'n3\n', stderr: '' });
});

test('relays locked standard streams, and keeps the locks after the streams have ended', async () => {
  // The command closes its streams, and then waits for a line on descriptor 3.
  const command = 'cat; exec <&- >&-; echo closed >&2; read -r _ <&3';
  const script = `cd $(mktemp -d); echo text >in; exec 3<&0
    (cd /; flock 0; flock 1; exec krgrun --node n2 --files node --network node sh -c '${command}') <in >>out &
    until [ -s out ]; do sleep 0.05; done; echo $PWD; wait; cat out; rm in out; rmdir $PWD`;
  const run = lab.spawn('n1', ['bash', '-c', `exec 2>&1; ${script}`]);
  const [, directory = ''] = await run.waitForOutput(/^(\/.*)$/m);
  await run.waitForOutput(/closed/);
  const locks = await shell(`cd ${directory}; for file in in out; do flock -n $file true || echo held; done`);
  run.stdin.end('\n');
  expect(locks.stdout).toBe('held\nheld\n');
  expect((await run.result()).stdout).toMatch(/\ntext\n$/);
});

test('executes the command under its own PID, on the requested node, with the arguments unchanged', async () => {
  const run = lab.spawn(
    'n1',
    [
      'bash',
      '-c',
      'cd /tmp; krgsh -n n2 bash -c "echo \\$\\$ in \\$PWD; read -r _; exit 6" & echo "job $!"; wait $!; echo "status $?"',
    ],
    { stdin: '' },
  );
  const result = await run.result();
  const [, pid] = /^(\d+) in \/tmp$/m.exec(result.stdout) ?? [];
  expect(result.stdout).toContain(`job ${pid}\n`);
  expect(result.stdout).toContain('status 6\n');
});

// A command that prints its PID and polls getppid() until /tmp/krgsh-end exists. The exit status is 7, or 1
// if the parent PID has changed. GNU parallel's wrapper polls in the same way, and exits when its parent PID
// changes.
const WATCH_PARENT_COMMAND =
  'exec perl -e "\\$| = 1; \\$p = getppid; print qq(\\$\\$\\n); select undef, undef, undef, 0.05 while getppid == \\$p and ! -e q(/tmp/krgsh-end); exit(getppid == \\$p ? 7 : 1)"';

test("keeps the parent PID of commands started on the caller's node constant across migrations", async () => {
  const both = [1, 2].map((job) => `krgsh n1 '${WATCH_PARENT_COMMAND}' & job${job}=$!`).join('\n');
  const script = `${both}\nwait $job1; echo "status $?"; wait $job2; echo "status $?"`;
  const run = lab.spawn('n1', ['bash', '-c', script]);
  const [, ...pids] = await run.waitForOutput(/^(\d+)\n(\d+)$/m);
  for (const node of ['n2', 'n1'])
    for (const pid of pids)
      expect(await shell(`migrate ${pid} ${node}`)).toMatchObject({ code: 0, stderr: '' });
  await shell('touch /tmp/krgsh-end');
  expect((await run.result()).stdout).toMatch(/\nstatus 7\nstatus 7\n$/);
});

// GNU parallel's wrapper puts the job in a new process group, and parallel's timeout terminates the remote shell.
// The job holds the pipe, so cat ends only after the job has ended.
test.each(['n1', 'n2'])('ends the remaining processes of a terminated command on %s', async (node) => {
  const job = 'setpgrp; \\$SIG{HUP} = sub { print qq(hangup\\n); exit }; print qq(up\\n); sleep 1000';
  const wrapper = `exec perl -e "\\$| = 1; unless (fork) { ${job} } wait"`;
  const script = `{ krgsh ${node} '${wrapper}' & read -r _; kill $!; wait $!; echo "status $?" >&2; } | cat`;
  const run = lab.spawn('n1', ['bash', '-c', script]);
  await run.waitForOutput(/^up$/m);
  run.stdin.end('\n');
  expect(await run.result()).toMatchObject({ stdout: 'up\nhangup\n', stderr: 'status 143\n' });
});

test('makes the children of an interactive krgsh migratable, but not the shell itself', async () => {
  const run = lab.spawn('n1', ['env', 'SHELL=/bin/bash', 'krgsh']);
  run.stdin.write('sleep 1000 & echo "child $! of $$"\n');
  const [, child, shellPid] = (await run.waitForOutput(/^child (\d+) of (\d+)$/m)).map(Number);
  const effectiveCapabilities = async (pid: number | undefined): Promise<string> =>
    (await shell(`krgcapset -k ${pid} | sed -n 's/^Effective Capabilities: //p'`)).stdout.trim();
  expect([await effectiveCapabilities(child), await effectiveCapabilities(shellPid)]).toEqual(['03', '01']);
  run.stdin.end(`kill ${child}; exit 4\n`);
  expect((await run.result()).code).toBe(4);
});

test('runs on several nodes, prefixes or orders their output, and exits with the highest status', async () => {
  const lines = async (script: string): Promise<string[]> => (await shell(script)).stdout.trim().split('\n');
  expect((await lines('krgsh -a hostname')).sort()).toEqual(['n1', 'n2', 'n3']);
  expect((await lines('krgsh -a -p "hostname"')).sort()).toEqual(['n1: n1', 'n2: n2', 'n3: n3']);
  expect(
    await lines('krgsh -s 2,1 bash -c "hostname; [ \\$HOSTNAME = n2 ] && read -rt 0.5 <> <(:); hostname"'),
  ).toEqual(['n2', 'n2', 'n1', 'n1']);
  expect((await shell("krgsh -a bash -c 'exit ${HOSTNAME#n}'")).code).toBe(3);
  expect((await lines('bpsh -p 2-3 hostname')).sort()).toEqual(['n2: n2', 'n3: n3']);
});

test('places programs with the openMosix commands and locks them to the chosen node', async () => {
  expect(
    (
      await shell(
        `mosrun -2 ${PRINT_NODE}; mosrun -j3 ${PRINT_NODE}; runon n2 hostname; nomig ${PRINT_NODE}; runhome ${PRINT_NODE}; mosrun -h ${PRINT_NODE}`,
      )
    ).stdout,
  ).toBe('n2\nn3\nn2\nn1\nn1\nn1\n');
  const run = lab.spawn('n1', ['bash', '-c', 'runon 2 sleep 1000 & echo $!; wait $!'], { stdin: '' });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node === 'n2',
  );
  expect((await shell(`migrate ${pid} 3`)).stderr).toMatch(refusalText('locked-by-user'));
  expect((await shell('mps')).stdout).toMatch(
    new RegExp(`^ *PID +TTY +NODE +STAT +TIME +COMMAND\n[^]*^ *${pid} +\\? +n2 `, 'm'),
  );
  // Poll, because bpstat does not show a node as up while the node stalls for a second.
  await eventually(
    () => shell('bpstat'),
    ({ stdout }) => stdout.includes('\n1-3                            up '),
  );
  await shell(`krgkill ${pid}`);
  await run.result();
});

test.each([
  [
    'krgsh -n n9 true',
    2,
    expect.stringMatching(refusalStderr('krgsh', 'unknown-node-argument', 'n9')) as string,
  ],
  ['krgsh nosuchcommand', 127, 'krgrun: nosuchcommand: command not found\n'],
  [
    'mosrun -k true',
    2,
    expect.stringMatching(refusalStderr('mosrun', 'unsupported-mosrun-feature', '-k', '-l', '-L')) as string,
  ],
  ['bpsh -1 true', 2, expect.stringMatching(refusalStderr('bpsh', 'no-master-node', '-1')) as string],
  ['bpstat -l', 2, "bpstat: unknown option '-l'; see bpstat --help\n"],
])('%s exits with status %d and an error message', async (command, code, stderr) => {
  expect(await shell(command)).toMatchObject({ code, stdout: '', stderr });
});

test('runs commands for a UID without an account or $HOME', async () => {
  const krgsh = 'setpriv --reuid 51999 --regid 51999 --clear-groups env -u HOME krgsh';
  const done = await shell(`cd /; ${krgsh} n2 'echo $USER $HOME $SHELL'; ${krgsh} -s 2,3 hostname`);
  expect(done).toMatchObject({ stdout: '51999 / /bin/sh\nn2\nn3\n', stderr: '' });
});
