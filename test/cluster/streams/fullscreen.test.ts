// Tests full-screen programs and job control on a real terminal (tmux). The programs migrate while they are
// in use.
import { rmSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf } from '../../helpers/migration';
import { Terminal } from '../../helpers/tmux';
import { sharedLab } from '../../helpers/shared-lab';

const terminal = new Terminal(`krgf${process.pid}`);
const FILE = `/tmp/krg-test-vim-${process.pid}`;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
  await terminal.open(lab, 'n1');
});

afterAll(async () => {
  terminal.close();
  rmSync(FILE, { force: true });
  await lab.stop();
});

test('keeps vim editing on three nodes, following the window size and writing its file', async () => {
  await terminal.run(`vim.tiny -n -u NONE ${FILE}`);
  await terminal.waitForScreen(/\n~\s/);
  const pid = await pidOf(lab, 'vim.tiny');
  terminal.type('i', 'one line', 'Enter');
  await migrateTo(lab, pid, 'n2');
  terminal.type('second line', 'Enter');
  await terminal.waitForScreen(/one line\nsecond line\n/);
  terminal.resize(70, 14);
  await terminal.waitForScreen(
    (text) => text.split('\n').filter((line) => line.startsWith('~')).length === 10,
  );
  await migrateTo(lab, pid, 'n3');
  terminal.type('third line', 'Escape');
  terminal.type(':set columns? lines?', 'Enter');
  await terminal.waitForScreen(/columns=70\s*\n?\s*lines=14/);
  terminal.type('Enter', 'Enter');
  terminal.resize(90, 24);
  await migrateTo(lab, pid, 'n1');
  terminal.type(':wq', 'Enter');
  await terminal.waitForPrompt();
  await terminal.run(`cat ${FILE}; jobs; stty -a | grep -o " icanon\\| echo "`);
  expect(await terminal.waitForScreen(/one line\nsecond line\nthird line\n/)).not.toMatch(/Stopped/);
  await terminal.waitForScreen(/icanon\n echo/);
});

test('keeps htop drawing and responding to keys, and restores the terminal settings', async () => {
  await terminal.run('HTOPRC=/dev/null htop -d 5');
  await terminal.waitForScreen(/F10/);
  await migrateTo(lab, await pidOf(lab, 'htop'), 'n2');
  terminal.type('F5'); // in tree view, the bottom bar offers "List"
  await terminal.waitForScreen(/F5List/);
  terminal.resize(100, 30);
  await terminal.waitForScreen((text) => /F10/.test(text.split('\n')[29] ?? ''));
  terminal.type('q');
  terminal.resize(90, 24);
  await terminal.waitForPrompt();
  await terminal.run('stty -a | grep -o " icanon\\| echo "; jobs');
  expect(await terminal.waitForScreen(/icanon\n echo/)).not.toMatch(/Stopped/);
});

test('supports jobs, bg, fg and kill %n for migrated programs', async () => {
  await terminal.run('sleep 5001 & sleep 5002 & sleep 5003 & clear');
  await terminal.waitForPrompt();
  // Poll, because the prompt may appear before the children have executed sleep.
  const pids = await eventually(
    async () =>
      (await lab.exec('n1', ['pgrep', '-f', '^sleep 500'])).stdout.split('\n').filter(Boolean).map(Number),
    ({ length }) => length === 3,
  );
  await migrateTo(lab, pids[0] ?? 0, 'n2');
  await migrateTo(lab, pids[1] ?? 0, 'n3');
  await terminal.run('jobs');
  expect(await terminal.waitForScreen(/\[3\]\+ +Running +sleep 5003/)).toMatch(
    /\[1\] +Running +sleep 5001 &\n\[2\]- +Running +sleep 5002 &/,
  );
  // This wait is needed because bash prints the job's command before it hands the terminal to the job.
  const waitForForeground = (pid: number): Promise<string> =>
    eventually(
      async () => (await lab.exec('n1', ['ps', '-o', 'stat=', '-p', String(pid)])).stdout,
      (text) => text.includes('+'),
    );
  await terminal.run('fg %2');
  await terminal.waitForScreen(/^sleep 5002\n/m);
  await waitForForeground(pids[1] ?? 0);
  terminal.type('C-z');
  await terminal.waitForScreen(/\[2\]\+ +Stopped +sleep 5002/);
  const state = async (pid: number): Promise<string> =>
    (await lab.exec('n1', ['krgps', '--no-headers', '-o', 'node,stat', '-p', String(pid)])).stdout.trim();
  await eventually(
    () => state(pids[1] ?? 0),
    (text) => /^n3 T/.test(text),
  );
  await terminal.run('bg %2; jobs');
  await terminal.waitForScreen(/\[2\][-+] +Running +sleep 5002/);
  await eventually(
    () => state(pids[1] ?? 0),
    (text) => /^n3 S/.test(text),
  );
  await terminal.run('kill %1; wait %1; echo status $?');
  await terminal.waitForScreen(/status 143\n/);
  await terminal.run('kill -INT %2');
  await eventually(
    () => state(pids[1] ?? 0),
    (text) => text === '',
  );
  await terminal.run('fg %3');
  await terminal.waitForScreen(/^sleep 5003\n/m);
  await waitForForeground(pids[2] ?? 0);
  terminal.type('C-c');
  await terminal.waitForPrompt();
  terminal.type('echo status $?; jobs; echo none', 'Enter');
  expect(await terminal.waitForScreen(/status 130\nnone\n/)).not.toMatch(/Stopped/);
});
