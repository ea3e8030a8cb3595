// What a user starts again at a terminal has that, as it had its own: it can open it, is stopped and goes on.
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

/** A shell of the user's at a terminal, where `stdin` is typed. */
function terminal(): TestProcess {
  const user = ['--reuid', '--regid'].map((option) => `${option} ${USER}`).join(' ');
  const shell = `chown ${USER} $(tty); cd /; PS1='ready ' exec setpriv ${user} --clear-groups bash --norc -i`;
  return lab.spawn('n1', ['script', '-qc', shell, '/dev/null']);
}

async function typeAndExpect(shell: TestProcess, keys: string, answer: RegExp): Promise<RegExpExecArray> {
  shell.stdout = '';
  shell.stdin.write(keys);
  return shell.waitForOutput(answer);
}

/** Starts it at a terminal, saves and ends it. */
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
  ['a job of a shell', 'sh'],
  ['the leader of its session', 'exec sh'],
])(
  '%s has the terminal where its user restarts it',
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
