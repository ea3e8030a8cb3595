// Tests that a node that joins the cluster takes no settings from an untrusted node. n2 is untrusted, and has the
// lowest ID of the nodes that are online when n4 joins.
import { eventually } from '../helpers/eventually';
import { startLab, type Lab } from '../helpers/lab';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 4, bare: true });
}, 120_000);
afterAll(() => lab.stop());

async function join(node: string, authorityNode: string, ...options: string[]): Promise<void> {
  const command = await lab.output(authorityNode, ['krgadm', 'token', 'create', ...options]);
  await lab.output(node, command.split(' '));
}

test('copies the rules for automatic migration from a trusted node', async () => {
  await lab.output('n1', ['krgadm', 'init']);
  await join('n2', 'n1', '--untrusted');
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
