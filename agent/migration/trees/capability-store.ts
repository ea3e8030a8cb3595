// Capability sets, locks and node sets of processes, kept where the kernel inherits them: in the name of the
// cgroup a process is in.
import { EventEmitter } from 'node:events';
import {
  decodeSets,
  effectiveSetsFor,
  encodeSets,
  type CapabilityRecord,
} from '../../../proto/capability-cgroup';
import {
  applyChanges,
  defaultSets,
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

/** The sets as messages name them (proto/common.proto, CapabilityChange). */
const SET_NAMES: ReadonlyMap<string, SetName> = new Map([
  ['effective', 'effective'],
  ['permitted', 'permitted'],
  ['inheritable_effective', 'inheritableEffective'],
  ['inheritable_permitted', 'inheritablePermitted'],
]);

/** What a record says besides the capability sets and whose they are. */
type RecordFlags = Pick<CapabilityRecord, 'locked' | 'filtered' | 'nodes'>;

const DEFAULT_FLAGS: RecordFlags = { locked: false, filtered: false, nodes: ANYWHERE };

/** What a command line asks for, taken apart. */
interface ParsedChanges extends Pick<RecordFlags, 'locked' | 'nodes'> {
  readonly sets: readonly SetChange[];
}

/** What decides whether a process may move, and where to. */
export interface MigrationPermissions {
  readonly mayMigrate: boolean;
  readonly locked: boolean;
  readonly nodes: NodeSets;
}

/** By which rule a process moves by itself, or what keeps it from that. */
export interface MigrationRule {
  readonly mayMigrate: boolean;
  /** A sentence without an end. */
  readonly reason: string;
}

/** Judges processes that were not given CAN_MIGRATE. */
export interface AutoMigrationPolicy {
  mayMigrate(process: NodeProcess): boolean;
  evaluate(process: NodeProcess): MigrationRule;
}

interface CapabilityStoreEvents {
  /** A process was given another record. */
  changed: [process: NodeProcess];
}

export class CapabilityStore extends EventEmitter<CapabilityStoreEvents> {
  // names of an earlier agent's cgroups must not be made again for other members
  private serial = Date.now() % 1_000_000_000;

  /**
   * `nodes`: the ids of all nodes; `isMoving`: whether a process is frozen, or about to be, and its cgroup is
   * not to be touched.
   */
  constructor(
    private readonly cgroups: Cgroups,
    private readonly nodes: () => readonly number[],
    private readonly isMigrating: (process: NodeProcess) => boolean,
    private readonly autoMigration: AutoMigrationPolicy,
  ) {
    super();
  }

  private recordNameOf(process: NodeProcess): string {
    return this.cgroups.recordAt(this.cgroups.pathOf(process.outerPid));
  }

  sets(process: NodeProcess): CapabilitySets {
    return effectiveSetsFor(this.recordNameOf(process), process.pid) ?? defaultSets();
  }

  private flagsOf(process: NodeProcess): RecordFlags {
    return decodeSets(this.recordNameOf(process)) ?? DEFAULT_FLAGS;
  }

  isLocked(process: NodeProcess): boolean {
    return this.flagsOf(process).locked;
  }

  /** Where this one process may run; a unit may where all its members may. */
  nodeSets(process: NodeProcess): NodeSets {
    return this.flagsOf(process).nodes;
  }

  /** All of them in one look. */
  permissions(process: NodeProcess): MigrationPermissions {
    const name = this.recordNameOf(process);
    const sets = effectiveSetsFor(name, process.pid) ?? defaultSets();
    const { locked, nodes } = decodeSets(name) ?? DEFAULT_FLAGS;
    const mayMigrate =
      hasCapability(sets.effective, 'CAN_MIGRATE') ||
      (hasCapability(sets.permitted, 'CAN_MIGRATE') && this.autoMigration.mayMigrate(process));
    return { mayMigrate, locked, nodes };
  }

  mayMigrate(process: NodeProcess): boolean {
    return this.permissions(process).mayMigrate;
  }

  /** The same for people, with the reason. */
  migrationRule(process: NodeProcess): MigrationRule {
    const { effective, permitted } = this.sets(process);
    if (hasCapability(effective, 'CAN_MIGRATE'))
      return { mayMigrate: true, reason: 'the process has CAN_MIGRATE' };
    if (!hasCapability(permitted, 'CAN_MIGRATE'))
      return { mayMigrate: false, reason: 'the process has dropped CAN_MIGRATE' };
    return this.autoMigration.evaluate(process);
  }

  /** Applies the changes of one command line together; all or none. */
  change(process: NodeProcess, changes: CapabilityRequest__Output['changes']): Result<CapabilitySets> {
    if (changes.length === 0) return ok(this.sets(process));
    const parsed = this.parseChanges(changes, this.flagsOf(process));
    if (!parsed.ok) return parsed;
    const sets = applyChanges(this.sets(process), parsed.value.sets);
    if (sets.ok && this.isMigrating(process)) return refuse('migration-in-progress', { pid: process.pid });
    if (sets.ok) this.assign(process, sets.value, parsed.value);
    return sets;
  }

  private parseChanges(
    changes: CapabilityRequest__Output['changes'],
    { locked, nodes }: RecordFlags,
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
   * Gives a process sets and the rest of a record of its own, what is not named as before; its future
   * children inherit them by being born into its cgroup.
   */
  private assign(process: NodeProcess, sets: CapabilitySets, flags: Partial<RecordFlags>): void {
    const { locked, filtered, nodes } = { ...this.flagsOf(process), ...flags };
    const name = encodeSets(process.pid, sets, locked, ++this.serial, filtered, nodes);
    this.cgroups.assignRecord(name, process.outerPid);
    this.emit('changed', process);
  }

  /**
   * The same for a process that began without an agent, and for its descendants but those with a record of their own.
   * False: one of them is being moved.
   */
  adopt(
    tree: readonly NodeProcess[],
    flags: RecordFlags,
    extraCapabilities: readonly CapabilityName[] = [],
  ): boolean {
    const [root, ...descendants] = tree;
    if (root === undefined || tree.some(this.isMigrating)) return false;
    const cgroupOf = ({ outerPid }: NodeProcess): string | undefined => this.cgroups.pathOf(outerPid);
    const before = cgroupOf(root);
    const heirs = descendants.filter((process) => cgroupOf(process) === before);
    this.makeMigratable(root, flags, extraCapabilities);
    const record = cgroupOf(root);
    if (record !== undefined) for (const { outerPid } of heirs) Cgroups.tryAdd(record, outerPid);
    return true;
  }

  /** Removes capability cgroups that have no members left, except those whose members come back to them. */
  removeEmptyCgroups(reservedPaths: ReadonlySet<string>): void {
    for (const path of this.cgroups.recordPaths())
      if (!reservedPaths.has(path)) this.cgroups.removeRecordIfEmpty(path);
  }

  /**
   * What krgrun asks for: CAN_MIGRATE, DISTANT_FORK unless it was given up, and `others`, for the
   * process itself and all its descendants. `filtered`: it has put its filter in force.
   */
  makeMigratable(
    process: NodeProcess,
    { locked, filtered, nodes }: RecordFlags,
    extraCapabilities: readonly CapabilityName[] = [],
  ): Result<CapabilitySets> {
    const distant = hasCapability(this.sets(process).permitted, 'DISTANT_FORK') ? ['DISTANT_FORK'] : [];
    const spec = `+${['CAN_MIGRATE', ...distant, ...extraCapabilities].join(',')}`;
    const changes = (['permitted', 'effective', 'inheritablePermitted', 'inheritableEffective'] as const).map(
      (setName) => ({ setName, spec }),
    );
    const sets = applyChanges(this.sets(process), changes);
    if (sets.ok)
      this.assign(process, sets.value, {
        locked,
        filtered: filtered || this.flagsOf(process).filtered,
        nodes,
      });
    return sets;
  }
}
