// Tracks all copies of each migrated process in the simulation: running, frozen on the source, paused on the
// target, or replaced by a deputy (the stand-in on the home node). Each migration creates a copy with a
// higher generation. Enforces the safety invariants of the migration protocol:
// - At most one copy runs.
// - No copy runs after the process has ended.
// - A copy never runs after a newer generation has run.
// - A process is lost only through a power loss, or a long outage of a node or of the network.
import type { EndReason, KernelCopy } from '../../protocol/model/messages';
import type { InvariantChecker } from '../checks/invariants';
import type { Process } from '../machines/process';
import { Outages } from '../checks/outages';
import type { World } from '../world';

export interface Copy {
  readonly pid: number;
  readonly node: number;
  readonly generation: number;
  state: KernelCopy['state'];
  /** The memory that the copy occupies while frozen or paused. The Machine accounts for a running copy. */
  reservedBytes: number;
}

/**
 * The shortest outage that justifies declaring a node dead. The protocol's timeout is one minute, but the
 * observed silence also includes the intervals between `join` and `where` polls, and any lost polls.
 */
const MIN_OUTAGE_US = 40_000_000;

export class Copies {
  private readonly byPid = new Map<number, Copy[]>();
  /** The time of each node's last power loss. */
  private readonly lostUs = new Map<number, number>();
  /** The history of agent crashes, stalls, clogs (added network delay) and network partitions. */
  readonly outages = new Outages();

  constructor(
    private readonly world: World,
    private readonly invariants: InvariantChecker,
    private readonly lose: (process: Process) => void,
  ) {}

  find(pid: number, node: number, generation: number): Copy | undefined {
    return this.byPid.get(pid)?.find((copy) => copy.node === node && copy.generation === generation);
  }

  add(pid: number, node: number, generation: number, state: Copy['state'], reservedBytes: number): Copy {
    const copy: Copy = { pid, node, generation, state, reservedBytes };
    const copies = this.byPid.get(pid);
    if (copies === undefined) this.byPid.set(pid, [copy]);
    else copies.push(copy);
    this.reserveMemory(node, reservedBytes);
    return copy;
  }

  /** Changes the state of a copy, and adjusts its memory reservation to `reservedBytes`. */
  setState(copy: Copy, state: Copy['state'], reservedBytes: number): void {
    this.reserveMemory(copy.node, reservedBytes - copy.reservedBytes);
    copy.state = state;
    copy.reservedBytes = reservedBytes;
  }

  remove(copy: Copy): void {
    const copies = (this.byPid.get(copy.pid) ?? []).filter((other) => other !== copy);
    if (copies.length > 0) this.byPid.set(copy.pid, copies);
    else this.byPid.delete(copy.pid);
    this.setState(copy, copy.state, 0);
  }

  /** Returns all copies on a node, which a restarted agent would find in the kernel. */
  onNode(node: number): Copy[] {
    return [...this.byPid.values()].flatMap((copies) => copies.filter((copy) => copy.node === node));
  }

  /** Returns the copies of one process on a node. */
  onNodeOf(pid: number, node: number): Copy[] {
    return (this.byPid.get(pid) ?? []).filter((copy) => copy.node === node);
  }

  /** Checks that a copy may start running. Throws a SimulationError if running would violate an invariant. */
  checkRun(process: Process, node: number, generation: number): void {
    const description = `process ${process.pid} starts running on n${node} in generation ${generation}`;
    if (process.runningAt !== 0)
      this.invariants.fail(
        `${description} while it runs on n${process.runningAt} in generation ${process.generation}`,
      );
    if (process.state === 'ended' || process.state === 'lost')
      this.invariants.fail(`${description} after it was ${process.state}`);
    if (generation < process.generation)
      this.invariants.fail(`${description} after it ran in generation ${process.generation}`);
    process.isLossExcused = false; // the process has survived any earlier node failure
  }

  /**
   * Handles the removal of a copy that held the process's state. If no other such copy remains, marks the
   * process as lost, and throws a SimulationError unless a failure justifies the loss.
   */
  onCopyLost(process: Process, node: number, reason: EndReason | 'node-lost'): void {
    if (process.state === 'ended' || process.state === 'lost' || this.hasData(process)) return;
    if (!process.isLossExcused) this.checkAbandonAllowed(process, node, reason);
    this.world.trace(node, () => `lost: ${process.pid} (${reason})`);
    this.lose(process);
  }

  /**
   * Removes all copies on a node that has lost power. Affected processes that do not run elsewhere may now
   * legitimately lose their remaining copies too.
   *
   * @param running the processes that were running or sleeping on the node
   */
  nodeLost(node: number, running: readonly Process[]): void {
    this.lostUs.set(node, this.world.nowUs);
    const copies = this.onNode(node);
    for (const copy of copies) {
      copy.reservedBytes = 0; // the power loss already cleared the machine's memory
      this.remove(copy);
    }
    // A deputy holds none of the process's state, so losing only the deputy is no blanket excuse. The remote
    // copy may then be killed only for the reasons that checkAbandonAllowed accepts.
    const withData = copies.filter(({ state }) => state !== 'deputy' && state !== 'exited');
    const touched = new Set([...withData.map(({ pid }) => this.world.processes.get(pid)), ...running]);
    for (const process of touched) {
      // A process that runs on another node does not need the lost copy.
      if (process === undefined || process.runningAt !== 0) continue;
      // applies to a lost paused copy too, because the home node may be about to commit to that copy
      process.isLossExcused = true;
      this.onCopyLost(process, node, 'node-lost');
    }
  }

  // A change in memory use invalidates the machine's queued FINISH event, so the event must be rescheduled.
  private reserveMemory(node: number, bytes: number): void {
    if (bytes === 0) return;
    this.world.machine(node).reserve(bytes, this.world.nowUs);
    this.world.reschedule(node);
  }

  private hasData({ pid, runningAt, state }: Process): boolean {
    return (
      runningAt !== 0 ||
      state === 'starting' ||
      (this.byPid.get(pid) ?? []).some(
        ({ state: copyState }) => copyState === 'running' || copyState === 'frozen' || copyState === 'paused',
      )
    );
  }

  // Checks the loss of a process that has no excuse from a lost copy. The protocol may kill a process in two
  // cases. First, the home node lost power and the deputy, and so ends the remote copy. Second, one of the
  // two nodes timed out, after recent outages of the other node or of the network that total more than
  // `MIN_OUTAGE_US`. An earlier power loss of the remote node counts only as such an outage, because that
  // failure destroyed only the copies present at the time.
  private checkAbandonAllowed(
    { pid, home, startedUs }: Process,
    node: number,
    reason: EndReason | 'node-lost',
  ): void {
    const isRule = reason === 'home-lost' || reason === 'unknown-at-home' || reason === 'ended-at-home';
    const { nowUs } = this.world;
    const other = reason === 'home-lost' ? home : node;
    const wasHomeLost = (this.lostUs.get(home) ?? -1) >= startedUs;
    const outageUs = this.outages.recentUs(other, nowUs) + this.outages.recentUs(0, nowUs);
    const isExcused = wasHomeLost || outageUs > MIN_OUTAGE_US;
    if (!isRule || !isExcused)
      this.invariants.fail(
        `process ${pid} was lost on n${node} (${reason}), although neither n${node} nor its home node n${home} failed`,
      );
    if (!wasHomeLost) this.world.counters.abandoned += 1;
  }
}
