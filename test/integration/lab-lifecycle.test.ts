// Tests the lifecycle of a lab (virtual nodes on one machine, started by krglab): running two labs
// concurrently, error messages, and complete cleanup however a lab ends.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs, { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { destroyCgroup, makeCgroup } from '../../lab/cgroups';
import { cgroup2Mount } from '../../lab/machine';
import { eventually } from '../helpers/eventually';
import { freshLabName, spawnKrglab, startLab, withLab } from '../helpers/lab';
import { canConnect, serve } from '../helpers/lab-network';
import { hostLinks, leftoversOf } from '../helpers/lab-leftovers';
import { TestProcess, type CommandResult } from '../helpers/running';
import { refusalStderr, refusalText } from '../helpers/refusal-matchers';
import { scratchDirectory } from '../helpers/scratch';

const krglab = async (...args: string[]): Promise<CommandResult> => spawnKrglab(args, { stdin: '' }).result();

test('isolates two labs that use the same addresses', async () => {
  const [first, second] = await Promise.all([startLab({ agent: false }), startLab({ agent: false })]);
  const server = await serve(first, 'n2');
  expect(await canConnect(first, 'n1', 'n2')).toBe(true);
  expect(await canConnect(second, 'n1', 'n2')).toBe(false);
  await second.stop();
  expect(await canConnect(first, 'n1', 'n2')).toBe(true);
  expect(leftoversOf(second.name)).toEqual([]);
  await first.stop();
  expect((await server.result()).code).toBe(137);
});

test('stop cleans up everything, including frozen processes and processes that ignore signals', async () => {
  const links = hostLinks();
  const lab = await startLab({ nodes: 3, agent: false });
  const unkillable = lab.spawn('n1', [
    'sh',
    '-c',
    "trap '' TERM INT HUP; setsid sleep 1000 & echo up; while :; do sleep 1; done",
  ]);
  await unkillable.waitForOutput(/up/);
  await lab.output('n2', [
    'sh',
    '-c',
    'cd "$(awk \'$3 == "cgroup2" { print $2 }\' /proc/mounts | tail -n 1)" && mkdir -p krg/unit && ' +
      '{ sleep 1000 & echo $! >krg/unit/cgroup.procs; echo 1 >krg/unit/cgroup.freeze; }',
  ]);
  expect(leftoversOf(lab.name).length).toBeGreaterThan(8);
  await lab.stop();
  expect(leftoversOf(lab.name)).toEqual([]);
  expect(hostLinks()).toEqual(links);
});

// The last column names a program that is replaced with one that hangs, so that a late signal still finds the
// start unfinished. Every node runs `mount` while it boots.
test.each([
  ['before its folder exists', '', 'node'],
  ['as soon as its folder exists', '.', 'mount'],
  ['when its network is up', 'hub/init.json', 'mount'],
  ['when its first node is up', 'n1/init.json', 'mount'],
])('leaves nothing behind when start is interrupted %s', async (_when, file, hangingProgram) => {
  const name = freshLabName();
  const programs = scratchDirectory();
  writeFileSync(join(programs.path, hangingProgram), '#!/bin/bash\nexec sleep 60\n', { mode: 0o755 });
  const start = spawnKrglab(['start', '--name', name, '--nodes', '4', '--no-agent'], {
    stdin: '',
    env: { ...process.env, PATH: `${programs.path}:${process.env['PATH'] ?? ''}` },
  });
  while (!start.hasEnded && file !== '' && !existsSync(join('/run', `krglab-${name}`, file)))
    await new Promise(setImmediate);
  start.kill('SIGINT');
  const result = await start.result().finally(programs.remove);
  expect(result.code ?? result.signal).toBe(file === '' ? 'SIGINT' : 130);
  expect(leftoversOf(name)).toEqual([]);
});

test('leaves nothing behind and prints no error when krgview --demo is interrupted', async () => {
  const krgview = new TestProcess(join(__dirname, '../../bin/krgview'), ['--demo', '--no-browser']);
  const name = `view${krgview.child.pid}`;
  while (!krgview.hasEnded && !existsSync(join('/run', `krglab-${name}`, 'hub/init.json')))
    await new Promise(setImmediate);
  krgview.kill('SIGINT');
  expect(await krgview.result()).toMatchObject({ code: 130, stderr: '' });
  expect(leftoversOf(name)).toEqual([]);
});

test('leaves nothing behind when krgview --demo is killed', async () => {
  const krgview = new TestProcess(join(__dirname, '../../bin/krgview'), ['--demo', '--no-browser']);
  const name = `view${krgview.child.pid}`;
  while (!krgview.hasEnded && !existsSync(join('/run', `krglab-${name}`, 'n1/init.json')))
    await new Promise(setImmediate);
  krgview.kill('SIGKILL');
  await eventually(
    () => Promise.resolve(leftoversOf(name)),
    (traces) => traces.length === 0,
  );
});

test("kills a process that joins a node's cgroup while the cgroup is being destroyed", async () => {
  const cgroup = join(cgroup2Mount(), freshLabName());
  makeCgroup(cgroup);
  const late = spawn('sleep', ['600']);
  const exited = once(late, 'exit');
  // The process joins immediately after the first write to cgroup.kill.
  const write = jest.spyOn(fs, 'writeFileSync').mockImplementationOnce((path, data) => {
    write.mockRestore();
    writeFileSync(path, data);
    writeFileSync(join(cgroup, 'cgroup.procs'), String(late.pid));
  });
  expect(await destroyCgroup(cgroup)).toBe(true);
  expect(await exited).toEqual([null, 'SIGKILL']);
  expect(existsSync(cgroup)).toBe(false);
});

