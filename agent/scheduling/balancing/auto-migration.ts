// Which programs of this node move by themselves though nobody gave them CAN_MIGRATE: gathers what the rules
// (scheduler/rules/auto-migration.ts) must know of one, when it has computed enough to be worth it.
import {
  accountOf,
  AUTOMATIC,
  type AutomaticMode,
  type AutomaticModes,
} from '../../../proto/automatic-modes';
import {
  classifyProgram,
  MIN_CPU_MS,
  type InteractiveTraits,
  type ProgramTraits,
} from '../../../scheduler/rules/auto-migration';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import {
  isNonDumpable,
  readCgroupPath,
  readFileCredentials,
  readLoginUser,
  readUptimeMs,
  TICK_MS,
} from '../../platform/linux/proc/proc';
import { readRunTimes } from '../../platform/linux/proc/threads';
import { lookUpAccountId } from '../../platform/linux/user-names';
import type { MigrationRule, AutoMigrationPolicy } from '../../migration/trees/capability-store';

const VERDICT_TTL_MS = 5000; // who computes goes on with it for a while
const ACCOUNT_TTL_MS = 10 * 60_000;
const ACCOUNT_RETRY_MS = 10_000;

interface CachedVerdict {
  readonly startTicks: number;
  readonly modes: AutomaticModes;
  readonly expiresAtMs: number;
  readonly mayMigrate: boolean;
}

interface CachedAccount {
  /** Undefined: nobody here, or not known yet. */
  readonly id: number | undefined;
  readonly isResolved: boolean;
  readonly expiresAtMs: number;
}

export class AutoMigration implements AutoMigrationPolicy {
  private readonly verdictCache = new Map<number, CachedVerdict>();
  private readonly accountCache = new Map<string, CachedAccount>();

  /**
   * `modes`: the settings in force; `table`: the processes here; `isMoving`: whether one is frozen, and was judged
   * before.
   */
  constructor(
    private readonly modes: () => AutomaticModes,
    private readonly table: () => Pick<ProcessTable, 'byOuterPid' | 'treeOf'>,
    private readonly isMigrating: (process: NodeProcess) => boolean,
  ) {}

  /** Whether a process may be moved by itself; nothing is read of those that have hardly computed. */
  mayMigrate(process: NodeProcess): boolean {
    const { outerPid, kind, stat } = process;
    const modes = this.modes();
    const isOff = Object.values(modes).every((mode) => mode === 'opt-in');
    if (isOff || kind !== 'local' || stat.cpuTicks * TICK_MS < MIN_CPU_MS) return false;
    const cached = this.verdictCache.get(outerPid);
    const isSameProcess = cached?.startTicks === stat.startTicks && cached.modes === modes;
    const nowMs = performance.now();
    if (isSameProcess && (cached.expiresAtMs > nowMs || this.isMigrating(process))) return cached.mayMigrate;
    if (cached === undefined) this.pruneExited();
    const { mayMigrate } = this.evaluate(process);
    this.verdictCache.set(outerPid, {
      startTicks: stat.startTicks,
      modes,
      expiresAtMs: nowMs + VERDICT_TTL_MS,
      mayMigrate,
    });
    return mayMigrate;
  }

  /** The same with the rule, as it is now. */
  evaluate(process: NodeProcess): MigrationRule {
    const mode = process.kind === 'local' ? this.modeFor(process) : 'opt-in';
    return mode === undefined
      ? {
          mayMigrate: false,
          reason: 'the users and groups of `krgadm scheduler automatic` are still being looked up',
        }
      : classifyProgram(readProgramTraits(process, this.table().treeOf(process)), mode);
  }

  // What was said of a user counts before what was said of his groups.
  private modeFor({ outerPid, uid }: NodeProcess): AutomaticMode | undefined {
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
    this.accountCache.set(name, { ...cached, expiresAtMs: Infinity }); // it is being asked
    lookUpAccountId(kind, account).then(
      (id) => this.accountCache.set(name, { id, isResolved: true, expiresAtMs: nowMs + ACCOUNT_TTL_MS }),
      () => this.accountCache.set(name, { ...cached, expiresAtMs: nowMs + ACCOUNT_RETRY_MS }),
    );
    return cached;
  }

  private pruneExited(): void {
    for (const outerPid of this.verdictCache.keys())
      if (this.table().byOuterPid(outerPid) === undefined) this.verdictCache.delete(outerPid);
  }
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
  const threads = readRunTimes(stat);
  const sum = (name: 'cpuNs' | 'waitNs'): number =>
    threads.reduce((total, thread) => total + thread[name], 0) / 1e6;
  const cpuMs = stat.cpuTicks * TICK_MS; // those of threads that have ended as well
  return {
    ...readInteractiveTraits(process),
    descendants: tree.filter((treeProcess) => treeProcess !== process).map(readInteractiveTraits),
    uid,
    cgroup: readCgroupPath(outerPid) ?? '',
    hasLoginUid: readLoginUser(outerPid) !== undefined,
    hasTerminal: stat.ttyNr !== 0,
    cpuMs,
    busyMs: Math.max(cpuMs, sum('cpuNs')) + sum('waitNs'),
    ageMs: readUptimeMs() - stat.startTicks * TICK_MS,
  };
}
