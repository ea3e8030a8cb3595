// Stores each process's migration settings: the Kerrighed capability sets (such as CAN_MIGRATE; these are not
// Linux capabilities), the user's lock against migration, and the allowed and denied nodes. Together these
// form a record, which is encoded in the name of the process's cgroup. Children therefore inherit the record
// through the kernel.
import { EventEmitter } from 'node:events';
import { decodeSets, encodeSets, setsOfUser, type CapabilityRecord } from '../../../proto/capability-cgroup';
import {
  applyChanges,
  hasCapability,
  type CapabilityName,
  type CapabilitySets,
  type SetChange,
  type SetName,
} from '../../../proto/capabilities';
import { ok, type CapabilityRequest__Output, type Result } from '../../../proto';
import { ANYWHERE, withNodes, type NodeSets } from '../../../proto/node-sets';
import { refuse } from '../../../proto/errors';
import { Cgroups } from '../../platform/linux/cgroups';
import type { NodeProcess } from '../../platform/linux/process-table';

/** Maps the set names in CapabilityChange (proto/common.proto) to property names. */
const SET_NAMES: ReadonlyMap<string, SetName> = new Map([
  ['effective', 'effective'],
  ['permitted', 'permitted'],
  ['inheritable_effective', 'inheritableEffective'],
  ['inheritable_permitted', 'inheritablePermitted'],
]);

/**
 * The fields of a record other than the capability sets and the PID for which the sets were assigned.
 * `locked` forbids migration, and `filtered` means that the process has krgrun's seccomp filter.
 */
type RecordFlags = Pick<CapabilityRecord, 'locked' | 'filtered' | 'nodes'>;

const DEFAULT_FLAGS: RecordFlags = { locked: false, filtered: false, nodes: ANYWHERE };

/** The parsed changes of one command line. */
export interface ParsedChanges extends Pick<RecordFlags, 'locked' | 'nodes'> {
  readonly sets: readonly SetChange[];
}

/** The settings that decide whether a process may migrate, and to which nodes. */
export interface MigrationPermissions {
  readonly mayMigrate: boolean;
  readonly locked: boolean;
  readonly nodes: NodeSets;
}

/** Whether a process may migrate automatically, and why. */
export interface MigrationRule {
  readonly mayMigrate: boolean;
  /** An explanation for the user, without a final period. */
  readonly reason: string;
}

/** Decides whether a process without an effective CAN_MIGRATE may still migrate automatically. */
export interface AutoMigrationPolicy {
  mayMigrate(process: NodeProcess): boolean;
  evaluate(process: NodeProcess): MigrationRule;
  /**
   * Returns why the policy excludes a tree however busy the tree is. Uses no cached verdict.
   *
   * @param cgroup the root's cgroup before the freeze
   */
  whyExcluded(root: NodeProcess, descendants: readonly NodeProcess[], cgroup: string): string | undefined;
}

interface CapabilityStoreEvents {
  /** A process has received a new record. */
  changed: [process: NodeProcess];
}

/** Reads and changes the capability records of the processes on this node. */
export class CapabilityStore extends EventEmitter<CapabilityStoreEvents> {
  // Start from the clock, so that the cgroup names of an earlier agent are not reused for other processes.
  private serial = Date.now() % 1_000_000_000;
  private cachedRecords: Map<NodeProcess, string> | undefined;

  /**
   * @param nodes returns the IDs of all nodes
   * @param isMigrating returns whether a process is frozen or about to be, so that its cgroup must not change
   * @param isHomeGpuInReach returns whether a process runs on its home node, and that node has a GPU
   * @param homeUidOf translates a mapped user's local UID, because a record migrates with its process
   */
  constructor(
    private readonly cgroups: Cgroups,
    private readonly nodes: () => readonly number[],
    private readonly isMigrating: (process: NodeProcess) => boolean,
    private readonly autoMigration: AutoMigrationPolicy,
    private readonly isHomeGpuInReach: (process: NodeProcess) => boolean = () => false,
    private readonly homeUidOf: (uid: number) => number = (uid) => uid,
  ) {
    super();
  }