test('stop cleans up a lab whose start was killed halfway', async () => {
  const name = freshLabName();
  const start = spawnKrglab(['start', '--name', name, '--nodes', '4', '--no-agent'], { stdin: '' });
  while (!existsSync(join('/run', `krglab-${name}`, 'n1/init.json'))) await new Promise(setImmediate);
  start.kill('SIGKILL');
  await start.result();
  expect((await krglab('--name', name, 'start', '--no-agent')).stderr).toMatch(
    refusalText('lab-already-running', name),
  );
  expect(await krglab('stop', '--name', name)).toMatchObject({ code: 0, stderr: '' });
  expect(leftoversOf(name)).toEqual([]);
});

test('removes the lab and prints the end of the log when a node fails to start', async () => {
  const name = freshLabName();
  // Put a failing `mount` first in PATH, so that no node can mount its cgroup file system.
  const folder = mkdtempSync(join(tmpdir(), 'krg-lab-'));
  try {
    writeFileSync(join(folder, 'mount'), '#!/bin/sh\necho no mounting today >&2\nexit 1\n', { mode: 0o755 });
    const result = await spawnKrglab(['--name', name, 'start', '--no-agent'], {
      stdin: '',
      env: { ...process.env, PATH: `${folder}:${process.env['PATH'] ?? ''}` },
    }).result();
    expect(result).toMatchObject({ code: 1, stdout: '' });
    expect(result.stderr).toMatch(
      /^krglab: n\d failed to start.*\n {2}no mounting today \[lab-node-start-failed\]\n$/,
    );
    expect(leftoversOf(name)).toEqual([]);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test('copies the logs to the directory named by KRGLAB_KEEP_LOGS', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'krg-lab-'));
  const name = freshLabName();
  const env = { ...process.env, KRGLAB_KEEP_LOGS: folder };
  await spawnKrglab(['--name', name, 'start', '--nodes', '1', '--no-agent'], { stdin: '', env }).result();
  await spawnKrglab(['--name', name, 'stop'], { stdin: '', env }).result();
  expect(readdirSync(folder)).toContain(`${name}-n1.log`);
  rmSync(folder, { recursive: true });
});

describe('one-line error messages', () => {
  test.each([
    [2, [], 'missing subcommand; use start, exec, status, stop, kill, boot, partition or heal'],
    [2, ['dance'], "unknown command 'dance'; see krglab --help"],
    [2, ['start', '--nodes', '0'], refusalText('lab-invalid-node-count', 0, 255)],
    [2, ['start', '--nodes', 'many'], refusalText('lab-invalid-option', 'many', '--nodes', 'a number')],
    [2, ['start', '--cpus', '0,99999'], refusalText('lab-cpu-unavailable', 99_999, /CPUs [\d, ]+/)],
    [2, ['start', '--cpus', '3-1'], refusalText('lab-invalid-cpu-list', '"3-1"')],
    [
      2,
      ['start', '--balance', 'sometimes'],
      refusalText('lab-invalid-option', 'sometimes', '--balance', 'on or off'),
    ],
    [2, ['start', '--disks', 'mine'], refusalText('lab-invalid-option', 'mine', '--disks', 'own or shared')],
    [2, ['start', '--root', 'n4=/'], refusalText('lab-invalid-option', 'n4=/', '--root', 'n3=/srv/debian')],
    [2, ['start', '--root', 'n1=/none'], refusalText('lab-directory-missing', '/none', '--root')],
    [2, ['--name', '../x', 'stop'], refusalText('lab-invalid-name', '"../x"')],
    [2, ['exec', 'n1'], refusalText('lab-command-missing')],
    [2, ['kill'], "missing required argument 'node'; see krglab --help"],
    [1, ['stop', '--name', 'krgtnone'], refusalText('lab-not-running', 'krgtnone')],
    [
      1,
      ['--name', 'krgtnone', 'status'],
      refusalText('lab-not-running', 'krgtnone', 'krglab --name krgtnone start'),
    ],
  ] as const)('exits with status %i for the arguments %j', async (code, args, message) => {
    const result = await krglab(...args);
    expect(result).toMatchObject({ code, stdout: '' });
    expect(result.stderr).toMatch(typeof message === 'string' ? `krglab: ${message}\n` : /./);
    if (message instanceof RegExp) expect(result.stderr.replace(/^krglab: |\n$/g, '')).toMatch(message);
  });

  test('rejects a duplicate lab name, an unknown node, and a partition that does not name two nodes', async () => {
    await withLab({ agent: false, nodes: 2 }, async (lab) => {
      expect(await krglab('--name', lab.name, 'start')).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(refusalStderr('krglab', 'lab-already-running')) as string,
      });
      expect(await krglab('exec', '--name', lab.name, 'n9', '--', 'true')).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(
          refusalStderr('krglab', 'unknown-node-name', '"n9"', '1 (n1), 2 (n2)'),
        ) as string,
      });
      expect(await krglab('partition', 'n1', '1', '--name', lab.name)).toMatchObject({
        code: 2,
        stderr: expect.stringMatching(refusalStderr('krglab', 'lab-same-node', 'n1')) as string,
      });
      expect(await krglab('heal', 'n1', '--name', lab.name)).toMatchObject({ code: 2 });
    });
  });
});
