// What the target lacks: it says so before anything is frozen, and when the obstacle is gone the same process
// moves. Files are compared where nodes share their disks; one of a node's own is mounted there.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { buildId } from '../../../agent/preflight/elf';
import { startLab, type Lab } from '../../helpers/lab';
import { appeared, eventually, move, scratchDirectory } from '../../helpers/migration';
import { endVictim, startVictim, targetsRefusalOf, type Victim } from '../../helpers/refused';
import { refusalText, refusalStderr } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
let lab: Lab;
let victim: Victim | undefined;
let undo: [string, readonly string[]][] = [];

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: false, disks: 'shared' });
});

afterEach(async () => {
  if (victim !== undefined) await endVictim(lab, victim);
  for (const [node, argv] of undo.reverse()) await lab.exec(node, argv);
  victim = undefined;
  undo = [];
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// `for` says who sees it: the node's programs and its agent, or its guests, which have a mount namespace of
// their own.
async function mount(node: string, audience: 'node' | 'guests', ...args: readonly string[]): Promise<void> {
  const enter =
    audience === 'guests'
      ? ['nsenter', '--target', await lab.output(node, ['cat', '/run/krg/guest.pid']), '--mount', '--pid']
      : [];
  await lab.output(node, [...enter, 'mount', ...args]);
  undo.push([node, [...enter, 'umount', args.at(-1) ?? '']]);
}

async function undoAll(): Promise<void> {
  for (const [node, argv] of undo.reverse()) await lab.output(node, argv);
  undo = [];
}

// An agent reads once what the CPU can do.
async function startAgentAgain(): Promise<void> {
  const pid = async (): Promise<string> =>
    (await lab.exec('n2', ['pgrep', '-o', '-f', '^[^ ]*/node .*dist/agent/main.js --config'])).stdout.trim();
  const before = await pid();
  await lab.output('n2', ['kill', '-KILL', before]);
  await eventually(pid, (now) => now !== '' && now !== before);
  await eventually(
    () => lab.exec('n1', ['krgps']),
    ({ code, stderr }) => code === 0 && stderr === '',
  ); // which asks all nodes
}

async function refusedUntilUndone(argv: readonly string[]): Promise<string> {
  victim = await startVictim(lab, argv);
  // the shell that says that it is ready has yet to become the program
  await lab.output('n1', ['sh', '-c', `while grep -qx bash /proc/${victim.pid}/comm; do :; done`]);
  const sentence = await targetsRefusalOf(lab, victim.pid);
  await undoAll();
  await move(lab, victim.pid, 'n2');
  return sentence;
}

function directory(name: string): string {
  const path = `${scratch.path}/${name}`;
  mkdirSync(path);
  return path;
}

const HOLD = 'echo ready $$; exec sleep 600';

test('an executable of another build, of the same size', async () => {
  const home = directory('build');
  const program = readFileSync('/bin/sleep');
  const id = buildId(program.subarray(0, 65_536)) ?? '';
  const other = Buffer.from(program);
  const at = other.indexOf(Buffer.from(id, 'hex'));
  other[at] = (other[at] ?? 0) ^ 0xff;
  writeFileSync(`${home}/prog`, program, { mode: 0o755 });
  writeFileSync(`${home}/other`, other, { mode: 0o755 });
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/prog`);
  expect(await refusedUntilUndone(['bash', '-c', `echo ready $$; exec ${home}/prog 600`])).toMatch(
    refusalText('file-differs', `the file ${home}/prog `),
  );
});

test('a copy of an executable with other permissions', async () => {
  const home = directory('mode');
  for (const [name, mode] of [
    ['prog', 0o755],
    ['other', 0o700],
  ] as const) {
    writeFileSync(`${home}/${name}`, readFileSync('/bin/sleep'), { mode });
  }
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/prog`);
  expect(await refusedUntilUndone(['bash', '-c', `echo ready $$; exec ${home}/prog 600`])).toMatch(
    refusalText('file-mode-differs', `${home}/prog `, 700, 755),
  );
});

test('an open file and a working directory that are not there', async () => {
  const home = directory('open');
  writeFileSync(`${home}/data`, 'text');
  await mount('n2', 'guests', '-t', 'tmpfs', 'none', home);
  expect(await refusedUntilUndone(['bash', '-c', `exec 5<${home}/data; ${HOLD}`])).toMatch(
    refusalText('file-missing', `open file ${home}/data `),
  );
  await endVictim(lab, victim as Victim);
  mkdirSync(`${home}/work`);
  await mount('n2', 'guests', '-t', 'tmpfs', 'none', home);
  expect(await refusedUntilUndone(['bash', '-c', `cd ${home}/work; ${HOLD}`])).toMatch(
    refusalText('file-missing', `working directory ${home}/work `),
  );
});

test('a file to be written of which the target has only a copy; one to be read may be a copy', async () => {
  const home = directory('copy');
  for (const name of ['data', 'other']) writeFileSync(`${home}/${name}`, 'text');
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/data`);
  expect(await refusedUntilUndone(['bash', '-c', `exec 5<>${home}/data; ${HOLD}`])).toMatch(
    refusalText('file-differs', `open file ${home}/data `),
  );
  await endVictim(lab, victim as Victim);
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/data`);
  victim = await startVictim(lab, ['bash', '-c', `exec 5<${home}/data; ${HOLD}`]);
  await move(lab, victim.pid, 'n2');
});

