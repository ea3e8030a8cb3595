// One node of the migration protocol simulation (fault-scenario.ts). The node has a kernel with copies of
// programs, a disk, and an agent that runs the protocol model (model/step.ts). The agent can crash, or the
// node can lose power, just before any effect that is a step of a migration or of its recovery.
import type { ProtocolEffect, ProtocolMessage, HomeRecord, KernelCopy, Work } from './model/messages';
import { protocolStep, startProtocol, type ProtocolStep } from './model/step';
import type { ProtocolConfig, ProtocolState, SimulatedAgent, StepEvent } from './model/state';
import type { TreeRef } from '../../../agent/migration/protocol/types';
import type { InvariantChecker } from './checker';
import { NodeDisk } from './node-disk';
import type { Network, Timeline, FaultRates } from './timeline';

/** The services and settings that all nodes of a run share. */
export interface Environment {
  readonly time: Timeline;
  readonly network: Network;
  readonly checker: InvariantChecker;
  readonly config: ProtocolConfig;
  readonly rng: () => number;
  readonly faultRates: () => FaultRates;
  readonly node: (id: number) => SimulatedNode;
  /** Increments a named event counter, such as for a crash before a given step or for a failed operation. */
  readonly count: (name: string) => void;
}

const MAX_AGENT_RESTART_MS = 3_000;
const BOOT_MS = 30_000;
const WORK_MS: Readonly<Record<Work, number>> = {
  freeze: 20,
  dump: 200,
  restore: 300,
  'become-deputy': 10,
};

// Migration requests, their results and the `join` heartbeats are not steps of a migration. No crashes are
// injected before these effects, because crashes at other steps cover the same states.
function isOutsideMigration(effect: ProtocolEffect): boolean {
  if (effect.kind !== 'send') return effect.kind === 'moved';
  const { message } = effect;
  return ['migrate', 'join'].includes(message.kind === 'reply' ? message.to : message.kind);
}

export class SimulatedNode {
  readonly kernel = new Map<string, KernelCopy>();
  state: ProtocolState | undefined;
  private readonly disk: NodeDisk;
  private epoch = 0;
  private hasPower = true;
  private dueMs = Infinity;

  constructor(
    readonly id: number,
    private readonly environment: Environment,
  ) {
    this.disk = new NodeDisk(() => environment.time.now);
  }

  startProcess(pid: number): void {
    this.put({ pid, generation: 0, state: 'running' });
  }

  private key({ pid, generation }: Pick<TreeRef, 'pid' | 'generation'>): string {
    return `${pid}.${generation}`;
  }

  private copy(tree: Pick<TreeRef, 'pid' | 'generation'>): KernelCopy | undefined {
    return this.kernel.get(this.key(tree));
  }

  private put(copy: KernelCopy): true {
    this.kernel.set(this.key(copy), copy);
    this.environment.checker.checkCopies(copy.pid);
    return true;
  }

  private drop(tree: Pick<TreeRef, 'pid' | 'generation'>): void {
    if (this.kernel.delete(this.key(tree))) this.environment.checker.checkCopies(tree.pid);
  }

  /** Starts the agent, which recovers its state from the disk and the kernel. */
  start(): void {
    if (!this.hasPower || this.state !== undefined) return;
    this.epoch++;
    this.applyStep(
      startProtocol(
        this.id,
        this.environment.config,
        this.epoch,
        this.disk,
        [...this.kernel.values()],
        this.environment.time.now,
      ),
    );
  }

  handle(event: StepEvent): void {
    if (this.state !== undefined) this.applyStep(protocolStep(this.state, event, this.environment.time.now));
  }

  private applyStep({ state, effects, nextDueMs }: ProtocolStep): void {
    this.state = state;
    for (const effect of effects) {
      if (effect.kind === 'continue') {
        this.environment.time.continuations.add(effect.run, this.currentAgent());
        continue;
      }
      if (this.crashesBefore(effect)) return;
      this.trace(effect);
      this.applyEffect(effect);
    }
    this.scheduleTick(nextDueMs);
  }

