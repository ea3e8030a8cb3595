// Tests job control in an interactive bash on a real terminal (tmux), for commands that `krgrun --node`
// launches on another node.
import type { Lab } from '../../helpers/lab';
import { eventually, pidOf, PRINT_NODE, locateProcess, shimPidOf } from '../../helpers/migration';
import { Terminal } from '../../helpers/tmux';
import { sharedLab } from '../../helpers/shared-lab';

const terminal = new Terminal(`krgb${process.pid}`);
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
  await terminal.open(lab, 'n1');
});

afterAll(async () => {
  terminal.close();
  await lab.stop();
});

const stateOf = async (pid: number): Promise<string> =>
  (await lab.exec('n1', ['krgps', '--no-headers', '-o', 'stat', '-p', String(pid)])).stdout;

test('supports line editing, Ctrl-Z, fg, bg and Ctrl-D', async () => {
  await terminal.run('krgrun --node n2 cat');
  await pidOf(lab, 'cat');
  terminal.type('hellx', 'BSpace', 'o', 'Enter');
  await terminal.waitForScreen(/hello\nhello\n/);
  terminal.type('C-z');
  await terminal.waitForScreen(/Stopped +krgrun --node n2 cat/);
  await terminal.waitForPrompt();
  // reading in the background stops cat
  await terminal.run('bg; until jobs | grep Stopped; do sleep 0.1; done');
  await terminal.waitForScreen(/Stopped +krgrun --node n2 cat/);
  await terminal.waitForPrompt();
  terminal.type('fg', 'Enter');
  await terminal.waitForScreen(/fg\nkrgrun --node n2 cat\n/);
  terminal.type('again', 'Enter');
  await terminal.waitForScreen(/again\nagain\n/);
  terminal.type('C-d');
  await terminal.waitForPrompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.waitForScreen(/status 0\n/);
});