async function replaced(file: string, path: string, change: (text: string) => string): Promise<void> {
  const copy = `${scratch.path}/${file}`;
  writeFileSync(copy, change(readFileSync(path, 'latin1')));
  await mount('n2', 'node', '--bind', copy, path);
}

test('a CPU without an instruction set', async () => {
  await replaced('cpuinfo', '/proc/cpuinfo', (text) => text.replaceAll(/ (sse4_2|ibrs)\b/g, ''));
  await startAgentAgain();
  victim = await startVictim(lab, ['bash', '-c', HOLD]);
  expect(await targetsRefusalOf(lab, victim.pid)).toMatch(
    refusalText('cpu-features-missing', 'lacks sse4_2, which'),
  );
  const script =
    'import os, signal, time\nsignal.signal(signal.SIGUSR1, lambda *_: __import__("sqlite3"))\nprint("ready", os.getpid(), flush=True)\nwhile True: time.sleep(0.1)';
  const older = lab.spawn('n2', ['python3', '-c', script]);
  const pid = (await older.printed(/^ready (\d+)$/m))[1] ?? '';
  for (const node of ['n1', 'n2', 'n1']) await lab.output('n2', ['migrate', pid, node]);
  await lab.output('n2', ['kill', '-USR1', pid]); // has it map new code there
  await eventually(
    () => lab.output('n1', ['bash', '-c', `cat /proc/[0-9]*/maps | grep -c '_sqlite3.*so$' || true`]),
    (count) => count !== '0',
  );
  expect((await lab.exec('n2', ['migrate', pid, 'n2'])).stderr).toMatch(
    refusalStderr('migrate', 'cpu-features-missing', 'n2', pid, 'lacks sse4_2, which'),
  );
  await lab.output('n2', ['kill', pid]);
  await older.result();
  await lab.output('n2', ['krgadm', 'node', 'setspeed', '0.01', 'n2']);
  expect(await lab.output('n2', ['krgrun', '--best', 'hostname'])).toBe('n2'); // it could not come home from n1
  await lab.output('n2', ['krgadm', 'node', 'setspeed', 'default', 'n2']);
  const born = lab.spawn('n2', ['krgrun', '--node', 'n1', 'bash', '-c', HOLD]);
  const away = (await born.printed(/^ready (\d+)$/m))[1] ?? '';
  expect(await lab.output('n2', ['krgadm', 'why', away])).toContain(
    "It cannot go home: it has begun a program or loaded code here, and n2's CPU lacks sse4_2.",
  );
  await lab.output('n2', ['kill', away]);
  await born.result();
  await undoAll();
  await startAgentAgain();
  await move(lab, victim.pid, 'n2');
});

test('not enough memory', async () => {
  await replaced('meminfo', '/proc/meminfo', (text) =>
    text.replace(/^MemAvailable:.*$/m, 'MemAvailable:       1024 kB'),
  );
  expect(
    await refusedUntilUndone([
      'python3',
      '-c',
      "b = b'x' * (64 << 20); import os, time; print('ready', os.getpid(), flush=True); time.sleep(600)",
    ]),
  ).toMatch(refusalText('target-out-of-memory', / \d{2} MiB/, '1 MiB'));
});

test('no CRIU there, one that does not start, an older one', async () => {
  const command = /command = "(.*)"/.exec(await lab.output('n2', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  await mount('n2', 'node', '--bind', '/bin/false', command);
  expect(await refusedUntilUndone(['bash', '-c', HOLD])).toMatch(refusalText('criu-unavailable', command));
  await endVictim(lab, victim as Victim);
  writeFileSync(`${scratch.path}/criu`, '#!/bin/sh\necho Version: 3.17.1\n', { mode: 0o755 });
  await mount('n2', 'node', '--bind', `${scratch.path}/criu`, command);
  expect(await refusedUntilUndone(['bash', '-c', HOLD])).toMatch(
    refusalText('criu-too-old', '3.17.1', /\d[\d.]+/),
  );
});

test('the source without CRIU says so too', async () => {
  const command = /command = "(.*)"/.exec(await lab.output('n1', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  await mount('n1', 'node', '--bind', '/bin/false', command);
  victim = await startVictim(lab, ['bash', '-c', HOLD]);
  const refused = await lab.exec('n1', ['migrate', String(victim.pid), 'n2']);
  expect(refused).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      refusalStderr('migrate', 'criu-unavailable', 'n1', victim.pid, command),
    ) as string,
  });
});

test('a standard input whose file has another name now is no obstacle, as jobs of at(1) have it', async () => {
  const program = 'read line; echo $line; echo $$ >pid; while [ ! -e go ]; do sleep 0.1; done; cat';
  const script = `cd ${scratch.path}; seq 3 >in; ln in other; exec <in; rm in; exec sh -c '${program}'`;
  const run = lab.spawn('n1', ['bash', '-c', script]);
  const pid = Number(await appeared(`${scratch.path}/pid`));
  for (const node of ['n2', 'n1', 'n2']) await move(lab, pid, node);
  writeFileSync(`${scratch.path}/go`, '');
  expect(await run.result()).toMatchObject({ code: 0, stdout: '1\n2\n3\n' });
});
