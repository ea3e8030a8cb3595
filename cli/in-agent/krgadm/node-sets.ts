// `krgadm allow` and `krgadm deny`: set the nodes on which a process and its future children may or may not
// run.
import { parseNodeList } from '../../../proto/node-list';
import { ok, refused, type Result } from '../../../proto/errors';
import type { LocalAgent } from '../agent-client';
import { parsePid } from '../arguments/pid-list';
import { printable } from '../../format/printable';
import { reportRefusal, type Terminal } from '../command';

/** The keyword that removes the restriction, for each kind of node set. */
const NO_SET = { allow: 'all', deny: 'none' } as const;

/**
 * Replaces the allow set or the deny set of the process whose PID is given in `text`. `list` is a list of
 * node names or IDs such as `1,3-5,node7`, or `all` (for allow), or `none` (for deny).
 */
export async function setNodes(
  setName: 'allow' | 'deny',
  text: string,
  list: string,
  terminal: Terminal,
): Promise<number> {
  const pid = parsePid(text);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  return terminal.withAgent(async (agent) => {
    const spec = await specOf(setName, list, agent);
    if (!spec.ok) return reportRefusal(spec.error, terminal);
    const reply = await agent.capabilities({ pid: pid.value, changes: [{ set: setName, spec: spec.value }] });
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    if (reply.value.note !== '') terminal.print(`${printable(reply.value.note)}\n`);
    return 0;
  });
}

// Converts a node list to numeric IDs, which identify nodes throughout the cluster. An unknown node is
// treated as a typo and refused as invalid input.
async function specOf(setName: 'allow' | 'deny', list: string, agent: LocalAgent): Promise<Result<string>> {
  if (list === NO_SET[setName]) return ok(list);
  const reply = await agent.nodes();
  if (!reply.ok) return reply;
  const nodes = parseNodeList(list, reply.value.nodes);
  if (nodes.ok) return ok(nodes.value.map(({ id }) => id).join(','));
  return refused({ ...nodes.error, kind: 'bad-input' });
}