test('stops a program every time it is continued in the background and reads the terminal', async () => {
  await terminal.run('krgrun --node n2 cat');
  await pidOf(lab, 'cat');
  for (let round = 0; round < 8; round++) {
    terminal.type('C-z');
    await terminal.waitForScreen(/Stopped +krgrun --node n2 cat\nbash-\S+[#$]\n*$/);
    await terminal.run('bg; until jobs | grep -q Stopped; do sleep 0.02; done; fg');
    await terminal.waitForScreen(/^krgrun --node n2 cat\n/m);
    terminal.type(`line ${round}`, 'Enter');
    await terminal.waitForScreen(new RegExp(`line ${round}\nline ${round}\n`));
  }
  terminal.type('C-d');
  await terminal.waitForPrompt();
});

test('lets a program read when fg arrives before the home node learns of its background read', async () => {
  const triggerFile = '/tmp/krg-exec-cue';
  await terminal.run(
    `krgrun --node n2 perl -e 'sleep 1 until -e "${triggerFile}"; $| = 1; print while <STDIN>' &`,
  );
  const pid = await pidOf(lab, 'perl');
  const shim = await lab.output('n2', ['sh', '-c', `echo ${shimPidOf(pid, 'monitor')}`]);
  const waitForState = (node: string, argv: readonly string[], expected: RegExp): Promise<string> =>
    eventually(
      () => lab.output(node, ['ps', '-o', 'stat=', ...argv]),
      (state) => expected.test(state),
    );
  await waitForState('n1', ['-p', String(pid)], /^S/);
  await lab.output('n2', ['kill', '-STOP', shim]); // the shim reports perl's stops to n1
  await waitForState('n2', ['-p', shim], /^T/);
  await lab.output('n1', ['touch', triggerFile]);
  await waitForState('n2', ['-C', 'perl'], /^T/m);
  terminal.type('fg', 'Enter'); // the shell still sees perl as running, and sends no SIGCONT
  await waitForState('n1', ['-p', String(pid)], /\+/);
  await lab.output('n2', ['kill', '-CONT', shim]);
  terminal.type('word', 'Enter');
  expect(await terminal.waitForScreen(/word\nword\n/)).not.toMatch(/Stopped/);
  terminal.type('C-d');
  await terminal.waitForPrompt();
  await lab.output('n1', ['rm', triggerFile]);
});

test('passes the window size and Ctrl-C to a remote program', async () => {
  await terminal.run(
    'for i in $(seq 1000); do echo "row $i end"; done > /tmp/krg-exec-rows; krgrun --node n2 less /tmp/krg-exec-rows',
  );
  await terminal.waitForScreen(/row 1 end\n(row \d+ end\n){21,}/);
  expect(await locateProcess(lab, await pidOf(lab, 'less'))).toBe('n2');
  terminal.resize(60, 12);
  // Until less redraws, tmux shows the last rows of the page. less must redraw before the size is restored.
  await terminal.waitForScreen(/^row 1 end\n(row \d+ end\n){10}[:/]/);
  terminal.resize(90, 24);
  await terminal.waitForScreen(/^(row \d+ end\n){23}[:/]/);
  terminal.type('q');
  await terminal.waitForPrompt();
  await terminal.run('rm /tmp/krg-exec-rows; krgrun --node n2 sh -c "stty size; tty; exec sleep 12347"');
  await terminal.waitForScreen(/24 90\n\/dev\/pts\/\d+\n/);
  terminal.type('C-c');
  await terminal.waitForPrompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.waitForScreen(/status 130\n/);
});

test('supports job control and input in a remote interactive shell', async () => {
  await terminal.run('krgrun --node n2 env PS1="there> " bash --norc');
  await terminal.waitForScreen(/^there> ?\n*$/);
  terminal.type(`${PRINT_NODE}; sleep 12348`, 'Enter');
  await terminal.waitForScreen(/\nn2\n/);
  const pid = await pidOf(lab, 'sleep');
  terminal.type('C-z');
  await terminal.waitForScreen(/Stopped +sleep 12348/);
  terminal.type('fg', 'Enter');
  await terminal.waitForScreen(/fg\nsleep 12348\n/);
  // Wait until the job runs, because the shell prints the command before it continues the job.
  await eventually(
    () => stateOf(pid),
    (state) => /^[^T]/.test(state),
  );
  terminal.type('C-c');
  await terminal.waitForScreen(/\^C\nthere>/);
  terminal.type('exit 4', 'Enter');
  await terminal.waitForPrompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.waitForScreen(/status 4\n/);
});

test('delivers keyboard signals to a remote script and its children', async () => {
  for (const [key, status] of [
    ['C-c', 130],
    ['C-\\', 131],
  ] as const) {
    await terminal.run("krgrun --node n2 sh -c 'sleep 12349; echo not reached'");
    const child = await pidOf(lab, 'sleep');
    terminal.type(key);
    await terminal.waitForPrompt();
    terminal.type('echo status $?', 'Enter');
    expect(await terminal.waitForScreen(new RegExp(`status ${status}\n`))).not.toMatch(/^not reached/m);
    // The shell does not wait for the script's child, which the next pidOf must not find.
    await eventually(
      () => locateProcess(lab, child),
      (node) => node === '',
    );
  }
  await terminal.run("krgrun --node n2 sh -c 'sleep 9; echo slept; read -r line; echo got $line'");
  const pid = await pidOf(lab, 'sleep');
  terminal.type('C-z');
  await terminal.waitForScreen(/Stopped/);
  await eventually(
    () => stateOf(pid),
    (state) => state.startsWith('T'),
  );
  terminal.type('fg', 'Enter');
  // The shell's job messages also contain "slept". Input typed in raw mode would lack its newline.
  await terminal.waitForScreen(/^slept$/m);
  terminal.type('word', 'Enter');
  await terminal.waitForScreen(/got word/);
});

test('stops a background program that reads the terminal', async () => {
  await terminal.run('krgrun --node n2 cat &');
  const pid = String(await pidOf(lab, 'cat'));
  await terminal.waitForPrompt();
  // Wait for the stop first, because the shell reports a stopped job only before its next prompt.
  await eventually(
    () => lab.exec('n1', ['ps', '-o', 'stat=', '-p', pid]),
    ({ stdout }) => stdout.startsWith('T'),
  );
  terminal.type('', 'Enter');
  await terminal.waitForScreen(/Stopped +krgrun --node n2 cat/);
  terminal.type('kill %1; fg', 'Enter');
  await terminal.waitForScreen(/Terminated/);
  await terminal.waitForPrompt();
});
