// Drives the rule that keeps this node from running out of memory (scheduler/rules/memory-guard.ts). Reads the
// free memory far more often than the scheduler samples, holds and releases jobs, and requests migrations and
// suspensions from the jobs' home nodes. See docs/design/suspension.md.
import { availableParallelism } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode } from '../../../proto';
import { formatRefusal, refusal, type Refusal } from '../../../proto/errors';
import { intersectNodeSets } from '../../../proto/node-sets';
import { pinningSwitch } from '../../../scheduler/config/node-switches';
import {
  guardMemory,
  isCritical,
  memoryFloorBytes,
  type GuardedJob,
  type MemoryReading,
  type Relief,
} from '../../../scheduler/rules/memory-guard';
import { queueNodesOf } from '../../../scheduler/rules/placement';
import { formatBytes } from '../../../scheduler/state/format';
import type { AgentContext } from '../../context';
import type { Migrator } from '../../migration/common/operations';
import { SUSPENSION_TARGET } from '../../migration/home/tree-suspension';
import type { MemoryHolds } from '../../migration/source/memory-holds';
import { findOneWayNodes } from '../../migration/source/required-cpu-features';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { readMemory } from '../../platform/linux/proc/machine';
import type { Balancer } from '../balancing/balancer';
import type { JobWatch, WatchedJob } from './job-watch';
import { applyWorkerRestrictions } from '../../cluster/rpc/worker-placement';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'log' | 'peers'>;

/** The longest time between two calls of `wake`. */
export const WAKE_INTERVAL_MS = 1000;

const MIN_INTERVAL_MS = 20;
const HOLD_TIMEOUT_MS = 250;
/** About the most that one CPU can allocate. */
const MAX_BYTES_PER_CPU_MS = 4 << 20;
/** The jobs are measured again when the free memory has fallen by this much, or after the interval. */
const SCAN_STEP_BYTES = 4 << 20;
const SCAN_INTERVAL_MS = 250;
/** The delay before another attempt of the same kind with the same job, by the kind of the refusal. */
const BUSY_RETRY_MS = 1000;
const RETRY_MS = 15_000;

export class MemoryGuard {
  private last = { freeBytes: 0, floorBytes: 0, atMs: 0 };
  private lastScan = { freeBytes: Infinity, atMs: 0 };
  private isEnabled = false;
  private isChecking = false;
  private wasCritical = false;
  private isRelieving = false;
  /** The earliest time of the next attempt, by `${kind} ${pid}`. */
  private readonly retryAtMs = new Map<string, number>();

  constructor(
    private readonly agent: Dependencies,
    private readonly balancer: Pick<Balancer, 'featuresOf' | 'schedulerState'>,
    private readonly watch: JobWatch,
    private readonly holds: MemoryHolds,
    private readonly migrations: Pick<Migrator, 'migrateAsSystem'>,
    private readonly arrivals: Pick<IncomingMigrations, 'abortRestoresAbove'>,
  ) {}

  /** Starts checking the memory if there are jobs. Called periodically. */
  wake(): void {
    const { cgroups, guests } = this.agent;
    this.enable(guests.all().length > 0 || cgroups.recordPaths().length > 0);
  }

  /** Starts checking the memory immediately, because a job can exhaust the memory before the next `wake`. */
  onJobStarted(): void {
    this.enable(true);
  }

  private enable(hasJobs: boolean): void {
    this.isEnabled = hasJobs && this.balancer.schedulerState.balance;
    if (this.isEnabled && !this.isChecking) void this.checkWhileNeeded();
  }

  // Ends when the memory would last until the next call of `wake`.
  private async checkWhileNeeded(): Promise<void> {
    this.isChecking = true;
    for (let delayMs = 0; delayMs < WAKE_INTERVAL_MS;) {
      await pause(delayMs, undefined, { ref: false });
      await this.check().catch((error: unknown) =>
        this.agent.log.error({ error: String(error) }, 'cannot guard the memory'),
      );
      const lastsMs =
        (this.last.freeBytes - this.last.floorBytes) / (MAX_BYTES_PER_CPU_MS * availableParallelism());
      delayMs = this.holds.hasHolds
        ? MIN_INTERVAL_MS
        : this.isEnabled
          ? Math.max(MIN_INTERVAL_MS, lastsMs)
          : Infinity;
    }
    this.isChecking = false;
  }

  // Resolves when the holds are in effect. A relief continues in the background.
  private async check(): Promise<void> {
    const { policy } = this.balancer.schedulerState.config;
    const nowMs = performance.now();
    const memory = this.read(nowMs);
    const isShort = this.isEnabled && isCritical(memory, this.wasCritical, policy);
    const mustScan = isShort !== this.wasCritical || this.isScanDue(isShort, nowMs);
    this.wasCritical = isShort;
    // A restore allocates memory too, and cannot be held.
    if (isShort && memory.freeBytes < this.last.floorBytes)
      this.arrivals.abortRestoresAbove(memory.freeBytes);
    if (!isShort) await this.holds.releaseExcept([]);
    if (!mustScan) return;
    this.lastScan = { freeBytes: memory.freeBytes, atMs: nowMs };
    this.watch.scan(nowMs, (pid) => this.holds.stateOf(pid) !== 'running');
    if (!isShort) return;
    const { held, relief } = this.decide(memory, nowMs);
    await this.holds.releaseExcept(held);
    // A process in uninterruptible sleep must not delay the other jobs.
    await settlesWithin(Promise.all(held.map((pid) => this.hold(pid, nowMs))), HOLD_TIMEOUT_MS);
    if (relief !== undefined && this.holds.stateOf(relief.pid) !== 'freezing')
      void this.relieve(relief, memory);
  }