  /** Returns a process's record in its encoded form, or an empty string if the process has no record. */
  recordNameOf(process: NodeProcess): string {
    const name =
      this.cachedRecords?.get(process) ?? this.cgroups.recordAt(this.cgroups.pathOf(process.outerPid));
    this.cachedRecords?.set(process, name);
    return name;
  }

  /** Reads each process's cgroup only once during `work`, which must be synchronous and must change no record. */
  withCachedRecords<T>(work: () => T): T {
    this.cachedRecords = new Map();
    try {
      return work();
    } finally {
      this.cachedRecords = undefined;
    }
  }

  sets(process: NodeProcess): CapabilitySets {
    return setsOfUser(this.recordNameOf(process), process.pid, this.homeUidOf(process.uid));
  }

  private flagsOf(process: NodeProcess): RecordFlags {
    return decodeSets(this.recordNameOf(process)) ?? DEFAULT_FLAGS;
  }

  isLocked(process: NodeProcess): boolean {
    return this.flagsOf(process).locked;
  }

  /** Returns the nodes on which this process may run. A tree may run only where all its processes may run. */
  nodeSets(process: NodeProcess): NodeSets {
    return this.flagsOf(process).nodes;
  }

  /** Returns whether and where a process may migrate. */
  permissions(process: NodeProcess): MigrationPermissions {
    const name = this.recordNameOf(process);
    const sets = setsOfUser(name, process.pid, this.homeUidOf(process.uid));
    const { locked, nodes } = decodeSets(name) ?? DEFAULT_FLAGS;
    const mayMigrate =
      hasCapability(sets.effective, 'CAN_MIGRATE') ||
      (hasCapability(sets.permitted, 'CAN_MIGRATE') && this.autoMigration.mayMigrate(process));
    return { mayMigrate, locked, nodes };
  }

  mayMigrate(process: NodeProcess): boolean {
    return this.permissions(process).mayMigrate;
  }

  /** Returns whether one of these processes might use its home node's GPU, and must not leave automatically. */
  mightUseHomeGpu(processes: readonly NodeProcess[]): boolean {
    return processes.some(
      (process) => this.isHomeGpuInReach(process) && !hasCapability(this.sets(process).effective, 'NO_GPU'),
    );
  }

  /** Returns the same decision as mayMigrate(), with an explanation for the user. */
  migrationRule(process: NodeProcess): MigrationRule {
    const { effective, permitted } = this.sets(process);
    if (hasCapability(effective, 'CAN_MIGRATE'))
      return { mayMigrate: true, reason: 'the process has CAN_MIGRATE' };
    if (!hasCapability(permitted, 'CAN_MIGRATE'))
      return { mayMigrate: false, reason: 'the process has dropped CAN_MIGRATE' };
    return this.autoMigration.evaluate(process);
  }

  /** Applies the changes of one command line atomically, for the authorized user `callerUid`. */
  change(
    process: NodeProcess,
    callerUid: number,
    changes: CapabilityRequest__Output['changes'],
  ): Result<CapabilitySets> {
    if (changes.length === 0) return ok(this.sets(process));
    const parsed = this.parseChanges(changes, this.flagsOf(process));
    if (!parsed.ok) return parsed;
    const sets = applyChanges(this.sets(process), parsed.value.sets);
    if (sets.ok && this.isMigrating(process)) return refuse('migration-in-progress', { pid: process.pid });
    return sets.ok ? this.assign(process, callerUid, sets.value, parsed.value) : sets;
  }

