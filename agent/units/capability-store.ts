// Capability sets, locks and node sets of processes, kept where the kernel inherits them: in the name of the
// cgroup a process is in.
import { EventEmitter } from 'node:events';
import {
  decodeSets,
  effectiveSetsFor,
  encodeSets,
  type CapabilityRecord,
} from '../../proto/capability-cgroup';
import {
  applyChanges,
  defaultSets,
  hasCapability,
  type CapabilityName,
  type CapabilitySets,
  type SetChange,
  type SetName,
} from '../../proto/capabilities';
import { ok, type CapabilityRequest__Output, type Result } from '../../proto';
import { ANYWHERE, withNodes, type NodeSets } from '../../proto/node-sets';
import { refuse } from '../../proto/errors';
import { Cgroups } from '../linux/cgroups';
import type { NodeProcess } from '../linux/process-table';

/** The sets as messages name them (proto/common.proto, CapabilityChange). */
const SET_NAMES: ReadonlyMap<string, SetName> = new Map([
  ['effective', 'effective'],
  ['permitted', 'permitted'],
  ['inheritable_effective', 'inheritableEffective'],
  ['inheritable_permitted', 'inheritablePermitted'],
]);

/** What a record says besides the capability sets and whose they are. */
type Written = Pick<CapabilityRecord, 'locked' | 'filtered' | 'nodes'>;

const UNWRITTEN: Written = { locked: false, filtered: false, nodes: ANYWHERE };

/** What a command line asks for, taken apart. */
interface Wanted extends Pick<Written, 'locked' | 'nodes'> {
  readonly sets: readonly SetChange[];
}

/** What decides whether a process may move, and where to. */
export interface Rights {
  readonly mayMigrate: boolean;
  readonly locked: boolean;
  readonly nodes: NodeSets;
}

/** By which rule a process moves by itself, or what keeps it from that. */
export interface MoveRule {
  readonly mayMove: boolean;
  /** A sentence without an end. */
  readonly why: string;
}

