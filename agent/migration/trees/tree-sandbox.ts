// Looks up the sandbox of a process on this node. A sandbox is the set of namespaces in which a guest (a
// migrated process) sees its home node's files and network. A guest needs no sandbox if this node's own files
// and network serve as well.
import { homeNode, type Owner } from '../../../proto';
import { readStatusText } from '../../platform/linux/proc/proc';
import {
  toOwner,
  treeUser,
  rootHomefsRefusalReason,
  type FileUser,
} from '../../platform/linux/proc/credentials';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { AgentContext } from '../../context';
import { findHolder, holderArgument } from '../sandbox/holder';
import { enclosingGuestOf } from './nested-trees';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guestNamespace' | 'guests' | 'table'>;

export interface TreeSandbox {
  /** Names the sandbox for a helper in the guest PID namespace. */
  readonly sandboxHolder: string;
  /** The path of the guest's cgroup. */
  readonly freezer: string;
  /** False if the sandbox provides only the home node's network. */
  readonly hasFiles: boolean;
  /** The process's credentials. A dump checks them again once the tree is frozen. */
  readonly owner: Owner;
}

/** Returns the process's sandbox, or undefined if the process uses this node's own files and network. */
export function sandboxOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess | undefined,
): TreeSandbox | undefined {
  if (process?.kind !== 'guest') return undefined;
  const guest = enclosingGuestOf(agent, process)?.record;
  const status = readStatusText(process.outerPid);
  return guest?.sandbox === undefined || status === undefined
    ? undefined
    : {
        sandboxHolder: holderArgument(guest.sandbox),
        hasFiles: guest.sandbox.hasFiles,
        freezer: agent.guests.cgroupOf(guest),
        owner: toOwner(treeUser([status]).user),
      };
}

/** Returns whether the process accesses files through a sandbox. */
export function hasHomeFiles(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess | undefined,
): boolean {
  return process !== undefined && sandboxRefOf(agent, process) !== undefined;
}

/** Returns whether the process has a sandbox, for its files or only for its network. */
export function hasSandbox(agent: Pick<AgentContext, 'guests' | 'cgroups'>, process: NodeProcess): boolean {
  return process.kind === 'guest' && enclosingGuestOf(agent, process)?.record.sandbox !== undefined;
}

/**
 * Returns the ID of the process's sandbox and the node that serves the sandbox's files. Returns undefined if
 * the process uses this node's own files.
 */
export function sandboxRefOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess,
): { readonly id: string; readonly home: number } | undefined {
  const guest = process.kind === 'guest' ? enclosingGuestOf(agent, process)?.record : undefined;
  return guest?.sandbox?.hasFiles === true
    ? { id: guest.sandbox.id, home: guest.filesNode ?? guest.home }
    : undefined;
}

/**
 * Returns the process's sandbox if the files come from a node other than the process's own home node, and
 * null otherwise. This case arises for a child that a guest forks inside a sandbox.
 */
export function foreignSandboxOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess,
): { readonly id: string; readonly home: number } | null {
  const sandbox = sandboxRefOf(agent, process);
  return sandbox === undefined || sandbox.home === homeNode(process.pid) ? null : sandbox;
}

/**
 * Returns why these processes of root cannot use a file server from another node. Returns an empty string if
 * they can, or if `user` is an ordinary user.
 */
export function whyRootCannotUseHomefs(outerPids: readonly number[], user: FileUser | 'root'): string {
  const statuses = user === 'root' ? outerPids.flatMap((outerPid) => readStatusText(outerPid) ?? []) : [];
  return rootHomefsRefusalReason(statuses, readStatusText(process.pid) ?? '') ?? '';
}

/**
 * Returns a process with the namespaces that krg gave to `process`, as a PID in the agent's namespace. `self`
 * stands for the agent.
 */
export function namespaceReferenceOf(agent: Dependencies, process: NodeProcess): number | 'self' {
  if (process.kind !== 'guest') return 'self';
  const sandbox = enclosingGuestOf(agent, process)?.record.sandbox;
  return (sandbox && findHolder(agent.table, sandbox)) ?? agent.guestNamespace.initPid;
}
