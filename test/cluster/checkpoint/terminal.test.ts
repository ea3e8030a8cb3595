// Tests restarting a checkpointed program from an interactive shell. The user's new terminal must replace the
// program's original terminal: the program can open /dev/tty, and Ctrl-Z, `fg` and Ctrl-C work.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { scratchDirectory } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';

const USER = 51_000;
const ECHO_SCRIPT =
  'echo me $$; while read line; do [ "$line" = end ] && exit 5; echo "got $line" >/dev/tty; done';
const [STOP, INTERRUPT] = ['\x1a', '\x03'];
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await sharedLab();
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
  writeFileSync(join(scratch.path, 'answers'), ECHO_SCRIPT);
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/** Starts an interactive shell as USER on a new terminal on n1. Writes to `stdin` arrive as keystrokes. */
function terminal(owner = USER): TestProcess {
  const user = ['--reuid', '--regid'].map((option) => `${option} ${USER}`).join(' ');
  const shell = `chown ${owner} $(tty); cd /; PS1='ready ' exec setpriv ${user} --clear-groups bash --norc -i`;
  return lab.spawn('n1', ['script', '-qc', shell, '/dev/null']);
}

async function typeAndExpect(shell: TestProcess, keys: string, answer: RegExp): Promise<RegExpExecArray> {
  shell.stdout = '';
  shell.stdin.write(keys);
  return shell.waitForOutput(answer);
}

/**
 * Runs the echo script on a terminal with the command prefix `start`, then checkpoints and kills the script.
 *
 * @returns the script's PID
 */
async function startAndCheckpoint(start: string): Promise<string> {
  const shell = terminal();
  const [, pid = ''] = await typeAndExpect(
    shell,
    `${start} ${join(scratch.path, 'answers')}\n`,
    /^me (\d+)/m,
  );
  await lab.output('n1', ['checkpoint', '--kill', pid]);
  shell.stdin.end('exit\n');
  await shell.result();
  return pid;
}

const AT_PROMPT = /ready $/;

test.each([
  ['a shell job', 'sh'],
  ['a session leader', 'exec sh'],
])(
  'attaches %s to the terminal from which its user restarts it',
  async (_, start) => {
    const pid = await startAndCheckpoint(start);
    const shell = terminal();
    await typeAndExpect(shell, `restart ${pid}\none\n`, /^got one/m);
    if (start === 'sh') {
      await typeAndExpect(shell, STOP, /Stopped[^]*ready $/);
      await typeAndExpect(shell, 'fg\ntwo\n', /^got two/m);
    }
    await typeAndExpect(shell, INTERRUPT, AT_PROMPT);
    await typeAndExpect(shell, 'echo "ended: $?"\n', /^ended: 130[^]*ready $/m);
    await typeAndExpect(shell, `restart ${pid}\nend\n`, AT_PROMPT);
    await typeAndExpect(shell, 'echo "ended: $?"\n', /^ended: 5/m);
    shell.stdin.end('exit\n');
    await shell.result();
  },
  120_000,
);

// After su(1), the terminal still belongs to the previous user, so the restart cannot reopen the terminal.
test("restores the settings of another user's terminal when the restarted program exits", async () => {
  const pid = await startAndCheckpoint('sh');
  const shell = terminal(0);
  await typeAndExpect(
    shell,
    `restart ${pid}; echo "output: $(stty -a | grep -o -e '-*opost')"\none\n`,
    /^got one/m,
  );
  const [, mode] = await typeAndExpect(shell, 'end\n', /output: (-?opost)/);
  expect(mode).toBe('opost');
  shell.stdin.end('exit\n');
  await shell.result();
});
