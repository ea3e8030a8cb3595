// Executes the migration protocol's operations on simulated processes: freeze, dump and transfer, restore,
// replacement by a deputy (the stand-in on the home node), and resume. Called by protocol-driver.ts.
// The durations come from migration-times.ts and the bandwidth model in flows.ts.
import type { ProtocolEffect, ProtocolEvent, Work } from '../../protocol/model/messages';
import type { TreeRef } from '../../../../agent/migration/protocol/types';
import type { Agent } from '../agents/agent';
import type { InvariantChecker } from '../checks/invariants';
import type { Copies } from './copies';
import { Flows, type Flow } from '../machines/flows';
import { FLOW, WORK } from '../event-kinds';
import { FREEZE_MS, PREPARE_MS } from './migration-times';
import type { Migrations } from './migrations';
import type { Process } from '../machines/process';
import type { Rng } from '../random';
import type { World } from '../world';

type WorkEffect = Exclude<ProtocolEffect, { kind: 'send' | 'persist' | 'commit' | 'moved' }>;
type TimedEffect = Extract<WorkEffect, { tree: TreeRef }> & { readonly kind: Work };

export interface Operation {
  readonly node: number;
  readonly generation: number;
  readonly effect: TimedEffect;
}

/** How long the source takes to notice that the connection carrying the images has silently failed. */
const PARTITION_DETECTION_US = 8_000_000;

export class ProtocolWork {
  readonly flows: Flows;
  private readonly rng: Rng;
  private readonly failureRate: number;
  private readonly freezeUs: number;
  private readonly fastestNic: number;

  constructor(
    private readonly world: World,
    private readonly agent: (id: number) => Agent,
    private readonly copies: Copies,
    private readonly migrations: Migrations,
    private readonly invariants: InvariantChecker,
    private readonly done: (node: number, event: ProtocolEvent) => void,
  ) {
    const { migration, chaos } = world.options;
    this.flows = new Flows(
      (node) => world.machine(node),
      (flow, atUs) => world.queue.push(atUs, FLOW, flow.from, flow.version, flow),
    );
    this.rng = world.rng('work');
    this.failureRate = chaos?.migrationFailureRate ?? 0;
    this.freezeUs = (migration?.freezeMs ?? FREEZE_MS) * 1000;
    this.fastestNic = world.machines.reduce(
      (fastest, machine) => Math.max(fastest, machine?.nicBytesPerS ?? 0),
      0,
    );
  }

  /** Executes an instantaneous effect, or starts a timed operation and schedules its end. */
  startWork(node: number, effect: WorkEffect): void {
    switch (effect.kind) {
      case 'thaw':
        return this.thaw(node, effect.tree);
      case 'run':
        return this.run(node, effect.tree);
      case 'suspend':
        return void this.freeze(node, effect.tree);
      case 'discard':
        return this.discard(node, effect.tree, effect.endReason);
      case 'end-deputy':
        return this.endDeputy(node, effect.pid);
      default:
        return this.scheduleEnd(effect, { node, generation: this.agent(node).generation, effect });
    }
  }

  /**
   * Completes a timed operation and reports the result, unless the agent has crashed since the operation
   * began.
   */
  finishWork(job: Operation): void {
    const { node, effect } = job;
    if (!this.isAlive(job)) return;
    const ok = !this.failsRandomly() && this.perform(node, effect);
    if (!ok && effect.kind === 'restore') this.discard(node, effect.tree, 'given-up');
    this.done(node, {
      kind: 'done',
      work: effect.kind,
      tree: effect.tree,
      ok,
      reason: ok ? '' : `the ${effect.kind} failed`,
    });
  }

  /**
   * Handles the completion of a memory transfer. Ignores the event if the flow has been rescheduled since.
   */
  memorySent(flow: Flow, version: number): void {
    if (flow.version !== version) return;
    const job = flow.owner as Operation;
    this.flows.end(flow, this.world.nowUs);
    const isPartitioned =
      !this.world.machine(flow.to).up ||
      this.world.network.isPartitioned(flow.from, flow.to) ||
      this.world.network.isPartitioned(flow.to, flow.from);
    this.world.after(isPartitioned ? PARTITION_DETECTION_US : 0, WORK, job.node, isPartitioned ? 1 : 0, job);
  }

  /** Reports that the dump failed because the images could not be sent. */
  failWork(job: Operation): void {
    const { node, effect } = job;
    if (this.isAlive(job))
      this.done(node, {
        kind: 'done',
        work: effect.kind,
        tree: effect.tree,
        ok: false,
        reason: 'the connection was lost',
      });
  }

  /** Removes the copy of a guest that has exited, once the protocol has deleted the guest's record. */
  reaped(node: number, pid: number): void {
    for (const copy of this.copies.onNodeOf(pid, node)) if (copy.state === 'exited') this.copies.remove(copy);
  }

  private isAlive({ node, generation }: Operation): boolean {
    const agent = this.agent(node);
    return agent.up && agent.generation === generation;
  }

  private failsRandomly(): boolean {
    return this.failureRate > 0 && this.rng() < this.failureRate;
  }

