// Finding clusters from a machine that is in none yet.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { refusalStderr } from '../../helpers/refusal-matchers';

let lab: Lab;
beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true });
}, 60_000);
afterAll(() => lab.stop());

/** The token that krgadm init prints on a node. */
const initCluster = async (node: string): Promise<string> =>
  / --token (krg1\.\S+)$/m.exec((await lab.exec(node, ['krgadm', 'init'])).stdout)?.[1] ?? '';
const linesIn = (output: string): string[] =>
  output.split('\n').filter((line) => line.startsWith('  krgadm join '));
const joinLines = async (): Promise<string[]> =>
  linesIn((await lab.exec('n3', ['krgadm', 'discover'])).stdout);
/** The same once there are some: krgadm discover waits two seconds, in which a busy node may not answer. */
const waitForJoinLines = (): Promise<string[]> => eventually(joinLines, (lines) => lines.length > 0);

test('a bare machine finds the clusters that take machines in, and joins one by the line that is printed', async () => {
  expect(await lab.exec('n3', ['krgadm', 'discover'])).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(
      refusalStderr('krgadm', 'no-cluster-discovered', 'local network. '),
    ) as string,
  });
  const [first, second] = await Promise.all([initCluster('n1'), initCluster('n2')]);
  const { code, stdout } = await eventually(
    () => lab.exec('n3', ['krgadm', 'discover']),
    (output) => linesIn(output.stdout).length === 2,
  );
  expect(code).toBe(0);
  for (const [node, token, address] of [
    ['n1', first, '10.77.0.1'],
    ['n2', second, '10.77.0.2'],
  ] as const)
    expect(stdout).toMatch(new RegExp(`^krg ${node} \\w{8} ${address}:7701 ${token.slice(-43)}$`, 'm'));
  // nobody may join there now, and nobody is told of it
  await lab.output('n1', ['krgadm', 'token', 'revoke', first]);
  const lines = await waitForJoinLines();
  expect(lines).toEqual(['  krgadm join 10.77.0.2:7701 --token TOKEN']);
  expect(await lab.exec('n3', ['sh', '-c', (lines[0] ?? '').replace('TOKEN', second)])).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('n3 is connected: 2 of 2 nodes are online.') as string,
  });
}, 90_000);

test('a cluster that is not to be found is not, from when its configuration is read anew', async () => {
  expect(await waitForJoinLines()).toHaveLength(1);
  const reload =
    'for p in /proc/[0-9]*; do read -r name <$p/comm; [ "$name" = node ] && kill -HUP ${p##*/}; done 2>/dev/null; true';
  await lab.output('n2', [
    'bash',
    '-c',
    `sed -i 's/^# announce = true$/announce = false/' /etc/krg/krg.toml; ${reload}`,
  ]);
  await eventually(
    async () => {
      await lab.output('n2', ['krgadm', 'token', 'create']);
      return joinLines();
    },
    (lines) => lines.length === 0,
  );
}, 60_000);
