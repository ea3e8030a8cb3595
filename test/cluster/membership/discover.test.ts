// Tests `krgadm discover`, which finds clusters from a machine that is not yet a member of any cluster.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { refusalStderr } from '../../helpers/refusal-matchers';
import { parseJoinCommand } from '../../helpers/join-command';

let lab: Lab;
beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true });
}, 60_000);
afterAll(() => lab.stop());

/** Runs `krgadm init` on a node and returns the join token that the command prints. */
const initCluster = async (node: string): Promise<string> =>
  parseJoinCommand((await lab.exec(node, ['krgadm', 'init'])).stdout).token;
const linesIn = (output: string): string[] =>
  output.split('\n').filter((line) => line.startsWith('  krgadm join '));
const joinLines = async (): Promise<string[]> =>
  linesIn((await lab.exec('n3', ['krgadm', 'discover'])).stdout);
/**
 * Repeats `krgadm discover` on n3 until it prints at least one join command. One run waits only two seconds,
 * and a busy node may not reply in that time.
 */
const waitForJoinLines = (): Promise<string[]> => eventually(joinLines, (lines) => lines.length > 0);

test('finds the clusters that accept new machines, and joins one with the printed command', async () => {
  expect(await lab.exec('n3', ['krgadm', 'discover'])).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(
      refusalStderr('krgadm', 'no-cluster-discovered', 'local network. '),
    ) as string,
  });
  expect(await lab.exec('n3', ['krgadm', 'discover', '--json'])).toMatchObject({ code: 1, stdout: '[]\n' });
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
  const found = await eventually(
    async () => JSON.parse((await lab.exec('n3', ['krgadm', 'discover', '--json'])).stdout) as unknown[],
    (clusters) => clusters.length === 2,
  );
  expect(found[0]).toMatchObject({ address: '10.77.0.1:7701', authority: first.slice(-43) });
  // Without a valid token, the cluster of n1 accepts no machines and stops announcing itself.
  await lab.output('n1', ['krgadm', 'token', 'revoke', first.split('.')[1] ?? '']);
  const lines = await waitForJoinLines();
  expect(lines).toEqual(['  krgadm join 10.77.0.2:7701 --token -']);
  expect(await lab.exec('n3', ['sh', '-c', lines[0] ?? ''], { stdin: second })).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('n3 is connected: 2 of 2 nodes are online.') as string,
  });
}, 90_000);

test('hides a cluster once its configuration is reloaded with announce = false', async () => {
  expect(await waitForJoinLines()).toHaveLength(1);
  const reload =
    'for p in /proc/[0-9]*; do read -r name <$p/comm; [ "$name" = krgd ] && kill -HUP ${p##*/}; done 2>/dev/null; true';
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
