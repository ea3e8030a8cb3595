// Tests that a join token stays out of every command's arguments, and that a node that joins the cluster takes
// no settings from a worker. n2 is a worker, and has the lowest ID of the nodes that are online when
// n4 joins. Also tests the warning of `krgadm install`. The tests run in order.
import { eventually } from '../helpers/eventually';
import { startLab, type Lab } from '../helpers/lab';
import { createJoinCommand, runJoin } from '../helpers/join-command';
import { refusalText } from '../helpers/refusal-matchers';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 4, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  await lab.output('n1', ['krgadm', 'scheduler', 'automatic', 'sessions']);
}, 120_000);
afterAll(() => lab.stop());

async function join(node: string, authorityNode: string, ...options: string[]): Promise<void> {
  await runJoin(lab, node, await createJoinCommand(lab, authorityNode, ...options));
}

test('refuses a token among the arguments of krgadm or of an ancestor', async () => {
  const { argv, token } = await createJoinCommand(lab, 'n1');
  for (const command of [
    [...argv.slice(0, -1), token],
    [...argv.slice(0, -2), `--token=${token}`],
    [...argv, '<<<', token],
    ['bash', '-c', `sh -c '${argv.join(' ')}; exit' <<< ${token}; exit`],
  ])
    expect(await lab.exec('n2', command)).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(refusalText('token-in-arguments', token.split('.')[1] ?? '')) as string,
    });
});

test('prints a join command that gives the token to no program as an argument', async () => {
  const line = await lab.output('n1', ['krgadm', 'token', 'create', '--worker']);
  // Like sudo and ssh, the function takes the command as its arguments.
  const script = `wrapper() { echo "arguments: $*"; "$@"; }\nwrapper ${line}\n`;
  const output = await lab.output('n2', ['bash'], { stdin: script });
  expect(output).toContain('arguments: krgadm join 10.77.0.1:7701 --token -\n');
  expect(output).toContain('Joined the cluster: n2');
}, 120_000);

test('copies the rules for automatic migration from a full node', async () => {
  await join('n3', 'n1');
  await eventually(
    () => lab.exec('n1', ['krgadm', 'ca', 'move', 'n3']),
    ({ code }) => code === 0,
    30_000,
  );
  await lab.output('n2', ['krgadm', 'scheduler', 'automatic', 'everything', '--node', 'n2']);
  await lab.output('n1', ['sh', '-c', 'kill -9 $(pgrep -ox krgd)']);
  await join('n4', 'n3');
  const settings = await lab.output('n4', ['krgadm', 'scheduler', 'show', '--node', 'n4']);
  expect(/^automatic +(\S+)/m.exec(settings)?.[1]).toBe('sessions');
}, 240_000);

test('warns if the installed service would run a Node.js that a user can replace', async () => {
  const script = `directory=$(mktemp -d) && chown 1000 $directory && touch $directory/node &&
    mount --bind "$0" $directory/node && echo $directory && $directory/node "$1" krgadm install --no-criu`;
  const main = `${__dirname}/../../dist/cli/standalone/main.js`;
  const { code, stdout, stderr } = await lab.exec('n4', [
    'unshare',
    '-m',
    'sh',
    '-c',
    script,
    process.execPath,
    main,
  ]);
  expect(stderr).toContain(`a user other than root can change ${stdout.split('\n')[0]}, from which`);
  expect(code).toBe(0);
});