  private currentAgent(): Omit<SimulatedAgent, 'fail'> {
    const { epoch } = this;
    return {
      state: () => (this.epoch === epoch ? this.state : undefined),
      now: () => this.environment.time.now,
      act: (change) => this.handle({ kind: 'act', change }),
      failsCommit: () => this.failsRandomly('commit'),
    };
  }

  private trace(effect: ProtocolEffect): void {
    const {
      checker,
      time: { now },
    } = this.environment;
    const pid =
      'pid' in effect
        ? effect.pid
        : 'tree' in effect
          ? effect.tree.pid
          : effect.message.kind === 'reply'
            ? effect.message.pid
            : effect.message.tree.pid;
    checker.addTrace(pid, () => `${now.toFixed(2)} node ${this.id}: ${JSON.stringify(effect)}`);
  }

  private scheduleTick(dueMs: number): void {
    const { time } = this.environment;
    this.dueMs = dueMs;
    if (dueMs === Infinity) return;
    const { epoch } = this;
    time.after(Math.max(0, dueMs - time.now) + 0.001, () => {
      if (this.dueMs === dueMs && this.epoch === epoch) this.handle({ kind: 'tick' });
    });
  }

  private crashesBefore(effect: ProtocolEffect): boolean {
    const { rng, faultRates, count } = this.environment;
    if (isOutsideMigration(effect)) return false;
    const draw = rng();
    const { agentDies, powerFails } = faultRates();
    if (draw >= agentDies + powerFails) return false;
    const name =
      effect.kind === 'send'
        ? `${effect.message.kind}${effect.message.kind === 'reply' ? ` to ${effect.message.to}` : ''}`
        : effect.kind;
    count(`${draw < agentDies ? 'agent' : 'power'} before ${name}`);
    if (draw < agentDies) this.killAgent();
    else this.losePower();
    return true;
  }

  /**
   * Crashes the agent as with `kill -9`, and schedules a restart. The kernel state and the disk are
   * unaffected.
   */
  killAgent(): void {
    if (this.state === undefined) return;
    this.state = undefined;
    this.environment.time.after(100 + MAX_AGENT_RESTART_MS * this.environment.rng(), () => this.start());
  }

  /**
   * Cuts the power and schedules a reboot. All processes are lost. The disk keeps the fsynced records and
   * some of the others, or nothing if the records were on a tmpfs.
   */
  losePower(): void {
    const { rng, checker, time } = this.environment;
    if (!this.hasPower) return;
    this.hasPower = false;
    this.state = undefined;
    const copies = [...this.kernel.values()];
    checker.recordPowerLoss(this.id, copies);
    for (const copy of copies) this.drop(copy);
    this.disk.losePower(rng);
    time.after(BOOT_MS * rng(), () => {
      this.hasPower = true;
      this.start();
    });
  }

  private applyEffect(effect: ProtocolEffect): void {
    switch (effect.kind) {
      case 'send':
        return this.send(effect.to, effect.message);
      case 'persist':
        return this.persist(effect);
      case 'thaw':
        return void this.transition(effect.tree, 'frozen', 'running');
      case 'run':
        return void this.transition(effect.tree, 'paused', 'running');
      case 'suspend':
        this.environment.count('suspended');
        return void this.transition(effect.tree, 'running', 'frozen');
      case 'discard':
        if (effect.endReason === 'home-lost')
          this.recordTimeout(effect.tree.pid, 'home-lost', this.environment.config.homeTimeoutMs);
        return this.drop(effect.tree);
      case 'end-deputy':
        return this.endDeputy(effect.pid, effect.endReason);
      case 'moved':
        return this.environment.count(effect.ok ? 'moved' : 'not moved');
      case 'commit':
        return this.commit(effect.tree, effect.record);
      default:
        return this.work(effect.kind, effect.tree);
    }
  }

  private send(to: number, message: ProtocolMessage): void {
    const { network, node } = this.environment;
    network.send(this.id, to, () => node(to).handle({ kind: 'message', from: this.id, message }));
  }

