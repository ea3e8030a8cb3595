// Every copy of every process that was ever moved, and the rules that no protocol may break: at most one
// runs, none after its end, an old one never again, and none is lost unless a node is.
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
  /** Memory it takes while it is not the one that runs. */
  reservedBytes: number;
}

/**
 * The product's own minute of silence, less what passes between two joins and two questions, and what is lost
 * of them.
 */
const MIN_OUTAGE_US = 40_000_000;

export class Copies {
  private readonly byPid = new Map<number, Copy[]>();
  /** When each node last went down, in microseconds. */
  private readonly lostUs = new Map<number, number>();
  /** Which agents were dead, still or clogged, and when something was cut. */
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

  /** It is something else now, and takes this much memory beside what runs. */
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

  /** What the kernel of a node shows to an agent that starts there. */
  onNode(node: number): Copy[] {
    return [...this.byPid.values()].flatMap((copies) => copies.filter((copy) => copy.node === node));
  }

  /** Copies of one process on a node. */
  onNodeOf(pid: number, node: number): Copy[] {
    return (this.byPid.get(pid) ?? []).filter((copy) => copy.node === node);
  }

  /** A copy is about to run; throws when it must not. */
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
    process.isLossExcused = false; // it has survived whatever was lost
  }

  /** A copy with data in it is gone; when it was the last one the process is lost, which takes a reason. */
  onCopyLost(process: Process, node: number, reason: EndReason | 'node-lost'): void {
    if (process.state === 'ended' || process.state === 'lost' || this.hasData(process)) return;
    if (!process.isLossExcused) this.checkAbandonAllowed(process, node, reason);
    this.world.trace(node, () => `lost: ${process.pid} (${reason})`);
    this.lose(process);
  }

  /**
   * A node lost power: what was on it is no more. `running`: processes that ran or slept there. What is left
   * of them elsewhere may go, too.
   */
  nodeLost(node: number, running: readonly Process[]): void {
    this.lostUs.set(node, this.world.nowUs);
    const copies = this.onNode(node);
    for (const copy of copies) {
      copy.reservedBytes = 0; // its memory went with it
      this.remove(copy);
    }
    // With a deputy alone nothing of the program was lost: what its home then does to it elsewhere has to be
    // by the rules.
    const withData = copies.filter(({ state }) => state !== 'deputy' && state !== 'exited');
    const touched = new Set([...withData.map(({ pid }) => this.world.processes.get(pid)), ...running]);
    for (const process of touched) {
      // one that runs elsewhere has lost what it does not need
      if (process === undefined || process.runningAt !== 0) continue;
      process.isLossExcused = true; // also of a held copy, which its home may be about to commit to
      this.onCopyLost(process, node, 'node-lost');
    }
  }

  // Every change of memory makes what is known of who ends when void, so it has to be said anew.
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

  // By the product's rule a node unheard for a minute is lost, even if who gives up stood still itself. A
  // home that went down lost its deputy and ends the body; a host that went down lost what it had then.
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
