// Tests refusals caused by something that the target node lacks. The target must refuse before the process is
// frozen, and the same process must migrate once the obstacle is removed. The nodes share their disks here,
// the setup in which krg compares files between nodes. The tests make a file differ by mounting over it on
// one node.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { readBuildId } from '../../../agent/migration/preflight/elf';
import { startLab, type Lab } from '../../helpers/lab';
import { waitForFileLine, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';
import { killFixture, startFixture, targetRefusalOf, type Fixture } from '../../helpers/refusals';
import { refusalText, refusalStderr } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
let lab: Lab;
let fixture: Fixture | undefined;
let cleanups: [string, readonly string[]][] = [];

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: false, disks: 'shared' });
});

afterEach(async () => {
  if (fixture !== undefined) await killFixture(lab, fixture);
  for (const [node, argv] of cleanups.reverse()) await lab.exec(node, argv);
  fixture = undefined;
  cleanups = [];
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// Runs mount(8) on a node and registers the unmount as a cleanup. `audience` selects the mount namespace:
// 'node' for the node's own programs and its agent, or 'guests' for processes that migrate to the node, which
// have a separate mount namespace.
async function mount(node: string, audience: 'node' | 'guests', ...args: readonly string[]): Promise<void> {
  const enter =
    audience === 'guests'
      ? ['nsenter', '--target', await lab.output(node, ['cat', '/run/krg/guest.pid']), '--mount', '--pid']
      : [];
  await lab.output(node, [...enter, 'mount', ...args]);
  cleanups.push([node, [...enter, 'umount', args.at(-1) ?? '']]);
}

async function runCleanups(): Promise<void> {
  for (const [node, argv] of cleanups.reverse()) await lab.output(node, argv);
  cleanups = [];
}

// Restarts the agent on n2, because an agent reads the CPU features only once.
async function restartAgent(): Promise<void> {
  const pid = async (): Promise<string> =>
    (await lab.exec('n2', ['pgrep', '-o', '-f', '^krgd --config'])).stdout.trim();
  const before = await pid();
  await lab.output('n2', ['kill', '-KILL', before]);
  await eventually(pid, (now) => now !== '' && now !== before);
  await eventually(
    () => lab.exec('n1', ['krgps']),
    ({ code, stderr }) => code === 0 && stderr === '',
  ); // krgps queries all nodes, so a clean run shows that n1 can reach the new agent.
}

async function expectRefusalUntilFixed(argv: readonly string[]): Promise<string> {
  fixture = await startFixture(lab, argv);
  // The shell prints "ready" before it executes the program, so wait for the exec.
  await lab.output('n1', ['sh', '-c', `while grep -qx bash /proc/${fixture.pid}/comm; do :; done`]);
  const message = await targetRefusalOf(lab, fixture.pid);
  await runCleanups();
  await migrateTo(lab, fixture.pid, 'n2');
  return message;
}

function directory(name: string): string {
  const path = `${scratch.path}/${name}`;
  mkdirSync(path);
  return path;
}

// Replaces a node's CRIU with a script that runs `prologue` and then the real CRIU.
async function wrapCriu(node: string, prologue: string): Promise<void> {
  const command = /command = "(.*)"/.exec(await lab.output(node, ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  const [real, wrapper] = [directory(`real-criu-${node}`), `${scratch.path}/wrapper-${node}`];
  // Private, or the mount of the wrapper would propagate into this copy of the directory.
  await mount(node, 'node', '--make-private', '--bind', dirname(command), real);
  writeFileSync(wrapper, `#!/bin/sh\n${prologue}\nexec ${real}/${basename(command)} "$@"\n`, { mode: 0o755 });
  await mount(node, 'node', '--bind', wrapper, command);
}

const SLEEP_SCRIPT = 'echo ready $$; exec sleep 600';

test("refuses when the target's executable has the same size but another build ID", async () => {
  const home = directory('build');
  const program = readFileSync('/bin/sleep');
  const id = readBuildId(program.subarray(0, 65_536)) ?? '';
  const other = Buffer.from(program);
  const offset = other.indexOf(Buffer.from(id, 'hex'));
  other[offset] = (other[offset] ?? 0) ^ 0xff;
  writeFileSync(`${home}/prog`, program, { mode: 0o755 });
  writeFileSync(`${home}/other`, other, { mode: 0o755 });
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/prog`);
  expect(await expectRefusalUntilFixed(['bash', '-c', `echo ready $$; exec ${home}/prog 600`])).toMatch(
    refusalText('file-differs', `the file ${home}/prog `),
  );
});

test("refuses when the target's copy of the executable has other permissions", async () => {
  const home = directory('mode');
  for (const [name, mode] of [
    ['prog', 0o755],
    ['other', 0o700],
  ] as const) {
    writeFileSync(`${home}/${name}`, readFileSync('/bin/sleep'), { mode });
  }
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/prog`);
  expect(await expectRefusalUntilFixed(['bash', '-c', `echo ready $$; exec ${home}/prog 600`])).toMatch(
    refusalText('file-mode-differs', `${home}/prog `, 700, 755),
  );
});

test('refuses when an open file or the working directory is missing on the target', async () => {
  const home = directory('open');
  writeFileSync(`${home}/data`, 'text');
  await mount('n2', 'guests', '-t', 'tmpfs', 'none', home);
  expect(await expectRefusalUntilFixed(['bash', '-c', `exec 5<${home}/data; ${SLEEP_SCRIPT}`])).toMatch(
    refusalText('file-missing', `open file ${home}/data `),
  );
  await killFixture(lab, fixture as Fixture);
  mkdirSync(`${home}/work`);
  await mount('n2', 'guests', '-t', 'tmpfs', 'none', home);
  expect(await expectRefusalUntilFixed(['bash', '-c', `cd ${home}/work; ${SLEEP_SCRIPT}`])).toMatch(
    refusalText('file-missing', `working directory ${home}/work `),
  );
});

test('refuses when the target has only a copy of a writable file, but accepts a copy of a read-only file', async () => {
  const home = directory('copy');
  for (const name of ['data', 'other']) writeFileSync(`${home}/${name}`, 'text');
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/data`);
  expect(await expectRefusalUntilFixed(['bash', '-c', `exec 5<>${home}/data; ${SLEEP_SCRIPT}`])).toMatch(
    refusalText('file-differs', `open file ${home}/data `),
  );
  await killFixture(lab, fixture as Fixture);
  await mount('n2', 'guests', '--bind', `${home}/other`, `${home}/data`);
  fixture = await startFixture(lab, ['bash', '-c', `exec 5<${home}/data; ${SLEEP_SCRIPT}`]);
  await migrateTo(lab, fixture.pid, 'n2');
});

async function overrideFile(file: string, path: string, change: (text: string) => string): Promise<void> {
  const copy = `${scratch.path}/${file}`;
  writeFileSync(copy, change(readFileSync(path, 'latin1')));
  await mount('n2', 'node', '--bind', copy, path);
}

test("refuses when the target's CPU lacks an instruction set extension", async () => {
  await overrideFile('cpuinfo', '/proc/cpuinfo', (text) => text.replaceAll(/ (sse4_2|ibrs)\b/g, ''));
  await restartAgent();
  fixture = await startFixture(lab, ['bash', '-c', SLEEP_SCRIPT]);
  expect(await targetRefusalOf(lab, fixture.pid)).toMatch(
    refusalText('cpu-features-missing', 'lacks sse4_2, which'),
  );
  const script =
    'import os, signal, time\nsignal.signal(signal.SIGUSR1, lambda *_: __import__("sqlite3"))\nprint("ready", os.getpid(), flush=True)\nwhile True: time.sleep(0.1)';
  const older = lab.spawn('n2', ['python3', '-c', script]);
  const pid = (await older.waitForOutput(/^ready (\d+)$/m))[1] ?? '';
  for (const node of ['n1', 'n2', 'n1']) await lab.output('n2', ['migrate', pid, node]);
  // Makes the program load new code on n1, whose CPU has sse4_2. The new code may use that extension, so the
  // program can no longer return to n2.
  await lab.output('n2', ['kill', '-USR1', pid]);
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
  // n1 is faster, but a program launched there could not return to its home node n2.
  expect(await lab.output('n2', ['krgrun', '--best', 'hostname'])).toBe('n2');
  await lab.output('n2', ['krgadm', 'node', 'setspeed', 'default', 'n2']);
  const launched = lab.spawn('n2', ['krgrun', '--node', 'n1', 'bash', '-c', SLEEP_SCRIPT]);
  const remotePid = (await launched.waitForOutput(/^ready (\d+)$/m))[1] ?? '';
  expect(await lab.output('n2', ['krgadm', 'why', remotePid])).toContain(
    "The process cannot return home: it has executed a program or loaded code on this node, and n2's CPU lacks sse4_2.",
  );
  await lab.output('n2', ['kill', remotePid]);
  await launched.result();
  await runCleanups();
  await restartAgent();
  await migrateTo(lab, fixture.pid, 'n2');
});

test('refuses when the target has too little memory', async () => {
  await overrideFile('meminfo', '/proc/meminfo', (text) =>
    text.replace(/^MemAvailable:.*$/m, 'MemAvailable:       1024 kB'),
  );
  expect(
    await expectRefusalUntilFixed([
      'python3',
      '-c',
      "b = b'x' * (64 << 20); import os, time; print('ready', os.getpid(), flush=True); time.sleep(600)",
    ]),
  ).toMatch(refusalText('target-out-of-memory', / \d{2} MiB/, '1 MiB'));
});

test("refuses when the target's CRIU does not start, is untested, or is older than the source's", async () => {
  const command = /command = "(.*)"/.exec(await lab.output('n2', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  await mount('n2', 'node', '--bind', '/bin/false', command);
  expect(await expectRefusalUntilFixed(['bash', '-c', SLEEP_SCRIPT])).toMatch(
    refusalText('criu-unavailable', command),
  );
  await killFixture(lab, fixture as Fixture);
  writeFileSync(`${scratch.path}/criu`, '#!/bin/sh\necho Version: 3.17.1\n', { mode: 0o755 });
  await mount('n2', 'node', '--bind', `${scratch.path}/criu`, command);
  expect(await expectRefusalUntilFixed(['bash', '-c', SLEEP_SCRIPT])).toMatch(
    refusalText('criu-untested', '3.17.1', command),
  );
  await killFixture(lab, fixture as Fixture);
  await wrapCriu('n1', '[ "$1" != --version ] || exec echo Version: 4.2.99');
  expect(await expectRefusalUntilFixed(['bash', '-c', SLEEP_SCRIPT])).toMatch(
    refusalText('criu-too-old', /\d[\d.]+/, '4.2.99'),
  );
});

test('a node whose CRIU fails the self-test says why, and neither accepts nor sends migrations', async () => {
  const reason = /failed the self-test: krg-ctty.so does not intercept/;
  const admissionOfN2 = async (): Promise<string | undefined> =>
    (JSON.parse(await lab.output('n1', ['krgadm', 'nodes', '--json'])) as { admission: string }[])[1]
      ?.admission;
  await wrapCriu('n2', 'unset LD_PRELOAD'); // behaves like a statically linked CRIU
  fixture = await startFixture(lab, ['bash', '-c', SLEEP_SCRIPT]);
  expect(await targetRefusalOf(lab, fixture.pid)).toMatch(
    refusalText('criu-self-test-failed', 'krg-ctty.so'),
  );
  const sent = await lab.exec('n2', ['sh', '-c', 'sleep 600 & migrate $! n1; kill $!']);
  expect(sent.stderr).toMatch(refusalText('criu-self-test-failed', 'n2 cannot dump'));
  expect((await lab.exec('n2', ['krgadm', 'nodes'])).stderr).toMatch(reason);
  expect((await lab.exec('n2', ['krgadm', 'doctor'])).stdout).toMatch(/krg-ctty.so does not intercept/);
  expect(await lab.output('n1', ['krgadm', 'log'])).toMatch(reason);
  await eventually(admissionOfN2, (admission) => admission === 'no-criu');
  await runCleanups();
  await migrateTo(lab, fixture.pid, 'n2');
  await eventually(admissionOfN2, (admission) => admission === 'open');
  expect((await lab.exec('n2', ['krgadm', 'doctor'])).stdout).toMatch(/\(tested: .*\); self-test passed/);
});

test("refuses when the source's CRIU does not start", async () => {
  const command = /command = "(.*)"/.exec(await lab.output('n1', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  await mount('n1', 'node', '--bind', '/bin/false', command);
  fixture = await startFixture(lab, ['bash', '-c', SLEEP_SCRIPT]);
  const refused = await lab.exec('n1', ['migrate', String(fixture.pid), 'n2']);
  expect(refused).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      refusalStderr('migrate', 'criu-unavailable', 'n1', fixture.pid, command),
    ) as string,
  });
});

test('migrates a process whose standard input was unlinked but has another hard link, as in at(1) jobs', async () => {
  const program = 'read line; echo $line; echo $$ >pid; while [ ! -e go ]; do sleep 0.1; done; cat';
  const script = `cd ${scratch.path}; seq 3 >in; ln in other; exec <in; rm in; exec sh -c '${program}'`;
  const run = lab.spawn('n1', ['bash', '-c', script]);
  const pid = Number(await waitForFileLine(`${scratch.path}/pid`));
  for (const node of ['n2', 'n1', 'n2']) await migrateTo(lab, pid, node);
  writeFileSync(`${scratch.path}/go`, '');
  expect(await run.result()).toMatchObject({ code: 0, stdout: '1\n2\n3\n' });
});
