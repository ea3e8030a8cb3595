// DISTANT_FORK: has programs that compute for long born on the node where they find a CPU. krg-exec stops
// each at its execve and asks here; the answer goes by what its name computed so far.
import { basename } from 'node:path';
import { hasCapability } from '../../proto/capabilities';
import { isKrgrun } from '../linux/proc/proc';
import { decodeSets } from '../../proto/capability-cgroup';
import type { PlacedDecision } from '../../scheduler/state/decisions';
import { ProgramNames } from '../../scheduler/load/program-lifetimes';
import { withoutHosts } from '../cluster/hosts';
import type { CapabilityStore } from '../units/capability-store';
import { jobAbove } from '../units/job-members';
import type { Machine } from '../units/machine';
import type { Balancer } from '../balancing/balancer';
import { Cgroups } from '../linux/cgroups';
import { ExecWatcher } from '../native/exec-watcher';

const CLAIM_MS = 5_000; // a reservation is held as long
const RETRY_MS = 600_000; // one that cannot start will not in a second either; one that was killed may
const MOST_TOLD = 4_000; // native/exec/agent.c keeps 4096
const UNKNOWN_BYTES = 0; // nobody knows what it will need

interface Claim {
  readonly place: PlacedDecision;
  readonly name: string;
  readonly untilMs: number;
}

export class ExecPlacement {
  private readonly names = new ProgramNames();
  private readonly told = new Map<string, boolean>();
  private readonly claims = new Map<number, Claim>();
  private readonly bookedHere = new Set<number>();
  private helper: ExecWatcher | undefined;
  private notBeforeMs = 0;

  constructor(
    private readonly agent: Machine,
    private readonly balancer: Pick<Balancer, 'view' | 'place' | 'placeProgram' | 'ended'>,
    private readonly capabilities: Pick<CapabilityStore, 'sets'>,
  ) {}

  /**
   * Starts krg-exec when it is needed, ends it when it is not. Resolves when what is executed from then on is
   * seen.
   */
  async look(nowMs = performance.now()): Promise<void> {
    const isNeeded = this.balancer.view.balance && this.agent.peers.others.length > 0 && this.hasMembers();
    if (isNeeded && this.helper === undefined && nowMs >= this.notBeforeMs) this.start();
    if (!isNeeded) this.close();
    await this.helper?.ready;
  }

  /** Resolves when what is executed from then on is seen, after somebody was given DISTANT_FORK. */
  async watch(): Promise<void> {
    await (this.helper === undefined ? this.look() : this.helper.ready);
  }

  // Whoever has it is in a cgroup whose name says so.
  private hasMembers(): boolean {
    const { cgroups } = this.agent;
    return cgroups
      .recorded()
      .some((path) => givesDistantFork(basename(path)) && Cgroups.members(path).length > 0);
  }

  private start(): void {
    const helper = new ExecWatcher(this.agent.nativeDirectory);
    const { log } = this.agent;
    this.helper = helper;
    this.told.clear();
    this.claims.clear();
    this.bookedHere.clear();
    const fails = (error: unknown): boolean => (
      log.error({ error: String(error) }, 'placing a program failed'),
      false
    );
    helper.on(
      'ask',
      (id, pid, name, workMs) =>
        void this.decide(pid, name, workMs)
          .catch(fails)
          .then((goes) => helper.answer(id, goes)),
    );
    helper.on('life', (pid, name, workMs) => this.lived(pid, name, workMs));
    helper.on('gone', (pid) => this.ended(pid));
    helper.on('born', (_pid, costMs) => this.names.born(costMs));
    helper.on('kept', (pid, sentence) => this.refused(pid, sentence));
    helper.on('close', (sentence, wasReady) => this.closed(helper, sentence, wasReady ? 0 : RETRY_MS));
  }

  private closed(helper: ExecWatcher, sentence: string, waitMs: number): void {
    if (this.helper !== helper) return;
    this.helper = undefined;
    this.notBeforeMs = performance.now() + waitMs;
    this.agent.journal.add('note', `programs are not placed when they are executed: ${sentence}`);
  }

  /** Ends krg-exec; whatever waits for it goes on here. */
  close(): void {
    const { helper } = this;
    this.helper = undefined;
    helper?.end();
  }

  private async decide(pid: number, name: string, workMs: number): Promise<boolean> {
    if (isKrgrun(pid)) return false; // it has just been told where its command begins
    const verdict = this.names.verdict(name, workMs, performance.now());
    if (verdict === 'never') this.tell(name, false);
    if (verdict !== 'long' || this.isPartOfJob(pid)) return false;
    const { cgroups } = this.agent;
    const record = decodeSets(cgroups.recordAt(cgroups.pathOf(pid)));
    if (record === undefined) return false;
    const { peers } = this.agent;
    const nodes = withoutHosts(record.nodes, peers, { pid, isRoots: true });
    const birth = { wish: 'auto', pid, rssBytes: UNKNOWN_BYTES, ...nodes } as const;
    const place = await (this.names.endsSoon(name)
      ? this.balancer.place(birth)
      : this.balancer.placeProgram(birth));
    if (place.nodeId === this.agent.peers.self.id) this.bookedHere.add(pid);
    if (place.nodeId === this.agent.peers.self.id) return false;
    this.claims.set(pid, { place, name, untilMs: performance.now() + CLAIM_MS });
    return true;
  }

  private isPartOfJob(hostPid: number): boolean {
    const { table } = this.agent;
    table.refreshRan();
    const process = table.byHostPid(hostPid);
    return process !== undefined && jobAbove(table, this.capabilities, process) !== undefined;
  }

  /** Where krgrun, which the program has become, is to have it born; undefined: here. */
  reservedNode(pid: number): PlacedDecision | undefined {
    const claim = this.claims.get(pid);
    return claim === undefined || claim.untilMs < performance.now() ? undefined : claim.place;
  }

  /** A program that was to go runs here. */
  refused(pid: number, sentence: string): void {
    const claim = this.claims.get(pid);
    if (claim === undefined) return;
    this.claims.delete(pid);
    this.names.refused(claim.name, performance.now());
    this.agent.log.info({ pid, sentence }, 'a program was not born elsewhere');
  }

  private ended(pid: number): void {
    this.claims.delete(pid);
    // else it would count as load until samples should have shown it
    if (this.bookedHere.delete(pid)) this.balancer.ended(pid);
  }

  private lived(pid: number, name: string, workMs: number): void {
    this.ended(pid);
    this.names.lived(name, workMs);
    const verdict = this.names.verdict(name, 0, performance.now());
    this.tell(name, verdict !== 'brief' && verdict !== 'never');
  }

  private forget(): void {
    this.told.clear();
    this.helper?.forget();
  }

  private tell(name: string, asks: boolean): void {
    if ((this.told.get(name) ?? true) === asks) return;
    if (this.told.size >= MOST_TOLD) this.forget();
    this.told.set(name, asks);
    this.helper?.tell(name, asks);
  }
}

/** Whether some member of this cgroup has DISTANT_FORK in force. */
export function givesDistantFork(cgroup: string): boolean {
  const record = decodeSets(cgroup);
  if (record === undefined || record.locked) return false;
  const { effective, inheritableEffective, inheritablePermitted } = record.sets;
  return hasCapability(effective | (inheritableEffective & inheritablePermitted), 'DISTANT_FORK');
}
