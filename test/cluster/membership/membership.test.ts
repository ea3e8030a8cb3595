// Tests failure detection with real agents: the state in which the agents report a node after its agent
// crashes or stops, after the node loses power, and during a network partition.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { connectTo } from '../../helpers/node-client';
import type { NodeList__Output } from '../../../proto';
import { nodeStates } from '../../helpers/node-states';

const NODES = ['n1', 'n2', 'n3'];
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 3, balance: false }); // a private lab, so that the event logs start empty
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

/** Returns the state of `subject` as seen by `node`, or '' if the request fails or the subject is unknown. */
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

/** Waits until every node reports every node as online. */
async function waitUntilAllOnline(): Promise<void> {
  for (const node of NODES) for (const subject of NODES) await waitForState(node, subject, isOnline);
}

/**
 * Sends `signal` to a node's agent, and delays the agent's restart until the state that every other node
 * reports for the node satisfies `predicate`.
 */
async function killAgent(node: string, signal: string, predicate: (state: string) => boolean): Promise<void> {
  const init = lab.initPid(node);
  // Stop the node's init process, or it might restart the agent before the other nodes notice.
  process.kill(init, 'SIGSTOP');
  try {
    await lab.output(node, ['bash', '-c', `kill -${signal} $(pgrep -P 1 -x krgd)`]);
    const others = NODES.filter((other) => other !== node);
    await Promise.all(others.map((other) => waitForState(other, node, predicate)));
  } finally {
    process.kill(init, 'SIGCONT');
  }
}

/**
 * Returns the node-state entries in the event logs of all nodes, as "TIME_MS nID: TEXT". The ID is that of
 * the node that logged the entry.
 */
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

/** Counts the entries with exactly this message in the event logs of the given nodes. */
async function countLogEntries(nodes: readonly string[], message: string): Promise<number> {
  return (await journals()).filter((line) => nodes.some((node) => line.endsWith(` ${node}: ${message}`)))
    .length;
}

/**
 * Waits until the two given nodes have logged the message once each. Polls, because the combined log omits a
 * node that does not reply in time.
 */
const waitForTwoLogEntries = (nodes: readonly string[], message: string): Promise<number> =>
  eventually(
    () => countLogEntries(nodes, message),
    (times) => times === 2,
  );

/** Returns the log entries since `sinceMs` (Unix time) that report a node as suspected or declared dead. */
const suspicions = (entries: readonly string[], sinceMs: number): string[] =>
  entries.filter(
    (line) => Number.parseInt(line) >= sinceMs && /: n\d is (suspected|declared dead)/.test(line),
  );

test('detects a killed agent immediately, and treats its return as a restart and not a reboot', async () => {
  const before = (await list('n2')).find(({ name }) => name === 'n3');
  await killAgent('n3', 'KILL', (state) => state === 'suspect' || state === 'dead');
  await waitUntilAllOnline();
  expect((await list('n2')).find(({ name }) => name === 'n3')?.bootId).toBe(before?.bootId);
  expect(await countLogEntries(['n1', 'n2'], 'n3 was rebooted')).toBe(0);
});

test('announces a graceful agent stop, so that the node is not suspected', async () => {
  const sinceMs = Date.now();
  await killAgent('n2', 'TERM', (state) => state === 'left');
  await waitUntilAllOnline();
  await waitForTwoLogEntries(['n1', 'n3'], 'n2 has left');
  const isReturn = (line: string): boolean => line.endsWith(': n2 is back (was offline)');
  const entries = await eventually(journals, (lines) => lines.filter(isReturn).length === 2);
  // Later entries concern the new agent, which a busy machine can delay enough to be suspected.
  const untilReturn = entries.slice(0, entries.findIndex(isReturn));
  expect(suspicions(untilReturn, sinceMs).filter((line) => line.includes(': n2 is'))).toEqual([]);
});

test('declares a node dead after a power failure, and detects the reboot when the node returns', async () => {
  await lab.kill('n3');
  await Promise.all(['n1', 'n2'].map((node) => waitForState(node, 'n3', (state) => state === 'dead')));
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes', 'status']),
    (output) => nodeStates(output) === '1:online\n2:online\n3:unreachable',
  );
  await lab.boot('n3');
  await waitUntilAllOnline();
  await waitForTwoLogEntries(['n1', 'n2'], 'n3 was rebooted');
});

test('declares a node dead when none of its packets arrive, and revives the node when the network heals', async () => {
  for (const node of ['n1', 'n2']) await lab.partition('n3', node, { oneWay: true });
  await Promise.all(['n1', 'n2'].map((node) => waitForState(node, 'n3', (state) => state === 'dead')));
  await lab.heal();
  await waitUntilAllOnline();
});

test('keeps a node alive when only its link to one other node is partitioned', async () => {
  await lab.partition('n1', 'n2', { oneWay: true });
  // The broken stream between n1 and n2 may cause a brief suspicion. After that, n3 relays the probes, so no
  // node has a reason to suspect another.
  const states = new Set<string>();
  for (let poll = 0; poll < 80; poll++) {
    states.add(await stateOf('n1', 'n2')).add(await stateOf('n2', 'n1'));
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  expect(states).not.toContain('dead');
  await waitUntilAllOnline(); // while the partition lasts
  await lab.heal();
  await waitUntilAllOnline();
});
