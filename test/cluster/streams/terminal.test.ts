// Tests an interactive bash on a real terminal (tmux), whose programs migrate while they are in use.
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf } from '../../helpers/migration';
import { Terminal } from '../../helpers/tmux';
import { sharedLab } from '../../helpers/shared-lab';

const terminal = new Terminal(`krgt${process.pid}`);
let lab: Lab;

async function startAndMigrate(command: string, comm: string): Promise<number> {
  await terminal.run(`${command}`);
  const pid = await pidOf(lab, comm);
  await migrateTo(lab, pid, 'n2');
  return pid;
}

beforeAll(async () => {
  lab = await sharedLab();
  await terminal.open(lab, 'n1');
});

afterAll(async () => {
  terminal.close();
  await lab.stop();
});

test('keeps less drawing and following the window size, and restores the terminal settings', async () => {
  await terminal.run('for i in $(seq 1000); do echo "row $i end"; done > /tmp/krg-rows; less /tmp/krg-rows');
  await terminal.waitForScreen(/row 1 end/);
  await migrateTo(lab, await pidOf(lab, 'less'), 'n2');
  terminal.type('Space');
  await terminal.waitForScreen(/row 30 end/);
  terminal.resize(60, 12);
  // less discards keys that are typed while it redraws, so wait for the redraw. Before the redraw, the
  // shrunken tmux window shows the last rows of the page instead of the first rows.
  await terminal.waitForScreen(/^row 2\d end\n(row \d+ end\n){10}:/);
  terminal.type('1', '0', '0', 'g');
  await terminal.waitForScreen(/^row 100 end\n(row \d+ end\n){10}:/);
  terminal.resize(90, 24);
  await terminal.waitForScreen(/^row 100 end\n(row \d+ end\n){22}:/);
  terminal.type('q');
  await terminal.waitForPrompt();
  terminal.type('rm /tmp/krg-rows; stty -a | grep -o " icanon\\| echo "; jobs', 'Enter');
  expect(await terminal.waitForScreen(/icanon\n echo/)).not.toMatch(/Stopped/);
});

test('supports line editing, Ctrl-Z, fg and Ctrl-D for a migrated cat', async () => {
  await startAndMigrate('cat', 'cat');
  terminal.type('hellx', 'BSpace', 'o', 'Enter');
  expect(await terminal.waitForScreen(/hello\nhello\n/)).not.toMatch(/Stopped/);
  terminal.type('C-z');
  await terminal.waitForScreen(/Stopped +cat/);
  await terminal.waitForPrompt();
  terminal.type('fg', 'Enter');
  await terminal.waitForScreen(/fg\ncat\n/);
  terminal.type('again', 'Enter');
  await terminal.waitForScreen(/again\nagain\n/);
  terminal.type('C-d');
  await terminal.waitForPrompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.waitForScreen(/status 0\n/);
});

test('supports line input and Ctrl-D after fg for a program that migrated while the shell was at its prompt', async () => {
  await terminal.run(`perl -e '$| = 1; sleep 1 until -e "/tmp/krg-cue"; print while <STDIN>' &`);
  await terminal.waitForPrompt();
  await migrateTo(lab, await pidOf(lab, 'perl'), 'n2');
  const waitForForeground = (isInForeground: boolean): Promise<string> =>
    eventually(
      () => lab.output('n2', ['ps', '-o', 'stat=', '-C', 'perl']),
      (state) => state.includes('+') === isInForeground,
    );
  await waitForForeground(false);
  terminal.type('fg', 'Enter');
  await waitForForeground(true);
  await lab.output('n1', ['touch', '/tmp/krg-cue']);
  terminal.type('word', 'Enter');
  await terminal.waitForScreen(/word\nword\n/);
  terminal.type('C-d');
  await terminal.waitForPrompt();
  await lab.output('n1', ['rm', '/tmp/krg-cue']);
});

test('leaves type-ahead for the shell when the migrated program does not read it', async () => {
  const pid = await startAndMigrate('sleep 12346', 'sleep');
  terminal.type('echo typed $((20+3))', 'Enter');
  await terminal.waitForScreen(/echo typed/);
  await lab.exec('n1', ['kill', String(pid)]);
  await terminal.waitForScreen(/typed 23\n/);
});

test('delivers keys to a program that polls the terminal with a zero timeout', async () => {
  const game =
    'import os,select,sys,time,tty\ntty.setcbreak(0)\nprint("ready",flush=True)\nwhile True:\n  time.sleep(.01)\n  if select.select([0],[],[],0)[0]:\n    k=os.read(0,1)\n    print("key",k,flush=True)\n    if k==b"q": break';
  await lab.exec('n1', ['tee', '/tmp/krg-keys.py'], { stdin: game });
  await startAndMigrate('/usr/bin/python3 /tmp/krg-keys.py', 'python3');
  await terminal.waitForScreen(/^ready$/m); // setcbreak discards earlier input
  terminal.type('x');
  await terminal.waitForScreen(/key b'x'\n/);
  terminal.type('q');
  await terminal.waitForScreen(/key b'q'\n/);
  await terminal.waitForPrompt();
  terminal.type('stty sane; rm /tmp/krg-keys.py', 'Enter');
  await terminal.waitForPrompt();
});

test('terminates the guest on Ctrl-C, and reports the signal to the shell', async () => {
  await startAndMigrate('sleep 12345', 'sleep');
  terminal.type('C-c');
  await terminal.waitForPrompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.waitForScreen(/status 130\n/);
});

test('stops the guest when its deputy is stopped, and continues both on SIGCONT', async () => {
  const pid = await startAndMigrate("awk 'BEGIN{for(;;);}' & clear", 'awk');
  const state = async (): Promise<string> =>
    (await lab.exec('n1', ['krgps', '--no-headers', '-o', 'node,stat', '-p', String(pid)])).stdout.trim();
  // Poll, because awk is in state D instead of R while it waits for a page of its executable.
  await eventually(state, (text) => /^n2 R/.test(text));
  await lab.exec('n1', ['kill', '-STOP', String(pid)]);
  await eventually(state, (text) => /^n2 T/.test(text));
  await lab.exec('n1', ['kill', '-CONT', String(pid)]);
  await eventually(state, (text) => /^n2 R/.test(text));
  await lab.exec('n1', ['kill', '-KILL', String(pid)]);
  await eventually(state, (text) => text === '');
});
