// Security test for root's restart of a user's checkpoint. The user's program must get neither the terminal,
// the session, the environment nor the descriptors of root's shell, and must still be usable from that shell.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { eventually, untilExecuted } from '../helpers/migration';
import type { CommandResult, TestProcess } from '../helpers/running';
import { scratchDirectory } from '../helpers/scratch';
import { sharedLab } from '../helpers/shared-lab';

const [CTRL_C, CTRL_Z] = ['\x03', '\x1a'];
const AT_PROMPT = /ready $/;
// On "end", the program leaves a child behind that keeps the terminal, and exits.
const PROGRAM = `echo me $$; while read line; do
  [ "$line" = end ] && { trap '' HUP; exec 3<&0; sleep 1000 <&3 & echo "child $!."; exit 5; }
  echo "got $line"; done`;
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await sharedLab();
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
  writeFileSync(join(scratch.path, 'program'), PROGRAM);
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const onNode = async (line: string): Promise<string> => (await lab.output('n1', ['bash', '-c', line])).trim();

function startTerminal(prefix = ''): TestProcess {
  return lab.spawn('n1', ['script', '-qc', `cd /; PS1='ready ' exec ${prefix} bash --norc -i`, '/dev/null']);
}

function type(shell: TestProcess, keys: string, answer: RegExp): Promise<RegExpExecArray> {
  shell.stdout = '';
  shell.stdin.write(keys);
  return shell.waitForOutput(answer);
}

async function checkpointOnTerminal(start: string): Promise<string> {
  const shell = startTerminal(setprivFor(ATTACKER).join(' '));
  const [, pid = ''] = await type(shell, `${start} ${join(scratch.path, 'program')}\n`, /^me (\d+)/m);
  await lab.output('n1', ['checkpoint', '--kill', pid]);
  shell.stdin.end('exit\n');
  await shell.result();
  return pid;
}

// Returns the session, the controlling terminal and the open files of a process.
async function resourcesOf(pid: string): Promise<string[]> {
  const list = `ps -o sid=,tty= -p ${pid}; readlink /proc/${pid}/fd/* | grep -v program`;
  return (await onNode(list)).split(/\s+/);
}

test.each([
  ['in the foreground', 'sh', 'restart PID'],
  ['in a pipeline', 'sh', 'restart PID | cat'],
  ['in the background', 'sh', 'restart PID & until [ -e /proc/PID ]; do sleep 0.1; done; fg'],
  ['as a session leader', 'exec sh', 'restart PID'],
])(
  "a user's program that root restarts %s gets a terminal and a session of its own",
  async (_, start, command) => {
    const pid = await checkpointOnTerminal(start);
    const shell = startTerminal();
    const [, shellPid = ''] = await type(shell, 'set -o pipefail; echo "shell $$."\n', /shell (\d+)\./);
    const roots = await resourcesOf(shellPid);
    const restart = command.replaceAll('PID', pid);
    await type(shell, `${restart}\none\n`, /got one/);
    expect((await resourcesOf(pid)).filter((resource) => roots.includes(resource))).toEqual([]);
    if (start === 'sh') {
      await type(shell, CTRL_Z, /Stopped[^]*ready $/);
      await type(shell, 'fg\ntwo\n', /got two/);
    }
    const [, child = ''] = await type(shell, 'end\n', /child (\d+)\.[^]*ready $/);
    await type(shell, 'echo "status $?."\n', /status 5\./);
    await onNode(untilExecuted('sleep', child)); // the child redirects its input first
    expect(await onNode(`readlink /proc/${child}/fd/0; kill -9 ${child}`)).toMatch(/\(deleted\)$/);
    if (command === 'restart PID' && start === 'sh') {
      // Until the child has been reaped, its process group keeps the program's PID in use.
      await onNode(`while [ -e /proc/${child} ]; do sleep 0.05; done`);
      await type(shell, `${restart}\nthree\n`, /got three/);
      await type(shell, CTRL_C, AT_PROMPT);
      await type(shell, 'echo "status $?."\n', /status 130\./);
    }
    shell.stdin.end('exit\n');
    await shell.result();
  },
  120_000,
);

test("neither the user's CRIU nor the program gets root's environment or files", async () => {
  const user = setprivFor(ATTACKER);
  const run = lab.spawn('n1', [...user, 'sh', join(scratch.path, 'program')], { cwd: '/' });
  const [, pid = ''] = await run.waitForOutput(/^me (\d+)/m);
  await lab.output('n1', ['checkpoint', '--kill', pid]);
  await run.result();
  const criu = /command = "(.*)"/.exec(await onNode('cat /run/krg/krg.toml'))?.[1] ?? '';
  const failpoint = '/run/krg/failpoints/criu-restore';
  await onNode(`install -m 666 /dev/null /tmp/environment
    printf '#!/bin/sh\\nenv >/tmp/environment\\nexec ${criu} "$@"\\n' >/tmp/spy; chmod 755 /tmp/spy
    echo KRG_CRIU_COMMAND=/tmp/spy >${failpoint}; echo secret >/tmp/root-log`);
  const restart = lab.spawn('n1', ['sh', '-c', `TOKEN=secret exec restart ${pid} >>/tmp/root-log 2>&1`]);
  restart.stdin.write('one\n');
  await eventually(
    () => onNode('cat /tmp/root-log'),
    (text) => text === 'secret\ngot one',
  );
  const [environment, resources] = [
    await onNode(`rm ${failpoint}; cat /tmp/environment`),
    await resourcesOf(pid),
  ];
  restart.stdin.end();
  expect((await restart.result()).code).toBe(0);
  expect(environment).toContain('KRG_CRIU=');
  expect([environment.includes('TOKEN'), resources.includes('/tmp/root-log')]).toEqual([false, false]);
}, 60_000);

// A service with UID 0 can make the library fail to load, with prlimit(2). The library enforces the rules on links.
test("root's CRIU restores nothing without krg's preloaded library", async () => {
  const run = lab.spawn('n1', ['sh', join(scratch.path, 'program')], { cwd: '/' });
  const [, pid = ''] = await run.waitForOutput(/^me (\d+)/m);
  await lab.output('n1', ['checkpoint', '--kill', pid]);
  await run.result();
  const criu = /command = "(.*)"/.exec(await onNode('cat /run/krg/krg.toml'))?.[1] ?? '';
  const failpoint = '/run/krg/failpoints/criu-restore';
  const restart = (): Promise<CommandResult> => lab.exec('n1', ['restart', pid], { stdin: 'one\n' });
  await onNode(`printf '#!/bin/sh\\nunset LD_PRELOAD\\nexec ${criu} "$@"\\n' >/tmp/bare; chmod 755 /tmp/bare
    echo KRG_CRIU_COMMAND=/tmp/bare >${failpoint}`);
  const withoutLibrary = await restart();
  await onNode(`rm /tmp/bare ${failpoint}`);
  expect(withoutLibrary).toMatchObject({ code: 1, stdout: '' });
  expect(await restart()).toMatchObject({ code: 0, stdout: 'got one\n' });
});
