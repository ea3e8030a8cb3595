// Where a program has its home's files and network, if this node's own are not those.
import { homeNode, type UserCredentials__Output } from '../../../proto';
import { readStatusText } from '../../platform/linux/proc/proc';
import { treeUser, rootHomefsRefusalReason, type FileUser } from '../../platform/linux/proc/credentials';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { AgentContext } from '../../context';
import { enclosingGuestOf } from './nested-trees';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guestNamespace' | 'guests' | 'table'>;

export interface TreeSandbox {
  /** PID of a process that lives there, in the guest namespace. */
  readonly sandboxPid: number;
  /** The cgroup of the program. */
  readonly freezer: string;
  /** False: only its network is its home's. */
  readonly hasFiles: boolean;
  /** For whom it is; null: root. */
  readonly user: UserCredentials__Output | null;
}

/** Undefined: the program has this node's own files and network. */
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
        sandboxPid: guest.sandbox.holderPid,
        hasFiles: guest.sandbox.hasFiles,
        freezer: agent.guests.cgroupOf(guest),
        user: treeUser([status]).user,
      };
}

/** Whether its home serves this program its files. */
export function hasHomeFiles(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess | undefined,
): boolean {
  return sandboxOf(agent, process)?.hasFiles === true;
}

/** The room where a program has the files of `home`; undefined: it is in none. */
export function sandboxRefOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess,
): { readonly id: string; readonly home: number } | undefined {
  const guest = process.kind === 'guest' ? enclosingGuestOf(agent, process)?.record : undefined;
  return guest?.sandbox?.hasFiles === true
    ? { id: guest.sandbox.id, home: guest.filesNode ?? guest.home }
    : undefined;
}

/** The same of a child that was born there, whose own home has other files; null: it is none, or in no room. */
export function foreignSandboxOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess,
): { readonly id: string; readonly home: number } | null {
  const sandbox = sandboxRefOf(agent, process);
  return sandbox === undefined || sandbox.home === homeNode(process.pid) ? null : sandbox;
}

/** Why processes of root's cannot be served their files elsewhere; empty: they can, or are not root's. */
export function whyUnserved(outerPids: readonly number[], user: FileUser | null): string {
  const statuses = user === null ? outerPids.flatMap((outerPid) => readStatusText(outerPid) ?? []) : [];
  return rootHomefsRefusalReason(statuses, readStatusText(process.pid) ?? '') ?? '';
}

/** A process of this node that has the namespaces the program was given, by its PID here. */
export function namespaceReferenceOf(agent: Dependencies, process: NodeProcess): number | 'self' {
  if (process.kind !== 'guest') return 'self';
  const sandbox = sandboxOf(agent, process)?.sandboxPid;
  // one that an earlier version of krg has started is no program of this one's
  const holder = agent.table.all().find(({ pid, kind }) => pid === sandbox && kind !== 'local');
  return holder?.outerPid ?? agent.guestNamespace.initPid;
}
