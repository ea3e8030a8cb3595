// Keeps direct signals from reaching a copy of a process that is about to be discarded. Most signals for a guest
// go to its deputy on the home node, which retransmits them across migrations. A process that a guest has
// forked has no deputy, so `krgkill` signals the process or its group directly on the remote node. Such a
// signal would be lost if it reached the source's copy after the dump, or the target's copy before a rollback.
// The same holds for a change of priority.
import type { AgentContext } from '../../context';
import { readStat } from '../../platform/linux/proc/proc';
import { hasPid, identifyProcesses, type StartedProcess } from '../../platform/linux/proc/process-ref';
import type { FrozenTree, FrozenTrees } from './frozen-trees';

interface GuestName {
  readonly pid: number;
  readonly generation: number;
}

/** Tells senders which guests are migrating, and makes a dump wait for the signals that are being sent. */
export class DirectSignals {
  /** The deliveries in progress, each with the root PIDs of the guests that it may affect. */
  private readonly deliveries = new Map<Promise<unknown>, ReadonlySet<number>>();
  private readonly leaving = new WeakSet<FrozenTree>();
  /** The discarded copies, by outer PID. Each discard removes the entries of reaped copies. */
  private readonly discarded = new Map<number, StartedProcess>();

  constructor(
    private readonly agent: Pick<AgentContext, 'cgroups' | 'guests'>,
    private readonly frozen: FrozenTrees,
    /** Whether a tree with this root PID is arriving, and is not committed yet. */
    private readonly isArriving: (pid: number) => boolean,
  ) {
    agent.guests.on('discarding', (outerPids) => {
      for (const copy of this.discarded.values()) if (!hasPid(copy)) this.discarded.delete(copy.outerPid);
      for (const copy of identifyProcesses(outerPids)) this.discarded.set(copy.outerPid, copy);
    });
  }

  /** Returns whether a process belongs to a guest that is leaving this node, or is not committed here yet. */
  isInTransit(outerPid: number): boolean {
    const guest = this.guestOf(outerPid);
    // A negative generation marks the processes that a former guest has left behind.
    if (guest === undefined || guest.generation < 0) return false;
    // Other zombies do not count: the unreaped child of a left-behind daemon keeps the former guest's cgroup forever.
    if (!this.isRunning(guest))
      return this.isArriving(guest.pid) || (this.isDiscarded(outerPid) && readStat(outerPid)?.state === 'Z');
    const tree = this.frozen.get(guest.pid);
    return (
      tree !== undefined && !tree.record.isOriginal && (this.leaving.has(tree) || tree.isAdopted === true)
    );
  }

  /**
   * Returns whether a process may die without a further `discarding` event while the program continues on
   * another node. The result is true for an uncommitted copy and for a discarded copy.
   */
  isProvisional(outerPid: number): boolean {
    if (this.isDiscarded(outerPid)) return true;
    const guest = this.guestOf(outerPid);
    return (
      guest !== undefined && guest.generation >= 0 && !this.isRunning(guest) && this.isArriving(guest.pid)
    );
  }

  /**
   * Makes the next dump of the processes' guests wait for `delivery`. Call in the same turn of the event loop as
   * `isInTransit`.
   */
  track<T>(outerPids: readonly number[], delivery: Promise<T>): Promise<T> {
    this.deliveries.set(
      delivery,
      new Set(outerPids.flatMap((outerPid) => this.guestOf(outerPid)?.pid ?? [])),
    );
    return delivery.finally(() => this.deliveries.delete(delivery));
  }

  /**
   * Marks a frozen tree as in transit, until the tree is rolled back or discarded. Resolves when the earlier
   * signals are pending in the tree, so that a dump includes them. Never rejects.
   */
  beginDeparture(tree: FrozenTree): Promise<unknown> {
    this.leaving.add(tree);
    const affecting = [...this.deliveries].filter(([, guestPids]) => guestPids.has(tree.record.pid));
    return Promise.allSettled(affecting.map(([delivery]) => delivery));
  }

  private isDiscarded(outerPid: number): boolean {
    const copy = this.discarded.get(outerPid);
    return copy !== undefined && hasPid(copy);
  }

  private isRunning({ pid, generation }: GuestName): boolean {
    return this.agent.guests.get(pid)?.record.generation === generation;
  }

  private guestOf(outerPid: number): GuestName | undefined {
    const match = /^guests\/(\d+)\.(-?\d+)/.exec(this.agent.cgroups.nameOf(outerPid) ?? '');
    return match === null ? undefined : { pid: Number(match[1]), generation: Number(match[2]) };
  }
}
