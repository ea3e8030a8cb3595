// Tests a home directory on a simulated file server with root squashing, as is common in clusters. n1 and n2
// mount the directory, and n3 does not.
import { chownSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, migrateTo, scratchDirectory, locateProcess } from '../../helpers/migration';
import { TestProcess } from '../../helpers/running';

const BOB = '51001';
const HOME = '/srv/bob';
const scratch = scratchDirectory();
const servers: TestProcess[] = [];
const bob = ['setpriv', '--reuid', BOB, '--regid', BOB, '--clear-groups', 'bash', '-c'];
let lab: Lab;

beforeAll(async () => {
  const directory = join(scratch.path, 'bob');
  mkdirSync(directory, { mode: 0o700 });
  chownSync(directory, Number(BOB), Number(BOB));
  const program = compileFixture('closed-home', scratch.path);
  lab = await startLab({ nodes: 3, disks: 'own' });
  for (const node of ['n1', 'n2']) {
    await lab.output(node, ['mkdir', HOME]);
    const server = new TestProcess(program, [`${lab.initPid(node)}`, HOME, directory, BOB]);
    servers.push(server);
    await server.waitForOutput(/ready/);
  }
});
afterAll(async () => {
  servers.forEach((server) => server.kill('SIGKILL'));
  await lab.stop();
  scratch.remove();
});

const launchCommand = (node: string): string =>
  `krgrun --node ${node} sh -c 'pwd >>seen; grep -c nas:/homes /proc/self/mountinfo'`;

test("gives the owner the directory on every node, through the node's own mount where one exists", async () => {
  const script = `cd ${HOME}; ${launchCommand('n2')}; ${launchCommand('n3')}; cat seen`;
  expect(await lab.exec('n1', [...bob, script], { cwd: '/' })).toMatchObject({
    stdout: `1\n0\n${HOME}\n${HOME}\n`,
    stderr: '',
  });
});

test('denies other users the directory, but gives their programs all other files', async () => {
  expect(
    await lab.exec('n1', ['krgrun', '--node', 'n2', 'ls', '-d', '/usr', HOME], { cwd: '/' }),
  ).toMatchObject({
    stdout: '/usr\n',
    stderr: expect.stringContaining('Permission denied') as string,
  });
});

test("lets the owner's program write to the directory across migrations", async () => {
  const script = `cd ${HOME}; krgrun sh -c 'until [ -e go ]; do sleep 0.1; done; pwd' >out &
    until grep -qx sh /proc/$!/comm; do sleep 0.02; done; echo $!; wait $!`;
  const run = lab.spawn('n1', [...bob, script], { cwd: '/' });
  const pid = Number(await run.waitForOutput(/\d+/));
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, pid, node);
    expect(await locateProcess(lab, pid)).toBe(node);
  }
  expect(
    await lab.exec('n1', [...bob, `cd ${HOME}; touch go; while [ ! -s out ]; do sleep 0.1; done; cat out`], {
      cwd: '/',
    }),
  ).toMatchObject({ stdout: `${HOME}\n` });
  expect(await run.result()).toMatchObject({ code: 0, stderr: '' });
});
