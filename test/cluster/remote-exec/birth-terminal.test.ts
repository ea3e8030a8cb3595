// An interactive bash in a real terminal (tmux), whose jobs are born on another node.
import type { Lab } from '../../helpers/lab';
import { eventually, pidOf, PLACE, where } from '../../helpers/migration';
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

test('lines, Ctrl-Z, fg, bg and Ctrl-D', async () => {
  await terminal.run('krgrun --node n2 cat');
  await pidOf(lab, 'cat');
  terminal.type('hellx', 'BSpace', 'o', 'Enter');
  await terminal.shows(/hello\nhello\n/);
  terminal.type('C-z');
  await terminal.shows(/Stopped +krgrun --node n2 cat/);
  await terminal.prompt();
  await terminal.run('bg; until jobs | grep Stopped; do sleep 0.1; done'); // for it reads
  await terminal.shows(/Stopped +krgrun --node n2 cat/);
  await terminal.prompt();
  terminal.type('fg', 'Enter');
  await terminal.shows(/fg\nkrgrun --node n2 cat\n/);
  terminal.type('again', 'Enter');
  await terminal.shows(/again\nagain\n/);
  terminal.type('C-d');
  await terminal.prompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.shows(/status 0\n/);
});

test('continued in the background it stops when it reads, time after time', async () => {
  await terminal.run('krgrun --node n2 cat');
  await pidOf(lab, 'cat');
  for (let round = 0; round < 8; round++) {
    terminal.type('C-z');
    await terminal.shows(/Stopped +krgrun --node n2 cat\nbash-\S+[#$]\n*$/);
    await terminal.run('bg; until jobs | grep -q Stopped; do sleep 0.02; done; fg');
    await terminal.shows(/^krgrun --node n2 cat\n/m);
    terminal.type(`line ${round}`, 'Enter');
    await terminal.shows(new RegExp(`line ${round}\nline ${round}\n`));
  }
  terminal.type('C-d');
  await terminal.prompt();
});

test('brought to the foreground before home has heard that it read in the background, it reads', async () => {
  const cue = '/tmp/krg-born-cue';
  await terminal.run(`krgrun --node n2 perl -e 'sleep 1 until -e "${cue}"; $| = 1; print while <STDIN>' &`);
  const pid = await pidOf(lab, 'perl');
  const shim = await lab.output('n2', ['pgrep', '-of', `^[^ ]*krg-shim ${pid} `]);
  const shows = (node: string, argv: readonly string[], wanted: RegExp): Promise<string> =>
    eventually(
      () => lab.output(node, ['ps', '-o', 'stat=', ...argv]),
      (state) => wanted.test(state),
    );
  await shows('n1', ['-p', String(pid)], /^S/);
  await lab.output('n2', ['kill', '-STOP', shim]); // it tells of stops
  await shows('n2', ['-p', shim], /^T/);
  await lab.output('n1', ['touch', cue]);
  await shows('n2', ['--ppid', shim], /^T/m);
  terminal.type('fg', 'Enter'); // for the shell it runs, so no SIGCONT comes
  await shows('n1', ['-p', String(pid)], /\+/);
  await lab.output('n2', ['kill', '-CONT', shim]);
  terminal.type('word', 'Enter');
  expect(await terminal.shows(/word\nword\n/)).not.toMatch(/Stopped/);
  terminal.type('C-d');
  await terminal.prompt();
  await lab.output('n1', ['rm', cue]);
});

test('a full-screen program in the size of the window, and Ctrl-C', async () => {
  await terminal.run(
    'for i in $(seq 1000); do echo "row $i end"; done > /tmp/krg-born-rows; krgrun --node n2 less /tmp/krg-born-rows',
  );
  await terminal.shows(/row 1 end\n(row \d+ end\n){21,}/);
  expect(await where(lab, await pidOf(lab, 'less'))).toBe('n2');
  terminal.resize(60, 12);
  await terminal.shows(/^(row \d+ end\n){11}/);
  terminal.resize(90, 24);
  await terminal.shows(/^(row \d+ end\n){23}/);
  terminal.type('q');
  await terminal.prompt();
  await terminal.run('rm /tmp/krg-born-rows; krgrun --node n2 sh -c "stty size; tty; exec sleep 12347"');
  await terminal.shows(/24 90\n\/dev\/pts\/\d+\n/);
  terminal.type('C-c');
  await terminal.prompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.shows(/status 130\n/);
});

test('a shell of its own there: jobs in it are stopped and continued, what is typed is its', async () => {
  await terminal.run('krgrun --node n2 env PS1="there> " bash --norc');
  await terminal.shows(/^there> ?\n*$/);
  terminal.type(`${PLACE}; sleep 12348`, 'Enter');
  await terminal.shows(/\nn2\n/);
  const pid = await pidOf(lab, 'sleep');
  terminal.type('C-z');
  await terminal.shows(/Stopped +sleep 12348/);
  terminal.type('fg', 'Enter');
  await terminal.shows(/fg\nsleep 12348\n/);
  // the shell says so before it gives the terminal away
  await eventually(
    () => stateOf(pid),
    (state) => /^[^T]/.test(state),
  );
  terminal.type('C-c');
  await terminal.shows(/\^C\nthere>/);
  terminal.type('exit 4', 'Enter');
  await terminal.prompt();
  terminal.type('echo status $?', 'Enter');
  await terminal.shows(/status 4\n/);
});

test('keys reach all of a script there, children too', async () => {
  for (const [key, status] of [
    ['C-c', 130],
    ['C-\\', 131],
  ] as const) {
    await terminal.run("krgrun --node n2 sh -c 'sleep 12349; echo not reached'");
    await pidOf(lab, 'sleep');
    terminal.type(key);
    await terminal.prompt();
    terminal.type('echo status $?', 'Enter');
    expect(await terminal.shows(new RegExp(`status ${status}\n`))).not.toMatch(/^not reached/m);
  }
  await terminal.run("krgrun --node n2 sh -c 'sleep 9; echo slept; read -r line; echo got $line'");
  const pid = await pidOf(lab, 'sleep');
  terminal.type('C-z');
  await terminal.shows(/Stopped/);
  expect(await stateOf(pid)).toMatch(/^T/);
  terminal.type('fg', 'Enter');
  await terminal.shows(/slept/);
  terminal.type('word', 'Enter');
  await terminal.shows(/got word/);
});

test('one in the background waits for the foreground before it reads', async () => {
  await terminal.run('krgrun --node n2 cat &');
  const pid = String(await pidOf(lab, 'cat'));
  await terminal.prompt();
  // the shell tells of it before its next prompt
  await eventually(
    () => lab.exec('n1', ['ps', '-o', 'stat=', '-p', pid]),
    ({ stdout }) => stdout.startsWith('T'),
  );
  terminal.type('', 'Enter');
  await terminal.shows(/Stopped +krgrun --node n2 cat/);
  terminal.type('kill %1; fg', 'Enter');
  await terminal.shows(/Terminated/);
  await terminal.prompt();
});