  private persist(effect: Extract<ProtocolEffect, { kind: 'persist' }>): void {
    const store = this.disk[effect.store] as Map<number, unknown>;
    if (effect.record === undefined) store.delete(effect.pid);
    else store.set(effect.pid, effect.record);
  }

  // Changes a copy's state from `from` to `to`. Returns whether the copy is now in state `to`.
  private transition(tree: TreeRef, from: KernelCopy['state'], to: KernelCopy['state']): boolean {
    const copy = this.copy(tree);
    return copy?.state === to || (copy?.state === from && this.put({ ...copy, state: to }));
  }

  private endDeputy(pid: number, reason: string): void {
    if (reason === 'remote-lost') this.recordTimeout(pid, reason, this.environment.config.remoteTimeoutMs);
    this.environment.checker.recordLoss(pid, reason);
    this.drop({ pid, generation: 0 });
  }

  private commit(tree: TreeRef, record: HomeRecord): void {
    this.disk.homes.set(tree.pid, record);
    this.environment.checker.recordCommit(tree.pid, record);
  }

  private failsRandomly(work: Work | 'commit'): boolean {
    const { rng, faultRates, count } = this.environment;
    if (rng() >= faultRates().workFails) return false;
    count(`${work} fails`);
    return true;
  }

  // Runs a timed operation. An operation that is in progress when the agent crashes may or may not take
  // effect.
  private work(work: Work, tree: TreeRef): void {
    const { time, rng } = this.environment;
    const { epoch } = this;
    const willFail = this.failsRandomly(work);
    time.after(WORK_MS[work] * rng(), () => {
      if (!this.hasPower || (this.epoch !== epoch && rng() < 0.5)) return;
      const ok = !willFail && this.completeWork(work, tree, this.epoch === epoch);
      this.reportDone(work, tree, ok, epoch);
    });
  }

  private reportDone(work: Work, tree: TreeRef, ok: boolean, epoch: number): void {
    if (this.epoch === epoch && this.hasPower)
      this.handle({ kind: 'done', work, tree, ok, ...(ok ? {} : { reason: `${work} failed` }) });
  }

  // Applies the result of an operation, and returns whether the operation succeeded. Every operation except
  // a dump fails if the agent has restarted. A restore also fails if its migration was aborted, because the
  // abort kills CRIU.
  private completeWork(work: Work, tree: TreeRef, isSameAgent: boolean): boolean {
    const state = this.copy(tree)?.state;
    if (work === 'dump') return state === 'frozen';
    if (!isSameAgent) return false;
    if (work === 'restore')
      return (
        state === undefined &&
        this.state?.pending.get(tree.pid)?.tree.migrationId === tree.migrationId &&
        this.put({ ...tree, state: 'paused' })
      );
    return work === 'freeze'
      ? this.transition(tree, 'running', 'frozen')
      : this.transition(tree, 'frozen', 'deputy');
  }

  // If the timeout is finite, a partition that outlasts the timeout justifies the loss of the program.
  private recordTimeout(pid: number, reason: string, timeoutMs: number): void {
    this.environment.count(reason);
    if (timeoutMs < Infinity) this.environment.checker.excuseLoss(pid, reason);
  }

  /** Makes the program's running copy on this node exit normally. */
  exit(pid: number): void {
    const copy = [...this.kernel.values()].find(
      (candidate) => candidate.pid === pid && candidate.state === 'running',
    );
    if (copy === undefined) return;
    this.environment.checker.ended(pid, 'exited');
    if (copy.generation === 0) return this.drop(copy);
    this.put({ ...copy, state: 'exited' });
    this.handle({ kind: 'exited', pid });
  }

  /**
   * Simulates `kill -9` on the home node. The signal hits the original process, whether running or frozen, or
   * the deputy that replaced the original.
   */
  killAtHome(pid: number): void {
    if (!this.hasPower || this.copy({ pid, generation: 0 }) === undefined) return;
    this.environment.checker.ended(pid, 'killed');
    this.drop({ pid, generation: 0 });
    this.handle({ kind: 'killed-at-home', pid });
  }
}
