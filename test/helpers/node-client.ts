// The tools' own way to the agent of a lab node, from outside the node: many requests without starting a
// program for each.
import { join } from 'node:path';
import { connect } from '../../cli/standalone/client';
import type { LocalAgent } from '../../cli/in-agent/agent-client';
import type { ClusterChange__Output } from '../../proto';
import type { Lab } from './lab';

/** Opens the local socket of a node's agent through /proc; close it when done. */
export function connectTo(lab: Lab, node: string): LocalAgent {
  return connect(join('/proc', String(lab.initPid(node)), 'root/run/krg/krgd.sock'));
}

/**
 * Asks a node's agent as the tools do, in a few milliseconds: a tool takes half a second of CPU to start.
 * What is typed and printed has tests of its own in test/cluster/cli.
 */
export async function callAgent<Reply>(
  lab: Lab,
  node: string,
  call: (agent: LocalAgent) => Promise<Reply>,
): Promise<Reply> {
  const agent = connectTo(lab, node);
  try {
    return await call(agent);
  } finally {
    agent.close();
  }
}

/** What a node's agent first tells who watches the cluster: everything. */
export function watchOnce(lab: Lab, node: string): Promise<ClusterChange__Output> {
  return callAgent(lab, node, (agent) => {
    const stop = new AbortController();
    return new Promise((resolve, reject) => {
      const onChange = (change: ClusterChange__Output): void => (resolve(change), stop.abort());
      void agent.watch(onChange, stop.signal).then((done) => reject(new Error(JSON.stringify(done))));
    });
  });
}

/** Resident memory of a node's agent in KiB. */
export async function agentRssKib(lab: Lab, node: string): Promise<number> {
  return Number(
    await lab.output(node, [
      'bash',
      '-c',
      'awk "/VmRSS/{print \\$2}" /proc/$(pgrep -of "^/[^ ]*node .*dist/agent/main.js")/status',
    ]),
  );
}