/** Judges processes that were not given CAN_MIGRATE. */
export interface UnaskedMoves {
  mayMove(process: NodeProcess): boolean;
  verdict(process: NodeProcess): MoveRule;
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
    private readonly isMoving: (process: NodeProcess) => boolean,
    private readonly unaskedMoves: UnaskedMoves,
  ) {
    super();
  }

  private nameOf(process: NodeProcess): string {
    return this.cgroups.recordAt(this.cgroups.pathOf(process.hostPid));
  }

  sets(process: NodeProcess): CapabilitySets {
    return effectiveSetsFor(this.nameOf(process), process.pid) ?? defaultSets();
  }

  private written(process: NodeProcess): Written {
    return decodeSets(this.nameOf(process)) ?? UNWRITTEN;
  }

  isLocked(process: NodeProcess): boolean {
    return this.written(process).locked;
  }

  /** Where this one process may run; a unit may where all its members may. */
  nodeSets(process: NodeProcess): NodeSets {
    return this.written(process).nodes;
  }

  /** All of them in one look. */
  rights(process: NodeProcess): Rights {
    const name = this.nameOf(process);
    const sets = effectiveSetsFor(name, process.pid) ?? defaultSets();
    const { locked, nodes } = decodeSets(name) ?? UNWRITTEN;
    const mayMigrate =
      hasCapability(sets.effective, 'CAN_MIGRATE') ||
      (hasCapability(sets.permitted, 'CAN_MIGRATE') && this.unaskedMoves.mayMove(process));
    return { mayMigrate, locked, nodes };
  }

  mayMigrate(process: NodeProcess): boolean {
    return this.rights(process).mayMigrate;
  }

  /** The same for people, with the reason. */
  moveRule(process: NodeProcess): MoveRule {
    const { effective, permitted } = this.sets(process);
    if (hasCapability(effective, 'CAN_MIGRATE')) return { mayMove: true, why: 'it has CAN_MIGRATE' };
    if (!hasCapability(permitted, 'CAN_MIGRATE'))
      return { mayMove: false, why: 'it has given up CAN_MIGRATE' };
    return this.unaskedMoves.verdict(process);
  }

  /** Applies the changes of one command line together; all or none. */
  change(process: NodeProcess, changes: CapabilityRequest__Output['changes']): Result<CapabilitySets> {
    if (changes.length === 0) return ok(this.sets(process));
    const wanted = this.read(changes, this.written(process));
    if (!wanted.ok) return wanted;
    const sets = applyChanges(this.sets(process), wanted.value.sets);
    if (sets.ok && this.isMoving(process)) return refuse('migration-in-progress', { pid: process.pid });
    if (sets.ok) this.assign(process, sets.value, wanted.value);
    return sets;
  }

  private read(changes: CapabilityRequest__Output['changes'], { locked, nodes }: Written): Result<Wanted> {
    const sets: SetChange[] = [];
    const wanted = { locked, nodes, sets };
    for (const { set, spec } of changes) {
      const which = SET_NAMES.get(set);
      if (set === 'lock' && (spec === 'on' || spec === 'off')) wanted.locked = spec === 'on';
      else if (set === 'allow' || set === 'deny') {
        const changed = withNodes(wanted.nodes, set, spec, this.nodes());
        if (!changed.ok) return changed;
        wanted.nodes = changed.value;
      } else if (which !== undefined) sets.push({ which, spec });
      else return refuse('unknown-capability-set', { name: JSON.stringify(set) });
    }
    return ok(wanted);
  }

  /**
   * Gives a process sets and the rest of a record of its own, what is not named as before; its future
   * children inherit them by being born into its cgroup.
   */
  private assign(process: NodeProcess, sets: CapabilitySets, written: Partial<Written>): void {
    const { locked, filtered, nodes } = { ...this.written(process), ...written };
    const name = encodeSets(process.pid, sets, locked, ++this.serial, filtered, nodes);
    this.cgroups.record(name, process.hostPid);
    this.emit('changed', process);
  }

  /**
   * The same for a process that began without an agent, and for its descendants but those with a record of their own.
   * False: one of them is being moved.
   */
  adopt(unit: readonly NodeProcess[], written: Written, others: readonly CapabilityName[] = []): boolean {
    const [root, ...descendants] = unit;
    if (root === undefined || unit.some(this.isMoving)) return false;
    const cgroupOf = ({ hostPid }: NodeProcess): string | undefined => this.cgroups.pathOf(hostPid);
    const before = cgroupOf(root);
    const heirs = descendants.filter((process) => cgroupOf(process) === before);
    this.makeMigratable(root, written, others);
    const record = cgroupOf(root);
    if (record !== undefined) for (const { hostPid } of heirs) Cgroups.tryAdd(record, hostPid);
    return true;
  }

  /** Removes capability cgroups that have no members left, except those whose members come back to them. */
  collect(kept: ReadonlySet<string>): void {
    for (const path of this.cgroups.recorded()) if (!kept.has(path)) this.cgroups.collect(path);
  }

  /**
   * What krgrun asks for: CAN_MIGRATE, DISTANT_FORK unless it was given up, and `others`, for the
   * process itself and all its descendants. `filtered`: it has put its filter in force.
   */
  makeMigratable(
    process: NodeProcess,
    { locked, filtered, nodes }: Written,
    others: readonly CapabilityName[] = [],
  ): Result<CapabilitySets> {
    const distant = hasCapability(this.sets(process).permitted, 'DISTANT_FORK') ? ['DISTANT_FORK'] : [];
    const spec = `+${['CAN_MIGRATE', ...distant, ...others].join(',')}`;
    const everywhere = (
      ['permitted', 'effective', 'inheritablePermitted', 'inheritableEffective'] as const
    ).map((which) => ({ which, spec }));
    const sets = applyChanges(this.sets(process), everywhere);
    if (sets.ok)
      this.assign(process, sets.value, {
        locked,
        filtered: filtered || this.written(process).filtered,
        nodes,
      });
    return sets;
  }
}
