// Transparent placement for processes with the `DISTANT_FORK` capability: long-running programs start on a
// node with a free CPU. The krg-exec-watch helper (the *monitor*) pauses each such process at `execve` and
// queries this module. The decision depends on the measurements of earlier programs of the same name. For
// a remote start, the monitor redirects the process into krgrun. See docs/design/remote-exec.md.
import { basename } from 'node:path';
import { hasCapability } from '../../../proto/capabilities';
import { isKrgrun, readFileCredentials } from '../../platform/linux/proc/proc';
import { decodeSets, isRecordOf } from '../../../proto/capability-cgroup';
import type { PlacedDecision } from '../../../scheduler/state/decisions';
import {
  movableCpuMs,
  ProgramLifetimes,
  type ProgramEstimate,
  type ProgramTimes,
} from '../../../scheduler/load/program-lifetimes';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import type { CallerCheck } from '../../migration/trees/caller-check';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import { hasTooManyGroups } from '../../migration/preflight/process-limits';
import { findEnclosingJob } from '../../migration/trees/enclosing-job';
import type { AgentContext } from '../../context';
import type { Balancer } from '../balancing/balancer';
import { Cgroups } from '../../platform/linux/cgroups';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import { ExecMonitor } from '../../platform/native/exec-monitor';
import { HelperRestarts } from '../../platform/native/helper-restarts';
import { applyWorkerRestrictions } from '../../cluster/rpc/worker-placement';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'journal' | 'log' | 'nativeDirectory' | 'peers' | 'remoteTrees' | 'table'
>;

const RESERVATION_TTL_MS = 5_000; // matches the target's reservation timeout
// Applies if the monitor fails to start, because an early retry would fail too. A monitor that was killed
// restarts with backoff.
const MONITOR_RETRY_DELAY_MS = 600_000;
const MAX_SENT_RULES = 4_000; // krg-exec-watch stores at most 4096 names
const MAX_REMEMBERED_PIDS = 4_000;
const MAX_WAITING_QUERIES = 128; // as many as krg-exec-watch pauses; an abandoned query keeps waiting
const UNKNOWN_BYTES = 0; // memory use is unknown before the program starts

interface Reservation {
  readonly placement: PlacedDecision;
  readonly name: string;
  readonly deadlineMs: number;
}

export class ExecPlacement {
  private readonly programStats: ProgramLifetimes;
  /** The names of the latest placed programs by PID, oldest first, for the round trips of a remote run. */
  private readonly placedNames = new Map<number, string>();
  private readonly departedPids = new Set<number>();
  private readonly sentRules = new Map<string, boolean>();
  private readonly reservations = new Map<number, Reservation>();
  private readonly placedLocally = new Set<number>();
  private readonly restarts: HelperRestarts;
  private monitor: ExecMonitor | undefined;
  private notBeforeMs = 0;
  private waitingQueries = 0;

  constructor(
    private readonly agent: Dependencies,
    private readonly balancer: Pick<
      Balancer,
      'schedulerState' | 'place' | 'placeProgram' | 'onProcessExited'
    >,
    private readonly capabilities: Pick<CapabilityStore, 'sets' | 'mightUseHomeGpu'>,
    private readonly callers: Pick<CallerCheck, 'mayBeConfined'>,
  ) {
    this.restarts = new HelperRestarts('krg-exec-watch', agent.log, MONITOR_RETRY_DELAY_MS);
    this.programStats = new ProgramLifetimes(agent.config.balance.start_at_home);
    agent.remoteTrees.onDeparted = (pids) => {
      if (this.departedPids.size >= MAX_REMEMBERED_PIDS) this.departedPids.clear();
      for (const pid of pids) this.departedPids.add(pid);
    };
    agent.remoteTrees.onRoundTrips = (pid, count) => {
      const name = this.placedNames.get(pid);
      if (name !== undefined) this.programStats.recordRoundTrips(name, count);
      this.placedNames.delete(pid);
    };
  }

