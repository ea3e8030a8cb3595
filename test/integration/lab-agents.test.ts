// Tests a lab (virtual nodes on one machine, started by krglab) that runs agents: when `start` and `boot`
// return, how agents are restarted, and which files each agent gets.
import { startLab, type Lab } from '../helpers/lab';
import { nodeStates } from '../helpers/node-states';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 3 });
});

/** Returns the node's line in the output of `krglab status`. */
async function statusRowOf(node: string): Promise<string> {
  return (await lab.status()).split('\n').find((line) => line.startsWith(node)) ?? '';
}

const agentPid = async (node: string): Promise<string> =>
  await lab.output(node, ['sh', '-c', 'pgrep -ox krgd || true']);

async function waitUntil(condition: () => Promise<boolean>): Promise<void> {
  for (let tries = 0; tries < 100; tries += 1) {
    if (await condition()) return;
    await new Promise((resolve) => {
      setTimeout(resolve, 100);
    });
  }
  throw new Error('it did not come to be');
}

test('start returns once every agent is ready, and the agents see each other', async () => {
  const nodes = ['n1', 'n2', 'n3'];
  for (const node of nodes) expect(await statusRowOf(node)).toMatch(new RegExp(` up .*${node}`));
  // Delayed gossip from the time when a node had not started yet can make that node a suspect for a moment.
  for (const node of nodes) await waitUntil(async () => / up +n1 n2 n3$/.test(await statusRowOf(node)));
  await waitUntil(
    async () =>
      nodeStates(await lab.output('n2', ['krgadm', 'nodes', 'status'])) === '1:online\n2:online\n3:online',
  );
});

test('gives each node a log in /run/krg, and a configuration and keys that only root can read', async () => {
  expect(
    await lab.output('n2', [
      'sh',
      '-c',
      'stat -c "%a %n" /run/krg /run/krg/krg.toml /run/krg/tls /run/krg/tls/*; grep ^name /run/krg/krg.toml; grep -c . /run/krg/krgd.log',
    ]),
  ).toMatch(
    /^711 \/run\/krg\n600 .*krg.toml\n700 .*tls\n600 .*ca.pem\n600 .*cert.pem\n600 .*key.pem\nname = "n2"\nname = "n1"\nname = "n3"\n[1-9]/,
  );
});

test('restarts an agent that was killed', async () => {
  const before = await agentPid('n3');
  expect(before).toMatch(/^\d+$/);
  await lab.output('n3', ['kill', '-KILL', before]);
  await waitUntil(async () => /^\d+$/.test(await agentPid('n3')) && (await agentPid('n3')) !== before);
  await waitUntil(async () => (await statusRowOf('n3')).endsWith('n1 n2 n3'));
});

test('boot returns once the node and the other nodes see each other again', async () => {
  await lab.kill('n2');
  await lab.boot('n2');
  expect(await statusRowOf('n2')).toMatch(/ up +n1 n2 n3$/);
  // Delayed gossip about the death of n2 may still reach a node, which then lists n2 as dead until n2 refutes
  // the report.
  for (const node of ['n1', 'n3'])
    await waitUntil(async () => (await statusRowOf(node)).endsWith(' n1 n2 n3'));
});
