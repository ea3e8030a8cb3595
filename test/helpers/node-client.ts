// Calls the agent of a lab node directly from the test process, through the Unix socket that the command-line
// tools use. Tests can thus make many requests without starting a program for each.
import { join } from 'node:path';
import { connect } from '../../cli/standalone/client';
import type { Deadlines, LocalAgent } from '../../cli/in-agent/agent-client';
import type { ClusterChange__Output } from '../../proto';
import { eventually } from './eventually';
import type { Lab } from './lab';

const CONNECT_TIMEOUT_MS = 30_000;

/**
 * Connects to a node's agent through /proc/PID/root of the node's init process. The caller must close the
 * connection.
 */
export function connectTo(lab: Lab, node: string, deadlines?: Deadlines): LocalAgent {
  return connect(join('/proc', String(lab.initPid(node)), 'root/run/krg/krgd.sock'), deadlines);
}

/**
 * Runs `call` with a temporary connection to a node's agent. This takes a few milliseconds, whereas starting
 * a command-line tool takes half a second of CPU time. The tools' arguments and output are tested separately,
 * in test/cluster/cli.
 */
export async function callAgent<Reply>(
  lab: Lab,
  node: string,
  call: (agent: LocalAgent) => Promise<Reply>,
  deadlines?: Deadlines,
): Promise<Reply> {
  const agent = connectTo(lab, node, deadlines);
  try {
    return await call(agent);
  } finally {
    agent.close();
  }
}

/**
 * Waits until each of `nodes` lists the others as online and gets replies from them. After a boot, an agent
 * restart or a partition, gossip and the connections for requests recover separately on every node.
 */
export async function waitUntilConnected(lab: Lab, nodes: readonly string[]): Promise<void> {
  const findMissing = async (agent: LocalAgent): Promise<string[]> => {
    const members = await agent.nodes();
    const processes = await agent.listProcesses({ pids: [1], withReasons: false, node: 0 });
    if (!members.ok || !processes.ok) return [...nodes];
    const online = members.value.nodes.filter(({ state }) => state === 'online').map(({ name }) => name);
    return nodes.filter((name) => !online.includes(name) || processes.value.unreachable.includes(name));
  };
  for (const node of nodes)
    await eventually(
      async () => ({ node, missing: await callAgent(lab, node, findMissing) }),
      ({ missing }) => missing.length === 0,
      CONNECT_TIMEOUT_MS,
    );
}

/**
 * Opens a watch on a node's agent and returns the first update, which is a complete snapshot of the cluster.
 */
export function watchOnce(lab: Lab, node: string): Promise<ClusterChange__Output> {
  return callAgent(lab, node, (agent) => {
    const stop = new AbortController();
    return new Promise((resolve, reject) => {
      const onChange = (change: ClusterChange__Output): void => (resolve(change), stop.abort());
      void agent.watch(onChange, stop.signal).then((done) => reject(new Error(JSON.stringify(done))));
    });
  });
}

/** Returns the RSS of a node's agent in KiB. */
export async function agentRssKib(lab: Lab, node: string): Promise<number> {
  return Number(
    await lab.output(node, ['bash', '-c', 'awk "/VmRSS/{print \\$2}" /proc/$(pgrep -of "^krgd ")/status']),
  );
}