  // The first measurement must precede the shortage, to show which jobs grow.
  private isScanDue(isShort: boolean, nowMs: number): boolean {
    const { freeBytes, floorBytes } = this.last;
    this.lastScan.freeBytes = Math.max(this.lastScan.freeBytes, freeBytes);
    const hasFallen = freeBytes < this.lastScan.freeBytes - SCAN_STEP_BYTES;
    return isShort
      ? hasFallen || nowMs - this.lastScan.atMs >= SCAN_INTERVAL_MS
      : hasFallen && freeBytes < 4 * floorBytes;
  }

  private read(nowMs: number): MemoryReading {
    const { availableBytes: freeBytes, totalBytes } = readMemory();
    const fallenBytes = Math.max(0, this.last.freeBytes - freeBytes);
    const fallBytesPerMs = fallenBytes / Math.max(MIN_INTERVAL_MS, nowMs - this.last.atMs);
    const floorBytes = memoryFloorBytes(totalBytes, this.balancer.schedulerState.config.policy);
    this.last = { freeBytes, floorBytes, atMs: nowMs };
    return { freeBytes, totalBytes, fallBytesPerMs };
  }

  private decide(memory: MemoryReading, nowMs: number): ReturnType<typeof guardMemory> {
    const { peers } = this.agent;
    const state = this.balancer.schedulerState;
    for (const [key, atMs] of this.retryAtMs) if (atMs <= nowMs) this.retryAtMs.delete(key);
    const watched = [...this.watch.jobs.values()];
    const present = watched.filter(({ root }) => this.holds.stateOf(root.pid) !== 'busy');
    const input = {
      memory,
      jobs: present.map((job) => this.describe(job)),
      targets: queueNodesOf(state, nowMs).filter(({ id }) => id !== peers.self.id),
      // The scheduler may have started a migration of its own.
      isRelieving: this.isRelieving || present.length < watched.length,
    };
    return guardMemory(input, nowMs, state.config.policy);
  }

  private describe({ root: { pid, uid }, isLocked, nodes, ...measured }: WatchedJob): GuardedJob {
    const { nodes: members, self } = this.agent.peers;
    const home = homeNode(pid) ?? self.id;
    const deny = findOneWayNodes(home, members, self.id, (id) => this.balancer.featuresOf(id));
    const mayLeave =
      !isLocked && pinningSwitch(this.balancer.schedulerState.switches, self.id, pid) === undefined;
    return {
      ...measured,
      pid,
      isHeld: this.holds.stateOf(pid) !== 'running',
      nodes: applyWorkerRestrictions(
        intersectNodeSets([nodes, { deny }]),
        this.agent.peers,
        pid,
        () => uid === 0,
      ),
      mayMigrate: mayLeave && !this.retryAtMs.has(`migrate ${pid}`),
      maySuspend: mayLeave && !this.retryAtMs.has(`suspend ${pid}`),
    };
  }

  private async hold(pid: number, nowMs: number): Promise<void> {
    const root = this.watch.jobs.get(pid)?.root;
    if (root === undefined || this.holds.stateOf(pid) !== 'running' || this.retryAtMs.has(`hold ${pid}`))
      return;
    if (!(await this.holds.hold(root))) this.retryAtMs.set(`hold ${pid}`, nowMs + BUSY_RETRY_MS);
  }

  // Never rejects.
  private async relieve(relief: Relief, { freeBytes }: MemoryReading): Promise<void> {
    const { log, peers } = this.agent;
    const { kind, pid } = relief;
    const target = kind === 'migrate' ? String(relief.target) : SUSPENSION_TARGET;
    const reason = `${peers.self.name} is running out of memory, ${formatBytes(freeBytes)} free`;
    this.isRelieving = true;
    const failure = await this.migrations.migrateAsSystem(pid, target, reason, {
      mode: 'copy',
      needsPermission: true,
    });
    this.isRelieving = false;
    this.lastScan.atMs = 0;
    if (failure === undefined) return;
    this.retryAtMs.set(
      `${kind} ${pid}`,
      performance.now() + (failure.kind === 'busy' ? BUSY_RETRY_MS : RETRY_MS),
    );
    log.warn({ pid, reason: formatRefusal(failure) }, `cannot ${kind} a job to free memory`);
  }

  /**
   * Returns a refusal if only the guard may migrate the process now. The guard cannot hold a job that the
   * scheduler is migrating, and the job would allocate memory until its freeze.
   */
  whyReserved(pid: number): Refusal | undefined {
    return this.wasCritical && this.watch.covers(pid)
      ? refusal('memory-guard-active', { node: this.agent.peers.self.name })
      : undefined;
  }

  /** Returns why a process is frozen, or undefined if the process is not the root of a held job. */
  holdReasonOf(pid: number): string | undefined {
    return this.holds.stateOf(pid) === 'held'
      ? `frozen until ${this.agent.peers.self.name} has more free memory`
      : undefined;
  }
}
