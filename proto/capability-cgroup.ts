// The capability sets of a process written down as the name of its cgroup. The kernel puts children into
// their parent's cgroup at fork, so that inheritance needs no daemon and misses no process.
import { defaultSets, inheritAtFork, maskOf, type CapabilitySets } from './capabilities';
import { ANYWHERE, decodeNodes, encodeNodes, type NodeSets } from './node-sets';

/** What the name of a capability cgroup says. */
export interface CapabilityRecord {
  /** The process whose sets these are. Every other member of the cgroup is a descendant of it. */
  readonly ownerPid: number;
  readonly sets: CapabilitySets;
  /** A locked process stays where it is, whatever its sets say. */
  readonly locked: boolean;
  /**
   * krgrun's seccomp filter, and no other, was in force when the owner got this record; like the record it is
   * inherited and cannot be lost.
   */
  readonly filtered: boolean;
  /** Where it may run. */
  readonly nodes: NodeSets;
  /** Tells two cgroups of one owner apart: the old one lives on while it has members. */
  readonly serial: number;
}

const SETS = ['e', 'p', 'd', 'i'].map((letter) => `${letter}(?<${letter}>[0-7]{1,10})`).join('\\.');
const NAME = new RegExp(
  `^${SETS}\\.l(?<l>[01])(?<f>\\.f1)?(?:\\.a(?<a>[0-9a-f]{1,64}))?(?:\\.n(?<n>[0-9a-f]{1,64}))?@(?<owner>[1-9]\\d{0,9})\\.(?<serial>\\d{1,10})$`,
);

/**
 * The directory name for a process's sets. The letters are krgcapset's options: e effective, p permitted, d
 * inheritable effective, i inheritable permitted; l is the lock, f1 krgrun's seccomp filter, a the only nodes
 * it may run on, n those it may not.
 */
export function encodeSets(
  ownerPid: number,
  sets: CapabilitySets,
  locked: boolean,
  serial: number,
  filtered = false,
  nodes: NodeSets = ANYWHERE,
): string {
  const { effective, permitted, inheritableEffective, inheritablePermitted } = sets;
  const ownSets = `e${octal(effective)}.p${octal(permitted)}`;
  const inheritable = `d${octal(inheritableEffective)}.i${octal(inheritablePermitted)}`;
  return `${ownSets}.${inheritable}.l${locked ? 1 : 0}${filtered ? '.f1' : ''}${encodeNodeSet('a', nodes.allow)}${encodeNodeSet('n', nodes.deny)}@${ownerPid}.${serial}`;
}

/** What a directory name says, or undefined when it is not a name `encodeSets` writes. */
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
    serial: Number(groups['serial']),
  };
}

/**
 * The sets of one member of the cgroup, or undefined when the name is no capability cgroup's. The owner has
 * them as written; anyone else was forked from it, directly or not, and has what a child inherits: inheriting
 * again changes nothing, so the depth does not matter.
 */
export function effectiveSetsFor(name: string, pid: number): CapabilitySets | undefined {
  const record = decodeSets(name);
  if (record === undefined) return undefined;
  return pid === record.ownerPid ? record.sets : inheritAtFork(record.sets);
}

/**
 * The name with CAN_MIGRATE for its owner and what he starts, for who moves by itself and was not given it; `name`
 * is empty for who has no record yet. Who has given it up stays without.
 */
export function withMigration(name: string, ownerPid: number): string {
  const record = decodeSets(name);
  const sets = record?.sets ?? defaultSets();
  const canMigrate = maskOf(['CAN_MIGRATE']);
  const effective = sets.effective | (canMigrate & sets.permitted);
  const inheritableEffective = sets.inheritableEffective | (canMigrate & sets.inheritablePermitted);
  return withChanges(record, ownerPid, { sets: { ...sets, effective, inheritableEffective } });
}

/** The same with krgrun's filter, for a unit that has it as a whole from now on. */
export function withFilter(name: string, ownerPid: number): string {
  return withChanges(decodeSets(name), ownerPid, { filtered: true });
}

function withChanges(
  record: CapabilityRecord | undefined,
  pid: number,
  changes: Partial<CapabilityRecord>,
): string {
  const { ownerPid, sets, locked, serial, filtered, nodes } = {
    ...{ ownerPid: pid, sets: defaultSets(), locked: false, serial: 0, filtered: false, nodes: ANYWHERE },
    ...record,
    ...changes,
  };
  return encodeSets(ownerPid, sets, locked, serial, filtered, nodes);
}

function encodeNodeSet(letter: string, nodes: readonly number[] | undefined): string {
  return nodes === undefined ? '' : `.${letter}${encodeNodes(nodes)}`;
}

function octal(mask: number): string {
  return mask.toString(8);
}