  /**
   * Returns the estimate for a program that is about to be placed, or undefined for an unknown program. If
   * the program then runs on another node, its round trips improve the next estimate.
   */
  estimateFor(pid: number, name = '', runningMs = 0): ProgramEstimate | undefined {
    this.placedNames.delete(pid);
    this.placedNames.set(pid, name);
    const [oldest = 0] = this.placedNames.keys();
    if (this.placedNames.size > MAX_REMEMBERED_PIDS) this.placedNames.delete(oldest);
    return this.programStats.estimate(name, runningMs);
  }

  /**
   * Starts or stops krg-exec-watch as needed. Waits, up to a timeout, for a new monitor to intercept execs.
   */
  async refresh(nowMs = performance.now()): Promise<void> {
    const isNeeded =
      this.balancer.schedulerState.balance &&
      this.agent.peers.otherNodes.length > 0 &&
      this.hasDistantForkProcesses();
    if (isNeeded && this.monitor === undefined && nowMs >= this.notBeforeMs) this.startMonitor();
    if (!isNeeded) this.close();
    await this.monitor?.ready;
  }

  /**
   * If interception is needed, waits up to a timeout until execs are being intercepted. Call this method
   * after granting `DISTANT_FORK` to a process.
   */
  async ensureMonitoring(): Promise<void> {
    await (this.monitor === undefined ? this.refresh() : this.monitor.ready);
  }

  // Capabilities are encoded in cgroup names, so a scan of the nonempty cgroups is enough.
  private hasDistantForkProcesses(): boolean {
    const { cgroups } = this.agent;
    return cgroups
      .recordPaths()
      .some((path) => grantsDistantFork(basename(path)) && Cgroups.pidsIn(path).length > 0);
  }

  private startMonitor(): void {
    const monitor = new ExecMonitor(this.agent.nativeDirectory);
    const { log } = this.agent;
    this.monitor = monitor;
    this.sentRules.clear();
    this.reservations.clear();
    this.placedLocally.clear();
    const logFailure = (error: unknown): boolean => (
      log.error({ error: String(error) }, 'program placement failed'),
      false
    );
    monitor.on(
      'query',
      (id, pid, name, times) =>
        void this.decidePlacement(pid, name, movableCpuMs(times))
          .catch(logFailure)
          .then((isRemote) => monitor.answer(id, isRemote)),
    );
    monitor.on('exited', (pid, name, times) => this.recordLifetime(pid, name, times));
    monitor.on('untracked', (pid) => this.onEnded(pid));
    monitor.on('launched', (_pid, costMs) => this.programStats.recordLaunch(costMs));
    monitor.on('stayed', (pid, message) => this.onRefused(pid, message));
    monitor.on('close', (message, wasReady) => this.onMonitorClosed(monitor, message, wasReady));
  }

  private onMonitorClosed(monitor: ExecMonitor, message: string, wasReady: boolean): void {
    if (this.monitor !== monitor) return;
    this.monitor = undefined;
    const waitMs = wasReady ? this.restarts.recordCrash(message) : MONITOR_RETRY_DELAY_MS;
    const dueMs = (this.notBeforeMs = performance.now() + waitMs);
    // The periodic refresh repeats a restart that fails here.
    setTimeout(() => void this.refresh(dueMs).catch(() => undefined), waitMs).unref();
    this.agent.journal.add('note', `placement at exec is disabled: ${message}`);
  }

  /** Stops krg-exec-watch. Any exec that is waiting for a decision continues locally. */
  close(): void {
    const { monitor } = this;
    this.monitor = undefined;
    monitor?.end();
  }

