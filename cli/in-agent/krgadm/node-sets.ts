// krgadm allow and krgadm deny: on which nodes a process and what it starts from now on may run.
import { parseNodeList } from '../../../proto/node-list';
import { ok, refused, type Result } from '../../../proto/errors';
import type { LocalAgent } from '../agent-client';
import { parsePid } from '../arguments/pid-list';
import { printable } from '../../format/printable';
import { reportRefusal, type Terminal } from '../command';

/** How people say that there is no such set. */
const NO_SET = { allow: 'all', deny: 'none' } as const;

/**
 * `list` are names or ids of nodes as elsewhere, or `all` (of allow), or `none` (of deny). What was set
 * before is replaced.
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

// Ids, because all nodes know each other by them. A node that does not exist is a mistyped one.
async function specOf(setName: 'allow' | 'deny', list: string, agent: LocalAgent): Promise<Result<string>> {
  if (list === NO_SET[setName]) return ok(list);
  const reply = await agent.nodes();
  if (!reply.ok) return reply;
  const nodes = parseNodeList(list, reply.value.nodes);
  if (nodes.ok) return ok(nodes.value.map(({ id }) => id).join(','));
  return refused({ ...nodes.error, kind: 'bad-input' });
}
