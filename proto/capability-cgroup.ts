// Encodes a process's capability sets (Kerrighed's permissions, see capabilities.ts) in the name of its
// cgroup. The kernel puts each child into its parent's cgroup at fork, so inheritance needs no daemon and
// misses no process.
import { defaultSets, hasCapability, inheritAtFork, maskOf, type CapabilitySets } from './capabilities';
import { ANYWHERE, decodeNodes, encodeNodes, intersectNodeSets, type NodeSets } from './node-sets';

/** The data encoded in the name of a capability cgroup. */
export interface CapabilityRecord {
  /** The process to which the sets belong. Every other process in the cgroup descends from this process. */
  readonly ownerPid: number;
  readonly sets: CapabilitySets;
  /** A locked process stays on its node, regardless of its capabilities. */
  readonly locked: boolean;
  /**
   * True if krgrun's seccomp filter, and no other filter, was installed when the owner got this record. The
   * filter is inherited and cannot be removed, so the owner's later descendants have the filter too.
   */
  readonly filtered: boolean;
  /** The nodes on which the process may run. */
  readonly nodes: NodeSets;
  /**
   * The user for whom the granted capabilities count. A process keeps its cgroup when it becomes another user,
   * as through sudo, and that user has not agreed to migrations or checkpoints. Absent if the record was made for
   * root's process, and then counts for every user.
   */
  readonly ownerUid?: number;
  /** Distinguishes two cgroups of the same owner. An old cgroup exists as long as it contains processes. */
  readonly serial: number;
}

const PLACEMENT_CAPABILITIES = maskOf(['CAN_MIGRATE']);
const SETS = ['e', 'p', 'd', 'i'].map((letter) => `${letter}(?<${letter}>[0-7]{1,10})`).join('\\.');
const NAME = new RegExp(
  `^${SETS}\\.l(?<l>[01])(?<f>\\.f1)?(?:\\.a(?<a>[0-9a-f]{1,64}))?(?:\\.n(?<n>[0-9a-f]{1,64}))?(?:\\.u(?<u>[1-9]\\d{0,9}))?@(?<owner>[1-9]\\d{0,9})\\.(?<serial>\\d{1,10})$`,
);

/**
 * Builds the cgroup's directory name. The first four letters are krgcapset's options: e for effective, p for
 * permitted, d for inheritable effective, and i for inheritable permitted. Then l is the lock, f1 marks
 * krgrun's seccomp filter, a lists the allowed nodes, n lists the denied nodes, and u is `ownerUid`.
 */
export function encodeSets(
  ownerPid: number,
  sets: CapabilitySets,
  locked: boolean,
  serial: number,
  filtered = false,
  { allow, deny }: NodeSets = ANYWHERE,
  ownerUid = 0,
): string {
  const { effective, permitted, inheritableEffective, inheritablePermitted } = sets;
  const ownSets = `e${octal(effective)}.p${octal(permitted)}`;
  const inheritable = `d${octal(inheritableEffective)}.i${octal(inheritablePermitted)}`;
  const flags = `l${locked ? 1 : 0}${filtered ? '.f1' : ''}`;
  const placement = `${encodeNodeSet('a', allow)}${encodeNodeSet('n', deny)}${ownerUid === 0 ? '' : `.u${ownerUid}`}`;
  return `${ownSets}.${inheritable}.${flags}${placement}@${ownerPid}.${serial}`;
}

/** Parses a name built by `encodeSets`. Returns undefined for any other name. */
export function decodeSets(name: string): CapabilityRecord | undefined {
  const groups = NAME.exec(name)?.groups;
  if (groups === undefined) return undefined;
  const mask = (letter: string): number => Number.parseInt(groups[letter] ?? '', 8);
  const sets: CapabilitySets = {
    effective: mask('e'),
    permitted: mask('p'),
    inheritableEffective: mask('d'),
    inheritablePermitted: mask('i'),
  };
  const nodes = {
    ...(groups['a'] === undefined ? {} : { allow: decodeNodes(groups['a']) }),
    ...(groups['n'] === undefined ? {} : { deny: decodeNodes(groups['n']) }),
  };
  return {
    ownerPid: Number(groups['owner']),
    sets,
    locked: groups['l'] === '1',
    filtered: groups['f'] !== undefined,
    nodes,
    ...(groups['u'] === undefined ? {} : { ownerUid: Number(groups['u']) }),
    serial: Number(groups['serial']),
  };
}

/**
 * Returns the sets of one process in the cgroup, or undefined if the name is not that of a capability cgroup.
 * The owner has the encoded sets. Every other process descends from the owner and has the inherited sets.
 * Inheritance is idempotent, so the depth does not matter.
 */
export function effectiveSetsFor(name: string, pid: number): CapabilitySets | undefined {
  const record = decodeSets(name);
  if (record === undefined) return undefined;
  return pid === record.ownerPid ? record.sets : inheritAtFork(record.sets);
}

/** Returns whether a record's capabilities count for a process of this user; see `ownerUid`. */
export function isRecordOf(record: CapabilityRecord | undefined, uid: number): boolean {
  return (record?.ownerUid ?? uid) === uid;
}

/**
 * Like `effectiveSetsFor`, but without the capabilities that another user than `uid` has put into effect.
 * Returns the default sets for a process outside a capability cgroup.
 */
