// Tests the prerequisite checks as root with one thing taken away, as in the containers that people try krg
// in.
import { join } from 'node:path';
import { cgroup2Mount } from '../../lab/machine';
import { freshLabName } from '../helpers/lab';
import { leftoversOf } from '../helpers/lab-leftovers';
import { refusalStderr } from '../helpers/refusal-matchers';
import { startRootlessCluster } from '../helpers/rootless-cluster';
import { TestProcess, type CommandResult } from '../helpers/running';

const ROOT = join(__dirname, '../..');
const WITHOUT_ADMIN = ['setpriv', '--bounding-set=-sys_admin', '--inh-caps=-all'];
const afterMounting = (script: string): string[] => [
  'unshare',
  '--mount',
  'sh',
  '-c',
  `${script} && exec "$@"`,
  'sh',
];
const run = ([program = '', ...args]: readonly string[]): Promise<CommandResult> =>
  new TestProcess(program, args, { cwd: ROOT, stdin: '' }).result();

test('reports nothing on a machine that runs labs', async () => {
  expect(await run(['scripts/prerequisites'])).toMatchObject({ code: 0, stdout: '', stderr: '' });
});

test.each([
  ['capabilities CAP_SYS_ADMIN', WITHOUT_ADMIN],
  ['root privileges outside this user namespace', ['unshare', '--map-root-user']],
  ['write access to cgroup v2', afterMounting(`mount -o remount,bind,ro ${cgroup2Mount()}`)],
  ['access to /dev/fuse', afterMounting('mount --bind /etc/passwd /dev/fuse')],
])('setup and krglab name the missing %s', async (missing, prefix) => {
  const setup = await run([...prefix, 'scripts/setup']);
  expect(setup).toMatchObject({ code: 0, stderr: '', stdout: expect.stringContaining(missing) as string });
  expect(setup.stdout).not.toMatch(/^(machine|packages|criu) /m);
  const name = freshLabName();
  expect(await run([...prefix, 'bin/krglab', 'start', '--name', name])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('krglab', 'lab-prerequisite-missing', missing)) as string,
  });
  expect(leftoversOf(name)).toEqual([]);
});

test('rootless agents that root has started run a task on another node', async () => {
  const cluster = await startRootlessCluster(2, undefined, 'caller');
  try {
    const task = join(__dirname, '../fixtures/tasks/sum.ts');
    expect(await cluster.nodes[0]?.run('krgrun', '--node', 'n2', '--task', task, '1000', '/')).toMatchObject({
      code: 0,
      stderr: '',
    });
  } finally {
    await cluster.stop();
  }
}, 120_000);
