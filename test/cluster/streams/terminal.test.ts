// An interactive bash in a real terminal (tmux), whose foreground program moves while it is used.
import type { Lab } from '../../helpers/lab';
import { eventually, move, pidOf } from '../../helpers/migration';
import { Terminal } from '../../helpers/tmux';
import { sharedLab } from '../../helpers/shared-lab';

const terminal = new Terminal(`krgt${process.pid}`);
let lab: Lab;

async function startAndMove(command: string, comm: string): Promise<number> {
  await terminal.run(`${command}`);
  const pid = await pidOf(lab, comm);
  await move(lab, pid, 'n2');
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

test('less goes on drawing, follows the window, and puts the terminal back', async () => {
  await terminal.run('for i in $(seq 1000); do echo "row $i end"; done > /tmp/krg-rows; less /tmp/krg-rows');
  await terminal.shows(/row 1 end/);
  await move(lab, await pidOf(lab, 'less'), 'n2');
  terminal.type('Space');
  await terminal.shows(/row 30 end/);
  terminal.resize(60, 12);
  // it drops keys typed while it draws anew; until then tmux leaves the last rows, not the first ones
  await terminal.shows(/^row 2\d end\n(row \d+ end\n){10}:/);
  terminal.type('1', '0', '0', 'g');
  await terminal.shows(/^row 100 end\n(row \d+ end\n){10}:/);
  terminal.resize(90, 24);
  await terminal.shows(/^row 100 end\n(row \d+ end\n){22}:/);
  terminal.type('q');
  await terminal.prompt();
  terminal.type('rm /tmp/krg-rows; stty -a | grep -o " icanon\\| echo "; jobs', 'Enter');
  expect(await terminal.shows(/icanon\n echo/)).not.toMatch(/Stopped/);
});

test('cat: lines are edited at home, Ctrl-Z and fg work, Ctrl-D ends it', async () => {
  await startAndMove('cat', 'cat');
  terminal.type('hellx', 'BSpace', 'o', 'Enter');
  expect(await terminal.shows(/hello\nhello\n/)).not.toMatch(/Stopped/);
  terminal.type('C-z');
  await terminal.shows(/Stopped +cat/);
  await terminal.prompt();
  terminal.type('fg', 'Enter');
  await terminal.shows(/fg\ncat\n/);
  terminal.type('again', 'Enter');
  await terminal.shows(/again\nagain\n/);
  terminal.type('C-d');
  await terminal.prompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.shows(/status 0\n/);
});

test('moved in the background, with the settings of the shell’s prompt, it has lines and Ctrl-D after fg', async () => {
  await terminal.run(`perl -e '$| = 1; sleep 1 until -e "/tmp/krg-cue"; print while <STDIN>' &`);
  await terminal.prompt();
  await move(lab, await pidOf(lab, 'perl'), 'n2');
  const heard = (isInForeground: boolean): Promise<string> =>
    eventually(
      () => lab.output('n2', ['ps', '-o', 'stat=', '-C', 'perl']),
      (state) => state.includes('+') === isInForeground,
    );
  await heard(false);
  terminal.type('fg', 'Enter');
  await heard(true);
  await lab.output('n1', ['touch', '/tmp/krg-cue']);
  terminal.type('word', 'Enter');
  await terminal.shows(/word\nword\n/);
  terminal.type('C-d');
  await terminal.prompt();
  await lab.output('n1', ['rm', '/tmp/krg-cue']);
});

test('what is typed while a program runs elsewhere that does not read it is for the shell', async () => {
  const pid = await startAndMove('sleep 12346', 'sleep');
  terminal.type('echo typed $((20+3))', 'Enter');
  await terminal.shows(/echo typed/);
  await lab.exec('n1', ['kill', String(pid)]);
  await terminal.shows(/typed 23\n/);
});

test('a program that asks for keys without waiting gets them', async () => {
  const game =
    'import os,select,sys,time,tty\ntty.setcbreak(0)\nprint("ready",flush=True)\nwhile True:\n  time.sleep(.01)\n  if select.select([0],[],[],0)[0]:\n    k=os.read(0,1)\n    print("key",k,flush=True)\n    if k==b"q": break';
  await lab.exec('n1', ['tee', '/tmp/krg-keys.py'], { stdin: game });
  await startAndMove('/usr/bin/python3 /tmp/krg-keys.py', 'python3');
  await terminal.shows(/^ready$/m); // setcbreak throws away what was typed before
  terminal.type('x');
  await terminal.shows(/key b'x'\n/);
  terminal.type('q');
  await terminal.shows(/key b'q'\n/);
  await terminal.prompt();
  terminal.type('stty sane; rm /tmp/krg-keys.py', 'Enter');
  await terminal.prompt();
});

test('Ctrl-C ends the body and the shell sees it', async () => {
  await startAndMove('sleep 12345', 'sleep');
  terminal.type('C-c');
  await terminal.prompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.shows(/status 130\n/);
});

test('a stopped deputy stops its body, and SIGCONT continues both', async () => {
  const pid = await startAndMove("awk 'BEGIN{for(;;);}' & clear", 'awk');
  const state = async (): Promise<string> =>
    (await lab.exec('n1', ['krgps', '--no-headers', '-o', 'node,stat', '-p', String(pid)])).stdout.trim();
  await eventually(state, (text) => /^n2 R/.test(text)); // it may still wait for a page of its program
  await lab.exec('n1', ['kill', '-STOP', String(pid)]);
  await eventually(state, (text) => /^n2 T/.test(text));
  await lab.exec('n1', ['kill', '-CONT', String(pid)]);
  await eventually(state, (text) => /^n2 R/.test(text));
  await lab.exec('n1', ['kill', '-KILL', String(pid)]);
  await eventually(state, (text) => text === '');
});
