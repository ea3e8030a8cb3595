// Who is alive: what the agents say of each other when one dies, is stopped, loses its power or its cable.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { connectTo } from '../../helpers/node-client';
import type { NodeList__Output } from '../../../proto';

const NODES = ['n1', 'n2', 'n3'];
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 3, balance: false }); // its own journals
});

afterAll(async () => {
  await lab.stop();
});

async function list(node: string): Promise<NodeList__Output['nodes']> {
  const local = connectTo(lab, node);
  try {
    const reply = await local.nodes();
    if (!reply.ok) throw new Error(reply.error.message);
    return reply.value.nodes;
  } finally {
    local.close();
  }
}

/** What a node says of another. */
async function stateOf(node: string, subject: string): Promise<string> {
  return (await list(node).catch(() => [])).find(({ name }) => name === subject)?.state ?? '';
}

const waitForState = (
  node: string,
  subject: string,
  predicate: (state: string) => boolean,
  timeoutMs?: number,
): Promise<string> => eventually(() => stateOf(node, subject), predicate, timeoutMs);
const isOnline = (state: string): boolean => state === 'online';

/** Everybody says so of everybody. */
async function waitUntilAllOnline(): Promise<void> {
  for (const node of NODES) for (const subject of NODES) await waitForState(node, subject, isOnline);
}

/** Ends the agent of a node, which is started anew when all others have come to say `wanted` of the node. */
async function killAgent(node: string, signal: string, predicate: (state: string) => boolean): Promise<void> {
  const init = lab.initPid(node);
  process.kill(init, 'SIGSTOP'); // or the next agent may be there before anybody has looked
  try {
    await lab.output(node, ['bash', '-c', `kill -${signal} $(pgrep -P 1 -f agent/main.js)`]);
    const others = NODES.filter((other) => other !== node);
    await Promise.all(others.map((other) => waitForState(other, node, predicate)));
  } finally {
    process.kill(init, 'SIGCONT');
  }
}

/** What the journals of all nodes say of nodes, each line with the id of the node that says it. */
async function journals(): Promise<string[]> {
  const local = connectTo(lab, 'n1');
  try {
    const reply = await local.log({ last: 0 });
    if (!reply.ok) throw new Error(reply.error.message);
    return reply.value.entries
      .filter(({ kind }) => kind === 'node')
      .map(({ timeMs, node, text }) => `${timeMs} n${node}: ${text}`);
  } finally {
    local.close();
  }
}

/** How often the journals of these nodes say it. */
async function countLogEntries(nodes: readonly string[], message: string): Promise<number> {
  return (await journals()).filter((line) => nodes.some((node) => line.endsWith(` ${node}: ${message}`)))
    .length;
}

/** Two nodes have said it, once each: the journal of one that does not answer in time is left out. */
const waitForTwoLogEntries = (nodes: readonly string[], message: string): Promise<number> =>
  eventually(
    () => countLogEntries(nodes, message),
    (times) => times === 2,
  );

/** What the journals say since a time of day of nodes that do not answer. */
const suspicions = async (sinceMs: number): Promise<string[]> =>
  (await journals()).filter(
    (line) => Number.parseInt(line) >= sinceMs && /: n\d is (suspected|declared dead)/.test(line),
  );

test('an agent that is killed is missed at once by all, and returns as another run of the same boot', async () => {
  const before = (await list('n2')).find(({ name }) => name === 'n3');
  await killAgent('n3', 'KILL', (state) => state === 'suspect' || state === 'dead');
  await waitUntilAllOnline();
  expect((await list('n2')).find(({ name }) => name === 'n3')?.bootId).toBe(before?.bootId);
  expect(await countLogEntries(['n1', 'n2'], 'n3 was rebooted')).toBe(0);
});

test('an agent that is stopped in order takes leave and is not suspected', async () => {
  const sinceMs = Date.now();
  await killAgent('n2', 'TERM', (state) => state === 'left');
  await waitUntilAllOnline();
  expect((await suspicions(sinceMs)).filter((line) => line.includes(': n2 is'))).toEqual([]);
  await waitForTwoLogEntries(['n1', 'n3'], 'n2 has left');
  await waitForTwoLogEntries(['n1', 'n3'], 'n2 is back (was offline)');
});

test('a node that loses its power is dead, and is known to be rebooted when it is there again', async () => {
  await lab.kill('n3');
  await Promise.all(['n1', 'n2'].map((node) => waitForState(node, 'n3', (state) => state === 'dead')));
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes', 'status']),
    (output) => output === '1:online\n2:online\n3:unreachable',
  );
  await lab.boot('n3');
  await waitUntilAllOnline();
  await waitForTwoLogEntries(['n1', 'n2'], 'n3 was rebooted');
});

test('a node that nobody hears is dead for the others, and back when the cable is', async () => {
  for (const node of ['n1', 'n2']) await lab.partition('n3', node, { oneWay: true });
  await Promise.all(['n1', 'n2'].map((node) => waitForState(node, 'n3', (state) => state === 'dead')));
  await lab.heal();
  await waitUntilAllOnline();
});

test('one whose way to a single other is cut goes on being alive for all', async () => {
  await lab.partition('n1', 'n2', { oneWay: true });
  // Their stream breaks, which is a hint; then the third passes the probes on, and nobody has a reason any
  // more.
  const states = new Set<string>();
  for (let poll = 0; poll < 80; poll++) {
    states.add(await stateOf('n1', 'n2')).add(await stateOf('n2', 'n1'));
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  expect(states).not.toContain('dead');
  expect([
    await stateOf('n1', 'n2'),
    await stateOf('n2', 'n1'),
    await stateOf('n3', 'n1'),
    await stateOf('n3', 'n2'),
  ]).toEqual(['online', 'online', 'online', 'online']);
  await lab.heal();
  await waitUntilAllOnline();
});
