// Tests mosmon, the full-screen load monitor, in a real terminal (tmux) on a cluster of virtual nodes.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { eventually, pidOf, readFileOrEmpty, scratchDirectory, locateProcess } from '../../helpers/migration';
import { Terminal } from '../../helpers/tmux';
import { sharedLab } from '../../helpers/shared-lab';

const terminal = new Terminal(`krgm${process.pid}`);
const scratch = scratchDirectory();
const NORMAL_MODES = 'second screen 0, cursor 1, wrap 1';
const AGENT_PATTERN = '^krgd --config';
let lab: Lab;

const runInNode = (...argv: readonly string[]): Promise<string> => lab.output('n1', argv);
const pidOfMosmon = (): Promise<string> =>
  eventually(
    async () => (await lab.exec('n1', ['pgrep', '-f', '^node .*bin/mosmon'])).stdout.trim(),
    (pids) => /^\d+$/.test(pids),
  );

/** Starts a migratable busy loop on n1 and returns its PID. */
async function startLoop(): Promise<number> {
  await terminal.run("krgrun awk 'BEGIN{for(;;);}' & clear");
  return pidOf(lab, 'awk');
}

/**
 * Prints the marker "behind", starts mosmon and waits for the first frame. After mosmon exits, the shell
 * prints the exit status and whether the terminal modes are unchanged; see `expectCleanExit`.
 */
async function open(command = 'mosmon'): Promise<void> {
  await terminal.run(
    `stty -a > ${scratch.path}/before; echo behind; ${command}; echo status $?; stty -a | diff - ${scratch.path}/before && echo same modes`,
  );
  await terminal.waitForScreen(/^LOAD [^]*\n +n1 +n2 +n3\n/);
}

/**
 * Expects that mosmon has exited with `status` and has restored the previous screen and the terminal modes.
 * Returns the screen contents.
 */
async function expectCleanExit(status: number): Promise<string> {
  const screen = await terminal.waitForScreen(new RegExp(`behind\\n[^]*status ${status}\\nsame modes\\n`));
  expect(terminal.modes()).toBe(NORMAL_MODES);
  return screen;
}

/**
 * Presses `key` until the migration prompt names the loop. The cursor is on the first row, and a busy agent can
 * take that row at any refresh, also between a check of the screen and the keystroke.
 */
async function openPrompt(key: string, pid: number): Promise<void> {
  const prompt = /migrate (\d+) \(.*\) to: _/;
  const tryPrompt = async (): Promise<boolean> => {
    await terminal.waitForScreen(new RegExp(` COMMAND\\n *${pid} `));
    terminal.type(key);
    if (prompt.exec(await terminal.waitForScreen(prompt))?.[1] === String(pid)) return true;
    terminal.type('Escape');
    await terminal.waitForScreen((screen) => !prompt.test(screen));
    return false;
  };
  await eventually(tryPrompt, (isOpen) => isOpen);
}

beforeAll(async () => {
  lab = await sharedLab();
  await terminal.open(lab, 'n1');
  terminal.resize(80, 24);
  terminal.type('export LC_ALL=C.UTF-8', 'Enter');
  await terminal.waitForPrompt();
});

afterAll(async () => {
  terminal.close();
  scratch.remove();
  await lab.stop();
});

// A failed test leaves mosmon running, and that mosmon would receive the next test's keystrokes.
afterEach(async () => {
  const exited = (await lab.exec('n1', ['pgrep', '-f', '^node .*bin/mosmon'])).stdout.trim();
  if (exited !== '') await lab.exec('n1', ['kill', '-KILL', exited]);
});