  /** Parses the changes of one command line, and applies them to a lock and to node sets. */
  private parseChanges(
    changes: CapabilityRequest__Output['changes'],
    { locked, nodes }: Pick<RecordFlags, 'locked' | 'nodes'>,
  ): Result<ParsedChanges> {
    const sets: SetChange[] = [];
    const parsed = { locked, nodes, sets };
    for (const { set, spec } of changes) {
      const setName = SET_NAMES.get(set);
      if (set === 'lock' && (spec === 'on' || spec === 'off')) parsed.locked = spec === 'on';
      else if (set === 'allow' || set === 'deny') {
        const changed = withNodes(parsed.nodes, set, spec, this.nodes());
        if (!changed.ok) return changed;
        parsed.nodes = changed.value;
      } else if (setName !== undefined) sets.push({ setName, spec });
      else return refuse('unknown-capability-set', { name: JSON.stringify(set) });
    }
    return ok(parsed);
  }

  /**
   * Moves a process into a new cgroup that encodes `sets` and `flags`. Omitted flags keep their values.
   * Future children inherit the record by starting in that cgroup.
   *
   * A caller other than root becomes the record's owner. The table may have cached UID 0 for a user's sudo, and
   * a record with that UID would count for every user.
   */
  private assign(
    process: NodeProcess,
    callerUid: number,
    sets: CapabilitySets,
    flags: Partial<RecordFlags>,
  ): Result<CapabilitySets> {
    const { locked, filtered, nodes } = { ...this.flagsOf(process), ...flags };
    const name = encodeSets(
      process.pid,
      sets,
      locked,
      ++this.serial,
      filtered,
      nodes,
      this.homeUidOf(callerUid === 0 ? process.uid : callerUid),
    );
    if (!this.cgroups.assignRecord(name, { outerPid: process.outerPid, startTicks: process.stat.startTicks }))
      return refuse('cgroup-unusable', { pid: process.pid });
    this.emit('changed', process);
    return ok(sets);
  }

  /**
   * Applies makeMigratable() to a tree that started while no agent was running. Descendants that already have
   * a different record keep that record.
   *
   * @returns false if the tree is empty or one of the processes is migrating
   */
  adopt(
    tree: readonly NodeProcess[],
    callerUid: number,
    flags: RecordFlags,
    extraCapabilities: readonly CapabilityName[] = [],
  ): boolean {
    const [root, ...descendants] = tree;
    if (root === undefined || tree.some(this.isMigrating)) return false;
    const cgroupOf = ({ outerPid }: NodeProcess): string | undefined => this.cgroups.pathOf(outerPid);
    const before = cgroupOf(root);
    const heirs = descendants.filter((process) => cgroupOf(process) === before);
    this.makeMigratable(root, callerUid, flags, extraCapabilities);
    const record = cgroupOf(root);
    if (record !== undefined)
      for (const { outerPid, stat } of heirs)
        Cgroups.tryAdd(record, { outerPid, startTicks: stat.startTicks });
    return true;
  }

  /** Removes empty capability cgroups, except for `reservedPaths`, to which frozen processes will return. */
  removeEmptyCgroups(reservedPaths: ReadonlySet<string>): void {
    for (const path of this.cgroups.recordPaths())
      if (!reservedPaths.has(path)) this.cgroups.removeRecordIfEmpty(path);
  }

  /**
   * Grants the capabilities that krgrun requests to a process and its future descendants: CAN_MIGRATE,
   * `extraCapabilities`, and DISTANT_FORK if still permitted. `filtered` records that krgrun has installed
   * its seccomp filter.
   */
  makeMigratable(
    process: NodeProcess,
    callerUid: number,
    { locked, filtered, nodes }: RecordFlags,
    extraCapabilities: readonly CapabilityName[] = [],
  ): Result<CapabilitySets> {
    const distant = hasCapability(this.sets(process).permitted, 'DISTANT_FORK') ? ['DISTANT_FORK'] : [];
    const spec = `+${['CAN_MIGRATE', ...distant, ...extraCapabilities].join(',')}`;
    const changes = (['permitted', 'effective', 'inheritablePermitted', 'inheritableEffective'] as const).map(
      (setName) => ({ setName, spec }),
    );
    const sets = applyChanges(this.sets(process), changes);
    if (!sets.ok) return sets;
    return this.assign(process, callerUid, sets.value, {
      locked,
      filtered: filtered || this.flagsOf(process).filtered,
      nodes,
    });
  }
}
