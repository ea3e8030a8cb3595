// Calls the agent of a lab node directly from the test process, through the Unix socket that the command-line
// tools use. Tests can thus make many requests without starting a program for each.
import { join } from 'node:path';
import { connect } from '../../cli/standalone/client';
import type { Deadlines, LocalAgent } from '../../cli/in-agent/agent-client';
import type { ClusterChange__Output } from '../../proto';
import type { Lab } from './lab';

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