  private scheduleEnd(effect: TimedEffect, job: Operation): void {
    const { world } = this;
    const later = (us: number): void => world.after(us, WORK, job.node, 0, job);
    switch (effect.kind) {
      case 'freeze':
        return later(PREPARE_MS * 1000);
      case 'dump': {
        const process = world.processes.get(effect.tree.pid);
        const machine = world.machine(job.node);
        // Model the dump's fixed time, half of `freezeUs`, as extra bytes in the memory transfer.
        const bytes = (process?.rssBytes ?? 0) + (this.freezeUs / 2e6) * machine.nicBytesPerS;
        this.flows.begin(job.node, effect.peer, bytes, job, world.nowUs);
        return;
      }
      case 'restore':
        return later(this.freezeUs / 2);
      case 'become-deputy':
        return later(5_000);
    }
  }

  private perform(node: number, { kind, tree }: TimedEffect): boolean {
    switch (kind) {
      case 'freeze':
        return this.freeze(node, tree);
      case 'restore':
        return this.restore(node, tree);
      case 'become-deputy':
        return this.becomeDeputy(node, tree);
      default:
        return true;
    }
  }

  private freeze(node: number, { pid, generation: treeGeneration }: TreeRef): boolean {
    const { world } = this;
    const process = world.processes.get(pid);
    if (process === undefined || process.runningAt !== node || process.generation !== treeGeneration)
      return false;
    this.halt(process, node);
    process.frozenFromUs = world.nowUs;
    const copy = this.copies.find(pid, node, treeGeneration);
    if (copy === undefined) this.copies.add(pid, node, treeGeneration, 'frozen', process.rssBytes);
    else this.copies.setState(copy, 'frozen', process.rssBytes);
    world.reschedule(node);
    return true;
  }

  private restore(node: number, { pid, generation: treeGeneration }: TreeRef): boolean {
    const process = this.world.processes.get(pid);
    if (process === undefined || this.copies.find(pid, node, treeGeneration) !== undefined) return false;
    this.copies.add(pid, node, treeGeneration, 'paused', process.rssBytes);
    this.world.reschedule(node);
    return true;
  }

  private becomeDeputy(node: number, { pid, generation: treeGeneration }: TreeRef): boolean {
    const copy = this.copies.find(pid, node, treeGeneration);
    if (copy?.state !== 'frozen') return copy?.state === 'deputy';
    this.copies.setState(copy, 'deputy', 0);
    const process = this.world.processes.get(pid);
    if (process !== undefined) this.copies.onCopyLost(process, node, 'moved');
    this.world.reschedule(node);
    return true;
  }

  private thaw(node: number, { pid, generation: treeGeneration }: TreeRef): void {
    const copy = this.copies.find(pid, node, treeGeneration);
    const process = this.world.processes.get(pid);
    if (copy?.state !== 'frozen' || process === undefined) return; // already running, or gone
    this.copies.checkRun(process, node, treeGeneration);
    if (treeGeneration === 0) this.copies.remove(copy);
    else this.copies.setState(copy, 'running', 0);
    this.resume(process, node);
  }

  private run(node: number, { pid, generation: treeGeneration }: TreeRef): void {
    const { world } = this;
    const copy = this.copies.find(pid, node, treeGeneration);
    if (copy?.state !== 'paused') return;
    const process = world.processes.get(pid);
    if (process === undefined)
      return this.invariants.fail(
        `process ${pid} starts running on n${node} in generation ${treeGeneration} after it has ended`,
      );
    this.copies.checkRun(process, node, treeGeneration);
    this.copies.setState(copy, 'running', 0);
    process.generation = treeGeneration;
    process.migrations += 1;
    this.invariants.checkMigrationCount(
      process,
      this.freezeUs / 1000 + (1000 * process.rssBytes) / this.fastestNic,
    );
    process.arrivedUs = world.nowUs;
    process.migratedUs = world.nowUs;
    this.resume(process, node);
    this.migrations.arrived(node, process, true);
  }

  private discard(
    node: number,
    { pid, generation: treeGeneration }: TreeRef,
    reason: Extract<WorkEffect, { kind: 'discard' }>['endReason'],
  ): void {
    const copy = this.copies.find(pid, node, treeGeneration);
    const process = this.world.processes.get(pid);
    if (reason === 'given-up' && process !== undefined) this.migrations.arrived(node, process, false);
    if (copy === undefined) return;
    if (copy.state === 'running' && process?.runningAt === node) this.halt(process, node);
    this.copies.remove(copy);
    this.world.reschedule(node);
    if (process !== undefined) this.copies.onCopyLost(process, node, reason);
  }

  private endDeputy(node: number, pid: number): void {
    for (const copy of this.copies.onNodeOf(pid, node)) if (copy.generation === 0) this.copies.remove(copy);
    this.world.reschedule(node);
  }

  private halt(process: Process, node: number): void {
    const { world } = this;
    const machine = world.machine(node);
    process.resumesAs = process.state === 'sleeping' ? 'sleeping' : 'running';
    if (process.state === 'running') machine.stop(process, 'frozen', world.nowUs);
    process.state = 'frozen';
    process.runningAt = 0;
    machine.unload(process, world.nowUs);
    process.node = 0;
  }

  private resume(process: Process, node: number): void {
    const { world } = this;
    const machine = world.machine(node);
    const downtimeUs = world.nowUs - process.frozenFromUs;
    process.downtimeUs += downtimeUs;
    world.counters.downtimeMs += downtimeUs / 1000;
    process.node = node;
    process.runningAt = node;
    machine.load(process, world.nowUs);
    if (process.resumesAs === 'running') machine.run(process, world.nowUs);
    else process.state = 'sleeping';
    world.reschedule(node);
  }
}
