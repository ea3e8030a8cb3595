// Invariant checker for the migration protocol simulation (fault-scenario.ts). The checker observes the
// nodes' kernels and disks, not the agents' beliefs, and requires at every instant that:
// - At most one copy of a program runs.
// - A program is lost only if its home node (where it started) or the node that holds it fails, or if a
//   partition between those nodes outlasts a timeout.
// - A program's generation only increases.
//
// A home record is the home node's record of where a program runs, written at each commit.
import type { HomeRecord, KernelCopy } from './model/messages';

export interface ObservedNode {
  readonly id: number;
  readonly kernel: ReadonlyMap<string, KernelCopy>;
}

const MAX_TRACE_LINES = 60;

interface Program {
  readonly home: number;
  /** The last committed home record; undefined while the program has never left its home node. */
  record: HomeRecord | undefined;
  committedGeneration: number;
  runningGeneration: number;
  /** Why the program ended. Once this field is set, no copy may remain at the end of the run. */
  endReason: string | undefined;
  /**
   * The failure that would justify losing the program. Cleared when a later commit shows that the program
   * survived.
   */
  lossExcuse: string | undefined;
}

export class InvariantChecker {
  readonly counts = { checks: 0, commits: 0, ended: 0, excused: 0 };
  private readonly programs = new Map<number, Program>();
  private readonly lostPausedCopies = new Set<string>();
  private readonly traces = new Map<number, (() => string)[]>();

  constructor(
    private readonly nodes: () => readonly ObservedNode[],
    private readonly replay: string,
  ) {}

  recordStart(pid: number, home: number): void {
    this.programs.set(pid, {
      home,
      record: undefined,
      committedGeneration: 0,
      runningGeneration: 0,
      endReason: undefined,
      lossExcuse: undefined,
    });
  }

  isAlive(pid: number): boolean {
    return this.programs.get(pid)?.endReason === undefined;
  }

  /**
   * Records that the home node has given up on a program. Throws unless the program has already ended or a
   * failure justifies the loss.
   */
  recordLoss(pid: number, reason: string): void {
    if (this.isAlive(pid) && this.programs.get(pid)?.lossExcuse === undefined)
      this.fail(`${pid} was declared lost without a node failure: ${reason}`, pid);
    this.ended(pid, reason);
  }

  alive(): number[] {
    return [...this.programs.keys()].filter((pid) => this.isAlive(pid));
  }

  recordOf(pid: number): HomeRecord | undefined {
    return this.programs.get(pid)?.record;
  }

  homeOf(pid: number): number {
    return this.programs.get(pid)?.home ?? 0;
  }

  /** Records that a program exited, was killed, or was abandoned after a failure or a long partition. */
  ended(pid: number, reason: string): void {
    const program = this.programs.get(pid);
    if (program === undefined || program.endReason !== undefined) return;
    program.endReason = reason;
    this.counts.ended++;
  }

  /**
   * Records a power loss, which justifies losing the programs whose home is that node or whose home record
   * names that node. Also remembers the node's paused copies: the target may already have reported a copy as
   * restored, so the home node may still commit to a copy that no longer exists.
   */
  recordPowerLoss(node: number, copies: readonly KernelCopy[]): void {
    for (const { pid, generation, state } of copies)
      if (state === 'paused') this.lostPausedCopies.add(`${pid}.${generation} on ${node}`);
    for (const [pid, { home, record }] of this.programs)
      if (home === node || record?.node === node) this.excuseLoss(pid, `node ${node} lost power`);
  }

  excuseLoss(pid: number, reason: string): void {
    const program = this.programs.get(pid);
    if (program === undefined || program.endReason !== undefined) return;
    if (program.lossExcuse === undefined) this.counts.excused++;
    program.lossExcuse = reason;
  }

  recordCommit(pid: number, record: HomeRecord): void {
    const program = this.programs.get(pid);
    if (program === undefined) return;
    if (record.generation <= program.committedGeneration)
      this.fail(
        `${pid} was committed in generation ${record.generation} after ${program.committedGeneration}`,
        pid,
      );
    program.committedGeneration = record.generation;
    program.record = record;
    const hasCopy = this.nodes().some(
      ({ id, kernel }) => id === record.node && kernel.has(`${pid}.${record.generation}`),
    );
    if (hasCopy) program.lossExcuse = undefined;
    else if (this.lostPausedCopies.has(`${pid}.${record.generation} on ${record.node}`))
      this.excuseLoss(pid, `node ${record.node} lost power before the commit`);
    this.counts.commits++;
  }

  /** Checks the invariants for one program. Called after every change to a node's kernel state. */
  checkCopies(pid: number): void {
    this.counts.checks++;
    const program = this.programs.get(pid);
    const copies = this.nodes().flatMap((node) =>
      [...node.kernel.values()]
        .filter((copy) => copy.pid === pid)
        .map((copy) => ({ node: node.id, ...copy })),
    );
    const running = copies.filter(({ state }) => state === 'running');
    const summary = copies
      .map(({ node, generation, state }) => `${state} ${generation} on ${node}`)
      .join(', ');
    if (running.length > 1) this.fail(`multiple copies of ${pid} are running: ${summary}`, pid);
    const [runningCopy] = running;
    if (program === undefined) return;
    if (runningCopy !== undefined && runningCopy.generation < program.runningGeneration)
      this.fail(`${pid} regressed from generation ${program.runningGeneration}: ${summary}`, pid);
    if (runningCopy !== undefined) program.runningGeneration = runningCopy.generation;
    if (
      program.endReason === undefined &&
      program.lossExcuse === undefined &&
      !copies.some(({ state }) => state !== 'deputy')
    )
      this.fail(`${pid} was lost without a node failure: ${summary}`, pid);
  }

  /**
   * Checks the state after the faults have stopped and the cluster has settled. Each live program must run
   * where its home record says, and ended programs must have left no copies.
   */
  checkFinalState(): void {
    for (const [pid, program] of this.programs) {
      const copies = this.nodes()
        .flatMap((node) =>
          [...node.kernel.values()]
            .filter((copy) => copy.pid === pid)
            .map((copy) => `${copy.state} ${copy.generation} on ${node.id}`),
        )
        .sort();
      const { home, record } = program;
      const expected =
        record === undefined
          ? [`running 0 on ${home}`]
          : [`deputy 0 on ${home}`, `running ${record.generation} on ${record.node}`];
      const isConsistent =
        (copies.length === 0 && (program.endReason ?? program.lossExcuse) !== undefined) ||
        (program.endReason === undefined && copies.join() === expected.join());
      if (!isConsistent)
        this.fail(
          `${pid} (${program.endReason ?? program.lossExcuse ?? 'alive'}) has an inconsistent final state: ${copies.join(', ')}; the home record is ${JSON.stringify(record)}`,
          pid,
        );
    }
  }

  /** Adds a line to the program's recent history, which is printed when an invariant is violated. */
  addTrace(pid: number, format: () => string): void {
    const trace = this.traces.get(pid) ?? [];
    this.traces.set(pid, trace);
    trace.push(format);
    if (trace.length > MAX_TRACE_LINES) trace.shift();
  }

  fail(description: string, pid = 0): never {
    throw new Error(
      [`${description} (${this.replay})`, ...(this.traces.get(pid) ?? []).map((line) => line())].join('\n  '),
    );
  }
}
