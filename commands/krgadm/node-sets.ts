// krgadm allow and krgadm deny: on which nodes a process and what it starts from now on may run.
import { parseNodeList } from '../../proto/node-list';
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import type { LocalAgent } from '../agent-client';
import { parsePid } from '../arguments/pid-list';
import { printable } from '../../text/printable';
import { report, type Terminal } from '../command';

/** How people say that there is no such set. */
const NO_SET = { allow: 'all', deny: 'none' } as const;

/**
 * `list` are names or ids of nodes as elsewhere, or `all` (of allow), or `none` (of deny). What was set
 * before is replaced.
 */
export async function setNodes(
  which: 'allow' | 'deny',
  text: string,
  list: string,
  terminal: Terminal,
): Promise<number> {
  const pid = parsePid(text);
  if (!pid.ok) return report(pid.error, terminal);
  return terminal.withAgent(async (agent) => {
    const spec = await specOf(which, list, agent);
    if (!spec.ok) return report(spec.error, terminal);
    const reply = await agent.capabilities({ pid: pid.value, changes: [{ set: which, spec: spec.value }] });
    if (!reply.ok) return report(reply.error, terminal);
    if (reply.value.note !== '') terminal.print(`${printable(reply.value.note)}\n`);
    return 0;
  });
}

// Ids, because all nodes know each other by them. A node that does not exist is a mistyped one.
async function specOf(which: 'allow' | 'deny', list: string, agent: LocalAgent): Promise<Result<string>> {
  if (list === NO_SET[which]) return ok(list);
  const known = await agent.nodes();
  if (!known.ok) return known;
  const nodes = parseNodeList(list, known.value.nodes);
  if (nodes.ok) return ok(nodes.value.map(({ id }) => id).join(','));
  return legacyRefuse('bad-input', nodes.error.sentence);
}