  private async decidePlacement(pid: number, name: string, workMs: number): Promise<boolean> {
    if (isKrgrun(pid)) return false; // krgrun has just received a placement for its command
    const verdict = this.programStats.classify(name, workMs, performance.now());
    if (verdict === 'never') this.sendRule(name, false);
    if (verdict !== 'long' || (await this.mustStay(pid))) return false;
    const { cgroups } = this.agent;
    const record = decodeSets(cgroups.recordAt(cgroups.pathOf(pid)));
    const { uid } = readFileCredentials(pid);
    if (
      record === undefined ||
      !isRecordOf(record, uid) ||
      (await this.callers.mayBeConfined(pid, uid, 'control'))
    )
      return false;
    const nodes = applyWorkerRestrictions(record.nodes, this.agent.peers, pid, () => uid === 0);
    const estimate = this.estimateFor(pid, name, workMs);
    const request = { mode: 'auto', pid, rssBytes: UNKNOWN_BYTES, estimate, ...nodes } as const;
    const placement = await (this.programStats.isShortLived(name)
      ? this.balancer.place(request)
      : this.balancer.placeProgram(request));
    if (placement.nodeId === this.agent.peers.self.id) this.placedLocally.add(pid);
    if (placement.nodeId === this.agent.peers.self.id) return false;
    this.reservations.set(pid, { placement, name, deadlineMs: performance.now() + RESERVATION_TTL_MS });
    return true;
  }

  // Waits for the user's turn, because many queries arrive together, and a user can make each refresh slow.
  private async mustStay(outerPid: number): Promise<boolean> {
    const { table } = this.agent;
    if (this.waitingQueries >= MAX_WAITING_QUERIES) return true;
    const { uid } = readFileCredentials(outerPid);
    this.waitingQueries++;
    await awaitUserTurn(chargedUidOf(uid));
    this.waitingQueries--;
    table.refreshChanged();
    const process = table.byOuterPid(outerPid);
    return (
      process !== undefined &&
      (findEnclosingJob(table, this.capabilities, process) !== undefined ||
        hasTooManyGroups(process) ||
        this.capabilities.mightUseHomeGpu([process]))
    );
  }

  /**
   * Returns the placement reserved for a process that the monitor has redirected into krgrun. Undefined means
   * that the program starts locally.
   */
  reservedPlacement(pid: number): PlacedDecision | undefined {
    const reservation = this.reservations.get(pid);
    return reservation === undefined || reservation.deadlineMs < performance.now()
      ? undefined
      : reservation.placement;
  }

  /** Records that a remote launch failed and the program runs locally instead. */
  onRefused(pid: number, message: string): void {
    const reservation = this.reservations.get(pid);
    if (reservation === undefined) return;
    this.reservations.delete(pid);
    this.programStats.recordRefusal(reservation.name, performance.now());
    this.agent.log.info({ pid, reason: message }, 'remote exec was refused');
  }

  private onEnded(pid: number): void {
    this.reservations.delete(pid);
    // Otherwise the placement would count as load until the process should have appeared in a sample.
    if (this.placedLocally.delete(pid)) this.balancer.onProcessExited(pid);
  }

  private recordLifetime(pid: number, name: string, times: ProgramTimes): void {
    // The deputy of a migrated program sleeps, which does not mean that the program did.
    const workMs = movableCpuMs(this.departedPids.delete(pid) ? { ...times, ageMs: 0 } : times);
    this.onEnded(pid);
    this.placedNames.delete(pid);
    this.programStats.recordExit(name, workMs);
    const verdict = this.programStats.classify(name, 0, performance.now());
    this.sendRule(name, verdict !== 'brief' && verdict !== 'never');
  }

  private clearRules(): void {
    this.sentRules.clear();
    this.monitor?.resetNames();
  }

  private sendRule(name: string, shouldIntercept: boolean): void {
    if ((this.sentRules.get(name) ?? true) === shouldIntercept) return;
    if (this.sentRules.size >= MAX_SENT_RULES) this.clearRules();
    this.sentRules.set(name, shouldIntercept);
    this.monitor?.setQueryForName(name, shouldIntercept);
  }
}

/**
 * Returns whether a cgroup's name, which encodes capabilities, makes `DISTANT_FORK` effective for the
 * cgroup's owner process or its descendants. Always false if the name records a lock (`krgrun --lock`).
 */
export function grantsDistantFork(cgroup: string): boolean {
  const record = decodeSets(cgroup);
  if (record === undefined || record.locked) return false;
  const { effective, inheritableEffective, inheritablePermitted } = record.sets;
  return hasCapability(effective | (inheritableEffective & inheritablePermitted), 'DISTANT_FORK');
}
