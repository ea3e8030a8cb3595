// Tests joining without a token, in which a machine requests to join and root approves the request. The tests
// cover legitimate machines, which boot from the network and keep no state, and an attacker that floods the
// cluster with requests.
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/eventually';
import type { CommandResult, TestProcess } from '../../helpers/running';
import { refusalStderr } from '../../helpers/refusal-matchers';
import { refusal } from '../../../proto/errors';
import { nodeStates } from '../../helpers/node-states';

const JOIN_FLOOD = join(__dirname, '../../helpers/join-flood.cjs');
let lab: Lab;
/** The command that root runs on a machine to request to join, as printed by the first node. */
let joinCommand: readonly string[];

const netboot = (...args: readonly string[]): Promise<CommandResult> =>
  lab.exec('n1', ['krgadm', 'netboot', ...args]);
const list = async (): Promise<readonly string[]> =>
  (await netboot('list')).stdout.trim().split('\n').slice(1);

async function readApprovalCode(machine: TestProcess): Promise<string> {
  const promptPattern =
    /This machine \(n\d\) is waiting for approval to join the cluster at 10\.77\.0\.1\.\nRun this as root on the CA node: krgadm netboot approve (\d{4})\n/;
  const screen = await eventually(
    async () => machine.stdout + machine.stderr,
    (text) => text !== '',
  );
  return promptPattern.exec(screen)?.[1] ?? screen;
}

beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  joinCommand = /krgadm join .*/.exec((await netboot('allow')).stdout)?.[0].split(' ') ?? [];
}, 60_000);
afterAll(() => lab.stop());

test('admits a machine when root approves its code, despite a flood of other requests', async () => {
  const machine = lab.spawn('n2', joinCommand, { stdin: '' });
  const approvalCode = await readApprovalCode(machine);
  const flood = lab.spawn('n3', ['node', JOIN_FLOOD, '10.77.0.1', '7701', joinCommand.at(-1) ?? '', '200']);
  const replies = await eventually(
    async () => flood.stdout,
    (text) => text.endsWith('\n'),
  );
  expect(JSON.parse(replies)).toEqual({
    [refusal('invalid-node-name', { name: JSON.stringify('\u001b[2J\u001b]0;root\u0007 PC-Teacher') })
      .message]: 1,
    [refusal('too-many-join-requests').message]: 100,
    [refusal('join-queue-full').message]: 96, // the address has reserved its share of the codes
  });
  const [first, ...others] = await list();
  flood.stdin.end(); // the flooding client now goes silent
  expect(first).toMatch(
    new RegExp(`^${approvalCode} +10\\.77\\.0\\.2 +02(:\\w\\w){5} +\\d+s +new +n2, \\d+ CPUs, `),
  );
  expect(others).toHaveLength(4);
  for (const other of others)
    expect(other).toMatch(
      /^\d{4} +10\.77\.0\.3 +02(:\w\w){5} +\d+s +new +m\d+, 0 CPUs, 0, \?\[2J\?\]0;root\? PC-Teacher$/,
    );
  const wrong = String((Number(approvalCode) + 1) % 10_000).padStart(4, '0');
  if (!others.some((other) => other.startsWith(wrong)))
    expect(await netboot('approve', wrong)).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(refusalStderr('krgadm', 'unknown-approval-code', wrong)) as string,
    });
  expect(await netboot('approve', approvalCode)).toMatchObject({
    stdout: 'n2 (10.77.0.2) joins as node 2.\n',
    stderr: '',
  });
  expect(await machine.result()).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('n2 is connected: 2 of 2 nodes are online.') as string,
  });
  expect(await netboot('approve', approvalCode)).toMatchObject({ code: 1 }); // the code is no longer pending
  // The requests of a client that has gone silent expire.
  await eventually(list, (machines) => machines.length === 0);
}, 120_000);

test('gives a machine its old node ID when it returns without state and on another port', async () => {
  // Remove the configuration before the reboot, or the agent would start with its old identity.
  await lab.output('n2', ['rm', '-r', '/etc/krg']);
  await lab.kill('n2');
  await lab.boot('n2');
  await lab.output('n2', ['rm', '-rf', '/var/lib/krg']);
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes']),
    (states) => nodeStates(states).includes('2:unreachable'),
  );
  expect((await netboot('approve', '--all', '2', '--for', '10m')).stdout).toMatch(
    /^Approving up to 2 machines automatically for the next 10min\.\nWarning: any machine on this network can join/,
  );
  expect(await lab.exec('n2', [...joinCommand, '--port', '7800'])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^Joined the cluster: n2 \(10\.77\.0\.2:7800\) is node 2\.$/m) as string,
  });
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes']),
    (states) => nodeStates(states) === '1:online\n2:online',
  );
  expect((await netboot('list')).stderr).toMatch(/^Automatic approvals left: 1, until \d\d:\d\d:\d\d\.\n$/);
  expect(await lab.output('n1', ['krgadm', 'log'])).toMatch(/joined as worker node 2 /);
  expect(await lab.output('n1', ['krgadm', 'log'])).toMatch(
    /n2 requested to join from 10\.77\.0\.2 \(02(:\w\w){5}\) and was approved by --all \(1 of 2\)$/m,
  );
}, 120_000);