export function setsOfUser(name: string, pid: number, uid: number): CapabilitySets {
  const sets = effectiveSetsFor(name, pid) ?? defaultSets();
  if (isRecordOf(decodeSets(name), uid)) return sets;
  const defaults = defaultSets();
  return {
    ...sets,
    effective: sets.effective & defaults.effective,
    inheritableEffective: sets.inheritableEffective & defaults.inheritableEffective,
  };
}

/**
 * Returns the cgroup name with CAN_MIGRATE added for the owner and its descendants. Used for processes that
 * migrate automatically without having been given the capability. CAN_MIGRATE is not added where it was
 * removed from the permitted set.
 *
 * @param name the current cgroup name, or empty if the process has no capability cgroup yet
 * @param ownerUid the tree's user, who does not take over the capabilities of another user's record
 */
export function withMigration(name: string, ownerPid: number, ownerUid = 0): string {
  const record = decodeSets(name);
  const sets = setsOfUser(name, record?.ownerPid ?? ownerPid, ownerUid);
  const canMigrate = maskOf(['CAN_MIGRATE']);
  const effective = sets.effective | (canMigrate & sets.permitted);
  const inheritableEffective = sets.inheritableEffective | (canMigrate & sets.inheritablePermitted);
  return withChanges(record, ownerPid, { sets: { ...sets, effective, inheritableEffective }, ownerUid });
}

/**
 * Returns the cgroup name with the flag for krgrun's seccomp filter set. Used when all processes of a tree
 * will have the filter after a restore.
 */
export function withFilter(name: string, ownerPid: number): string {
  return withChanges(decodeSets(name), ownerPid, { filtered: true });
}

/**
 * Returns the one cgroup name for all processes of a restarted tree. The name is that of the root, which comes first
 * in `processes`, plus the restrictions of every other record: the lock, the node sets, and the lack of CAN_MIGRATE.
 * A restart thus lets no process go to a node from which the user had barred that process.
 *
 * The flag for krgrun's seccomp filter stays only if every process has the flag. A process without the filter could
 * otherwise confine a child with another filter, which the agent would take for krgrun's.
 */
export function nameForRestart(
  processes: readonly { readonly pid: number; readonly capabilities: string }[],
): string {
  const { pid = 0, capabilities: rootName = '' } = processes[0] ?? {};
  const root = recordOrDefault(decodeSets(rootName), pid);
  const combined = processes
    .filter(({ capabilities }) => capabilities !== rootName)
    .reduce((record, process) => withRestrictionsOf(record, process), root);
  const name = withChanges(combined, pid, {});
  return name === withChanges(root, pid, {}) ? rootName : name;
}

// Changes only the inheritable sets, which apply to every process in the cgroup except the owner.
function withRestrictionsOf(
  record: CapabilityRecord,
  { pid, capabilities }: { readonly pid: number; readonly capabilities: string },
): CapabilityRecord {
  const other = recordOrDefault(decodeSets(capabilities), pid);
  const { effective, permitted } = effectiveSetsFor(capabilities, pid) ?? other.sets;
  const inherited = inheritAtFork(other.sets);
  const keptOf = (mask: number): number => mask | ~PLACEMENT_CAPABILITIES;
  return {
    ...record,
    sets: {
      ...record.sets,
      inheritableEffective: record.sets.inheritableEffective & keptOf(effective & inherited.effective),
      inheritablePermitted: record.sets.inheritablePermitted & keptOf(permitted & inherited.permitted),
    },
    locked: record.locked || other.locked,
    filtered: record.filtered && other.filtered,
    nodes: intersectNodeSets([record.nodes, other.nodes]),
  };
}

/** Returns the cgroup name with the given fields replaced. `name` is empty for a process without a record. */
export function withRecordChanges(name: string, pid: number, changes: Partial<CapabilityRecord>): string {
  return withChanges(decodeSets(name), pid, changes);
}

function withChanges(
  record: CapabilityRecord | undefined,
  pid: number,
  changes: Partial<CapabilityRecord>,
): string {
  const { ownerPid, sets, locked, serial, filtered, nodes, ownerUid } = {
    ...recordOrDefault(record, pid),
    ...changes,
  };
  return encodeSets(ownerPid, sets, locked, serial, filtered, nodes, ownerUid);
}

function recordOrDefault(record: CapabilityRecord | undefined, ownerPid: number): CapabilityRecord {
  return (
    record ?? { ownerPid, sets: defaultSets(), locked: false, serial: 0, filtered: false, nodes: ANYWHERE }
  );
}

function encodeNodeSet(letter: string, nodes: readonly number[] | undefined): string {
  return nodes === undefined ? '' : `.${letter}${encodeNodes(nodes)}`;
}

function octal(mask: number): string {
  return mask.toString(8);
}

/** Returns whether any process of a tree has SURVIVE. A job may migrate as part of its parent's tree. */
export function containsJob({
  processes = [],
}: {
  readonly processes?: readonly { readonly capabilities?: string; readonly pid?: number }[];
}): boolean {
  return processes.some(({ capabilities = '', pid = 0 }) =>
    hasCapability(effectiveSetsFor(capabilities, pid)?.effective ?? 0, 'SURVIVE'),
  );
}
