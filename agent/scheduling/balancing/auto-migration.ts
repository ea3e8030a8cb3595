// Decides which local processes may migrate automatically without the `CAN_MIGRATE` capability, according to
// `krgadm scheduler automatic`. This module reads a process's traits from /proc and caches the verdict; the
// rules are in scheduler/rules/auto-migration.ts. `mayMigrate` inspects a process only after the process has
// been busy for long enough to be a candidate. The cached verdict only selects candidates: `whyExcluded` decides
// after the freeze.
import {
  accountOf,
  AUTOMATIC,
  type AutomaticMode,
  type AutomaticModes,
} from '../../../proto/automatic-modes';
import {
  classifyProgram,
  exclusionReason,
  MIN_BUSY_MS,
  type InteractiveTraits,
  type ProgramTraits,
} from '../../../scheduler/rules/auto-migration';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import {
  isNonDumpable,
  readCgroupPath,
  readFileCredentials,
  NO_USER,
  readLoginUid,
  readUptimeMs,
  TICK_MS,
} from '../../platform/linux/proc/proc';
import { readAllThreadTimes } from '../../platform/linux/proc/threads';
import { lookUpAccountId } from '../../platform/linux/user-names';
import type { MigrationRule, AutoMigrationPolicy } from '../../migration/trees/capability-store';

const VERDICT_TTL_MS = 5000; // a CPU-bound process tends to stay CPU-bound
const ACCOUNT_TTL_MS = 10 * 60_000;
const ACCOUNT_RETRY_MS = 10_000;
const LOOKUP_PENDING = 'the users and groups of `krgadm scheduler automatic` are still being looked up';

interface CachedVerdict {
  readonly startTicks: number;
  readonly modes: AutomaticModes;
  readonly expiresAtMs: number;
  readonly mayMigrate: boolean;
}

interface CachedAccount {
  /** The UID or GID. Undefined if the account does not exist on this node, or has not been resolved yet. */
  readonly id: number | undefined;
  readonly isResolved: boolean;
  readonly expiresAtMs: number;
}

export class AutoMigration implements AutoMigrationPolicy {
  private readonly verdictCache = new Map<number, CachedVerdict>();
  private pruneAtSize = 0;
  private readonly accountCache = new Map<string, CachedAccount>();

  /**
   * @param modes returns the automatic migration modes in effect
   * @param table returns this node's process table
   * @param isMigrating returns whether a process is frozen for a migration; such a process keeps its earlier
   *   verdict
   */
  constructor(
    private readonly modes: () => AutomaticModes,
    private readonly table: () => Pick<ProcessTable, 'byOuterPid' | 'treeOf'>,
    private readonly isMigrating: (process: NodeProcess) => boolean,
  ) {}

  /**
   * Returns whether the process may migrate automatically. Verdicts are cached, and /proc is not read for a
   * process that has hardly been runnable.
   */
  mayMigrate(process: NodeProcess): boolean {
    const { outerPid, kind, stat } = process;
    const modes = this.modes();
    const isOff = Object.values(modes).every((mode) => mode === 'opt-in');
    if (isOff || kind !== 'local' || busyMsOf(process) < MIN_BUSY_MS) return false;
    const cached = this.verdictCache.get(outerPid);
    const isSameProcess = cached?.startTicks === stat.startTicks && cached.modes === modes;
    const nowMs = performance.now();
    if (isSameProcess && (cached.expiresAtMs > nowMs || this.isMigrating(process))) return cached.mayMigrate;
    if (this.verdictCache.size >= this.pruneAtSize) this.pruneExited();
    const { mayMigrate } = this.evaluate(process);
    this.verdictCache.set(process.outerPid, {
      startTicks: process.stat.startTicks,
      modes,
      expiresAtMs: nowMs + VERDICT_TTL_MS,
      mayMigrate,
    });
    return mayMigrate;
  }

  /** Computes, without the cache, whether the process may migrate automatically and why. */
  evaluate(process: NodeProcess): MigrationRule {
    const mode = this.modeFor(process);
    return mode === undefined
      ? { mayMigrate: false, reason: LOOKUP_PENDING }
      : classifyProgram(readProgramTraits(process, this.table().treeOf(process)), mode);
  }

