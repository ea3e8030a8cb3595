// Children of bodies that were born on this node: this is their home, so each heads a unit of its own, and
// its deputy stays where it was born, in the guest namespace.
import { isGuestRangePid } from '../../../proto/pid';
import type { AgentContext } from '../../context';
import type { EnclosingGuest } from './guests';
import type { NodeProcess } from '../../platform/linux/process-table';

/**
 * True for a process that can leave this node by itself though it lives in the guest namespace and is no
 * body's root.
 */
export function isNestedRoot(
  agent: Pick<AgentContext, 'peers' | 'guests'>,
  process: Pick<NodeProcess, 'pid' | 'kind'>,
): boolean {
  return (
    process.kind === 'guest' &&
    isGuestRangePid(process.pid, agent.peers.self.id) &&
    agent.guests.get(process.pid) === undefined
  );
}

/** True for a process that can leave this node by itself, with those it has started. */
export function isTreeRoot(
  agent: Pick<AgentContext, 'peers' | 'guests'>,
  process: Pick<NodeProcess, 'pid' | 'kind'>,
): boolean {
  const isRoot = process.kind === 'guest' && agent.guests.get(process.pid) !== undefined;
  return process.kind === 'local' || isRoot || isNestedRoot(agent, process);
}

/** The body whose cgroup a process is in: its own, or the one it was born in. */
export function enclosingGuestOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess,
): EnclosingGuest | undefined {
  return agent.guests.ofCgroup(agent.cgroups.nameOf(process.outerPid));
}

/**
 * Where the members of a unit are found while their cluster PIDs are not those of the agent's namespace;
 * undefined when they are.
 */
export function outerPidsOf(
  agent: Pick<AgentContext, 'table'>,
  processes: readonly { readonly pid: number }[],
): Record<number, number> | undefined {
  const found = processes
    .map(({ pid }) => [pid, agent.table.byPid(pid)?.outerPid ?? pid] as const)
    .filter(([pid, outerPid]) => pid !== outerPid);
  return found.length === 0 ? undefined : Object.fromEntries(found);
}