test('draws a bar for each node and changes the view for each key', async () => {
  await open();
  terminal.type('m');
  await terminal.waitForScreen(/^MEMORY [^]*\+{4}[^]*[█▁-▇]{4}/);
  terminal.type('r');
  await terminal.waitForScreen(/^RAW MEMORY [^]*\d[MG]\/\d/);
  terminal.type('s');
  await terminal.waitForScreen(/^SPEED [^]*1\.00/);
  terminal.type('u');
  await terminal.waitForScreen(/^UTILIZATION [^]*100% \|/);
  terminal.type('L');
  await terminal.waitForScreen(/^LOAD [^\n]*logarithmic\n[^]* 0\.10 \+-/);
  terminal.type('l', 't', 'w');
  await terminal.waitForScreen(/^LOAD [^\n]*processor\n[^]*\n +1 +2 +3\nTotal: 3 nodes, \d+ CPUs, load /);
  terminal.type('V');
  await terminal.waitForScreen(/\n {8}123\n/);
  terminal.type('a', 't', 'h');
  await terminal.waitForScreen(/Ctrl-Z suspends/);
  terminal.type('h', 'Right', 'Right');
  expect(await terminal.waitForScreen(/\nn2 \(2\) online, load \d/)).toMatch(/n1 +n2 +n3/);
  expect(terminal.screenWithColors()).toMatch(/\x1b\[7m +n2 /);
  terminal.type('q');
  await expectCleanExit(0);
});

test('redraws when the window is resized, and reports a window that is too small', async () => {
  await open();
  terminal.resize(40, 10);
  await terminal.waitForScreen((screen) => screen.split('\n').length === 11 && /n1 +n2 +n3/.test(screen));
  terminal.resize(20, 6);
  await terminal.waitForScreen(/mosmon needs 24x8/);
  terminal.resize(80, 24);
  await terminal.waitForScreen((screen) => screen.split('\n')[23]?.startsWith('q quit') === true);
  terminal.type('q');
  await expectCleanExit(0);
});

test("lists a node's processes, migrates one from the keyboard, and shows the migration live", async () => {
  const pid = await startLoop();
  const sent = join(scratch.path, 'moves');
  terminal.record(sent);
  await open();
  terminal.type('Enter');
  expect(await terminal.waitForScreen(new RegExp(`^n1  node 1 .*online\\n[^]*\\n *${pid} n1 .*awk`))).toMatch(
    /from guests[^]* CANTMOVE +COMMAND\n/,
  );
  await terminal.waitForScreen(/^n1 [^]*, (?!0\.00)\d+\.\d\d busy\n/);
  await openPrompt('M', pid);
  await terminal.waitForScreen(new RegExp(`migrate ${pid} \\(awk\\) to: _`));
  terminal.type('n9', 'Enter');
  await terminal.waitForScreen(/there is no node named "n9"\. Known nodes: 1 \(n1\), 2 \(n2\), 3 \(n3\)/);
  await openPrompt('m', pid);
  terminal.type('n2', 'Enter');
  await terminal.waitForScreen(new RegExp(`${pid} runs on n2, frozen for \\d+ ms of \\d+ ms`));
  expect(await locateProcess(lab, pid)).toBe('n2');
  await terminal.waitForScreen((screen) => !/ awk\n/.test(screen));
  terminal.type(']');
  await terminal.waitForScreen(
    new RegExp(`^n2  node 2 .*online\\n[^]*guests 1, [^]*\\n *${pid} n1 +1 .*awk`),
  );
  terminal.type('Escape');
  await terminal.waitForScreen(
    new RegExp(`▒▒▒▒[^]*\\d\\d:\\d\\d:\\d\\d ${pid} awk n1 > n2 \\d+ ms, requested by \\d+ \\(mosmon\\)`),
  );
  await runInNode('migrate', String(pid), 'n3');
  await terminal.waitForScreen(new RegExp(`${pid} awk n2 > n3 \\d+ ms`));
  await terminal.waitForScreen(/\+-+\n +n1/); // the migration markers have left the axis
  // Strip the color codes, which split the axis line into pieces, before looking for the markers ^ and v.
  await eventually(
    () => Promise.resolve(readFileOrEmpty(sent).replace(/\x1b\[[\d;]*m/g, '')),
    (text) => /\+-+\^-+v-+\x1b/.test(text),
  );
  terminal.type('Right', 'Enter');
  await terminal.waitForScreen(new RegExp(`^n3  node 3 [^]* COMMAND\\n *${pid} n1 +2 .*awk`));
  await openPrompt('m', pid);
  terminal.type('h', 'Enter');
  await terminal.waitForScreen(new RegExp(`${pid} runs on n1, frozen`));
  terminal.type('q');
  await expectCleanExit(0);
  await runInNode('kill', String(pid));
});

test('returns the terminal to the shell on Ctrl-Z or an external stop signal, and redraws after fg', async () => {
  await open();
  terminal.type('m', 'C-z');
  await terminal.waitForScreen(/behind\n[^]*Stopped +mosmon/);
  expect(terminal.modes()).toBe(NORMAL_MODES);
  await terminal.run('stty -a | grep -o " icanon\\| echo "');
  await terminal.waitForScreen(/icanon\n echo/);
  terminal.type('fg', 'Enter');
  await terminal.waitForScreen(/^MEMORY [^]*n1 +n2 +n3/);
  const pid = await pidOfMosmon();
  await runInNode('kill', '-TSTP', pid);
  await terminal.waitForScreen(/Stopped +mosmon/);
  expect(terminal.modes()).toBe(NORMAL_MODES);
  terminal.type('fg', 'Enter');
  await terminal.waitForScreen(/^MEMORY /);
  // SIGSTOP cannot be caught, so mosmon cannot restore the terminal for the shell.
  await runInNode('kill', '-STOP', pid);
  await terminal.waitForScreen(/Stopped +mosmon/);
  terminal.type('fg', 'Enter');
  await terminal.waitForScreen(/^MEMORY /);
  terminal.type('s');
  await terminal.waitForScreen(/^SPEED /);
  terminal.type('q');
  await terminal.waitForScreen(/\$|#/);
  await eventually(
    () => Promise.resolve(terminal.modes()),
    (modes) => modes === NORMAL_MODES,
  );
});

test.each([
  ['TERM', 143],
  ['HUP', 129],
  ['QUIT', 131],
  ['INT', 130],
])('exits on SIG%s and restores the terminal', async (signal, status) => {
  await open();
  await runInNode('kill', `-${signal}`, await pidOfMosmon());
  await expectCleanExit(status);
});

test.each([
  ['C-c', 130],
  ['C-\\', 131],
])('exits on the key %s and restores the terminal', async (key, status) => {
  await open();
  terminal.type(key);
  await expectCleanExit(status);
});

test('exits on an uncaught exception with a message that stays on the screen', async () => {
  const bug = join(scratch.path, 'bug.cjs');
  writeFileSync(bug, "process.on('SIGUSR2', () => { throw new Error('boom'); });\n");
  await open(`NODE_OPTIONS='--require ${bug}' mosmon`);
  await runInNode('kill', '-USR2', await pidOfMosmon());
  expect(await expectCleanExit(1)).toContain('mosmon: internal error in mosmon: boom\n');
});

test('reports an unresponsive agent and retries until an agent responds', async () => {
  await open();
  const agent = await runInNode('pgrep', '-o', '-f', AGENT_PATTERN);
  await runInNode('kill', '-STOP', agent);
  await terminal.waitForScreen(
    /^LOAD [^\n]*data \d+ s old\n[^]*\nagent unreachable, retrying \(the agent at /,
  );
  terminal.type('m'); // mosmon still handles keys
  await terminal.waitForScreen(/^MEMORY /);
  await runInNode('kill', '-KILL', agent); // mosmon must reconnect to the newly started agent
  await terminal.waitForScreen(
    (screen) => screen.split('\n')[23]?.startsWith('q quit') === true && !/ s old\n/.test(screen),
  );
  terminal.type('q');
  await expectCleanExit(0);
});

test('uses colors by default, and none with NO_COLOR', async () => {
  await open();
  terminal.type('m'); // Some memory is always in use, so the memory view always has a colored bar.
  await terminal.waitForScreen(() => /\x1b\[3[123]m/.test(terminal.screenWithColors()));
  terminal.type('q');
  await expectCleanExit(0);
  await open('NO_COLOR=1 LC_ALL=C mosmon');
  expect(terminal.screenWithColors()).not.toMatch(/\x1b\[(\d+;)*3[0-7][;m]/); // 39 (default color) is allowed
  terminal.type('m');
  await terminal.waitForScreen(/^MEMORY [^]*#{4}/);
  terminal.type('q');
  await expectCleanExit(0);
});

test('sends only changes, in one synchronized update per frame, and clears the screen only once', async () => {
  const sent = join(scratch.path, 'sent');
  terminal.record(sent);
  await open('mosmon -i 0.1');
  terminal.type('m');
  await terminal.waitForScreen(/^MEMORY /);
  terminal.type('l');
  const frames = (text: string): string[] =>
    text.split('\x1b[?1049h')[1]?.split('\x1b[?1049l')[0]?.split('\x1b[?2026h').slice(1) ?? [];
  await terminal.waitForScreen(/^LOAD /);
  await eventually(
    () => Promise.resolve(frames(readFileOrEmpty(sent))),
    (observed) => observed.length >= 3,
  );
  terminal.type('q');
  await expectCleanExit(0);
  // Poll, because the recording can lag behind the screen.
  const all = await eventually(
    () => Promise.resolve(readFileOrEmpty(sent)),
    (text) => text.includes('\x1b[?1049l'),
  );
  expect(
    frames(all).every((frame) => frame.endsWith('\x1b[?2026l') || frame.endsWith('\x1b[0m\x1b[?7h\x1b[?25h')),
  ).toBe(true);
  expect(all.split('\x1b[?1049h')[1]?.match(/\x1b\[2J/g)).toHaveLength(1);
});

test('prints a single frame when stdout is not a terminal', async () => {
  expect(await runInNode('mosmon', '-t')).toMatch(/^LOAD [^\x1b]*\n +n1 +n2 +n3\nTotal: 3 nodes, [^\x1b]*$/);
});

test('hides a node that has lost power, and shows its state after the key d', async () => {
  await open();
  await lab.kill('n3');
  await terminal.waitForScreen(/\n +n1 +n2\n/);
  terminal.type('d');
  await terminal.waitForScreen(/^LOAD [^]* [A-Z]\n[^]*\n +n1 +n2 +n3\n/);
  terminal.type('q');
  await expectCleanExit(0);
});