  whyExcluded(root: NodeProcess, descendants: readonly NodeProcess[], cgroup: string): string | undefined {
    const mode = this.modeFor(root);
    return mode === undefined
      ? LOOKUP_PENDING
      : exclusionReason({ ...readProgramTraits(root, descendants), cgroup }, mode);
  }

  // Returns the mode for the process's user. A user rule overrides a group rule. Returns undefined while an
  // account name is still being resolved.
  private modeFor({ outerPid, uid, kind: processKind }: NodeProcess): AutomaticMode | undefined {
    if (processKind !== 'local') return 'opt-in';
    const { [AUTOMATIC]: defaultMode = 'opt-in', ...accountModes } = this.modes();
    const accountRules = Object.entries(accountModes).flatMap(([name, mode]) => {
      const principal = accountOf(name);
      return principal === undefined ? [] : [{ ...principal, mode, account: this.account(name, principal) }];
    });
    if (accountRules.length === 0) return defaultMode;
    if (accountRules.some(({ account }) => !account.isResolved)) return undefined;
    const { gid, groups } = readFileCredentials(outerPid);
    const appliesToProcess = ({ kind, account: { id } }: (typeof accountRules)[number]): boolean =>
      id !== undefined && (kind === 'user' ? id === uid : id === gid || groups.includes(id));
    const matching = accountRules.filter(appliesToProcess);
    return (matching.find(({ kind }) => kind === 'user') ?? matching[0])?.mode ?? defaultMode;
  }

  private account(name: string, { kind, account }: NonNullable<ReturnType<typeof accountOf>>): CachedAccount {
    const nowMs = performance.now();
    const cached = this.accountCache.get(name) ?? { id: undefined, isResolved: false, expiresAtMs: 0 };
    if (cached.expiresAtMs > nowMs) return cached;
    this.accountCache.set(name, { ...cached, expiresAtMs: Infinity }); // lookup in progress
    lookUpAccountId(kind, account).then(
      (id) => this.accountCache.set(name, { id, isResolved: true, expiresAtMs: nowMs + ACCOUNT_TTL_MS }),
      () => this.accountCache.set(name, { ...cached, expiresAtMs: nowMs + ACCOUNT_RETRY_MS }),
    );
    return cached;
  }

  private pruneExited(): void {
    for (const outerPid of this.verdictCache.keys())
      if (this.table().byOuterPid(outerPid) === undefined) this.verdictCache.delete(outerPid);
    this.pruneAtSize = 2 * this.verdictCache.size + 1; // keeps the total time linear
  }
}

// Adds the main thread's time on a run queue, which is the second field of /proc/PID/schedstat, in ns.
function busyMsOf({ stat, schedstat }: NodeProcess): number {
  return stat.cpuTicks * TICK_MS + Number(schedstat.split(' ')[1] ?? 0) / 1e6;
}

function readInteractiveTraits({ outerPid, uid, stat }: NodeProcess): InteractiveTraits {
  return {
    comm: stat.comm,
    isSessionLeader: stat.ttyNr !== 0 && stat.session === outerPid,
    isNonDumpable: isNonDumpable(outerPid, uid),
  };
}

function readProgramTraits(process: NodeProcess, tree: readonly NodeProcess[]): ProgramTraits {
  const { outerPid, uid, stat } = process;
  const threads = readAllThreadTimes(stat);
  const sum = (name: 'cpuNs' | 'waitNs'): number =>
    threads.reduce((total, thread) => total + thread[name], 0) / 1e6;
  const cpuMs = stat.cpuTicks * TICK_MS; // includes exited threads
  return {
    ...readInteractiveTraits(process),
    descendants: tree.filter((treeProcess) => treeProcess !== process).map(readInteractiveTraits),
    uid,
    cgroup: readCgroupPath(outerPid) ?? '',
    hasLoginUid: (readLoginUid(outerPid) ?? NO_USER) !== NO_USER,
    hasTerminal: stat.ttyNr !== 0,
    cpuMs,
    busyMs: Math.max(cpuMs, sum('cpuNs')) + sum('waitNs'),
    ageMs: readUptimeMs() - stat.startTicks * TICK_MS,
  };
}
