// The rules for tainted process trees. Root on an untrusted node can replace the code of every process there,
// so a tree that has run on such a node counts as that node's program for the rest of its life. The home node
// records the taint (`HomeRecord.taint`), and every later node, the home included, confines the tree. No I/O.
// See docs/design/untrusted-nodes.md.
import type { Refusal, TreeDescription, TreeDescription__Output } from '../../../proto';
import {
  applyChanges,
  untrustedChoiceOf,
  type CapabilitySets,
  type SetChange,
  type UntrustedChoice,
} from '../../../proto/capabilities';
import {
  decodeSets,
  effectiveSetsFor,
  setsOfUser,
  withRecordChanges,
} from '../../../proto/capability-cgroup';
import { refusal } from '../../../proto/errors';
import { ANYWHERE, intersectNodeSets } from '../../../proto/node-sets';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import type { Taint } from '../../platform/daemon/record-store';
import { isServiceConnection } from '../../platform/linux/sockets';

type Processes = NonNullable<TreeDescription['processes']>;

const LAST_STDIO_FD = 2;
const LOOPBACK_PATTERN = /^(127\.|\[::1\]|\[::ffff:127\.)/;

/**
 * Refuses the untrusted `node` to a tree that is connected to a program on its home node, other than through
 * the standard streams. A peer such as D-Bus, ssh-agent or a database has authenticated the user already, and
 * would obey an untrusted node that took over the connection.
 */
export function localConnectionRefusal(
  { channels = [], sockets = [] }: Pick<TreeDescription, 'channels' | 'sockets'>,
  node: string,
): Refusal | undefined {
  const hostOf = (address: string): string => address.replace(/:\d+$/, '');
  const found =
    // The key tells a Unix socket from a FIFO that is relayed as a socket.
    channels.find(({ key = '', fd = 0 }) => key.startsWith('unix[') && fd > LAST_STDIO_FD) ??
    sockets.find(
      ({ local = '', remote = '' }) =>
        remote !== '' &&
        (isServiceConnection({ local }) || LOOPBACK_PATTERN.test(remote) || hostOf(remote) === hostOf(local)),
    );
  return (
    found && refusal('local-connection-on-untrusted-node', { pid: found.pid ?? 0, fd: found.fd ?? 0, node })
  );
}

/** Whether a tree may run on untrusted nodes. `isListed` says whether `untrusted.users` lists the tree's user. */
export function hasOptedIn(choice: UntrustedChoice, isListed: boolean): boolean {
  return choice === 'undecided' ? isListed : choice === 'opted-in';
}

/** Combines the locks, node sets and opt-ins of a tree's processes, and lists each process's capabilities. */
export function userSettingsOf(processes: Processes): Omit<Taint, 'node' | 'exportedPaths'> {
  const records = processes.map(({ capabilities = '' }) => decodeSets(capabilities));
  return {
    locked: records.some((record) => record?.locked === true),
    nodes: intersectNodeSets(records.map((record) => record?.nodes ?? ANYWHERE)),
    choice: untrustedChoiceOf(
      processes.map(({ capabilities = '', pid = 0, uid = 0 }) => setsOfUser(capabilities, pid, uid)),
    ),
    capabilities: Object.fromEntries(processes.map(({ pid = 0, capabilities = '' }) => [pid, capabilities])),
  };
}

/**
 * Returns the taint that a tree has once the tree runs on `target`, or undefined if the tree stays untainted.
 *
 * @param current the tree's taint so far. If the tree has one, the other arguments are ignored, because the
 *   untrusted node could have chosen them.
 */
export function taintAfterPlacement(
  current: Taint | undefined,
  target: ClusterNode,
  processes: Processes,
  { exportedPaths, treeId }: Pick<Taint, 'exportedPaths' | 'treeId'> = { exportedPaths: [] },
): Taint | undefined {
  if (current !== undefined || target.isUntrusted !== true) return current;
  return { node: target.name, exportedPaths, treeId, ...userSettingsOf(processes) };
}

/**
 * Replaces the capabilities, locks and node sets that a tainted tree's description reports with the home
 * node's values. A process that the home node does not know inherits from the first process, the tree's root.
 * Also marks the processes as having a seccomp filter, which the confinement installs.
 */
export function withHomeSettings<Tree extends Pick<TreeDescription__Output, 'processes'>>(
  tree: Tree,
  { locked, nodes, capabilities = {} }: Pick<Taint, 'locked' | 'nodes' | 'capabilities'>,
): Tree {
  const inherited = capabilities[tree.processes[0]?.pid ?? 0] ?? '';
  const processes = tree.processes.map((process) => ({
    ...process,
    capabilities: withRecordChanges(capabilities[process.pid] ?? inherited, process.pid, {
      locked,
      nodes,
      filtered: true,
    }),
  }));
  return { ...tree, processes };
}

/**
 * Applies a user's changes to the capabilities that the taint records for one process.
 *
 * @param deputySets the sets of the process's deputy after the same changes. The taint's sets can have more,
 *   because an automatic migration grants CAN_MIGRATE to the migrated process only.
 */
export function changeRecordedCapabilities(
  { capabilities = {} }: Taint,
  pid: number,
  changes: readonly SetChange[],
  deputySets: CapabilitySets,
): Taint['capabilities'] {
  const name = capabilities[pid] ?? '';
  const changed = applyChanges(effectiveSetsFor(name, pid) ?? deputySets, changes);
  const sets = changed.ok ? changed.value : deputySets;
  return { ...capabilities, [pid]: withRecordChanges(name, pid, { ownerPid: pid, sets }) };
}

/**
 * Adjusts the description that arrives with a tainted tree's images, on the target node. Applies the
 * capabilities, lock and node sets that the home node announced. Drops the tree's own ptys, which the shim
 * would create outside the sandbox.
 */
export function confineDescription(
  frozen: TreeDescription__Output,
  announced: Pick<TreeDescription__Output, 'processes'>,
): TreeDescription__Output {
  const terminals = frozen.terminals && { ...frozen.terminals, internal: [], masterHolders: [] };
  return withHomeSettings({ ...frozen, terminals }, userSettingsOf(announced.processes));
}

/**
 * Returns whether a tree of this home node bypasses homefs, and thus the undo log, while the tree runs on `node`.
 * Having a file server proves nothing, because a tree with sockets keeps its network proxy at home.
 */
export function usesHomeFilesDirectly(
  { self }: { readonly self: { readonly id: number } },
  node: number,
  record: { readonly taint?: Taint | undefined } | undefined,
): boolean {
  return node === self.id && record?.taint === undefined;
}
