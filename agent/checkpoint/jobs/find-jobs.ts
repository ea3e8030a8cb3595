// Finds the jobs of this home node. A job is a process tree that krg checkpoints periodically because the
// tree has the capability SURVIVE. If `survive.after` is configured, processes that have used that much CPU
// time can get SURVIVE automatically (see `LongRunningJobDetector`).
import { basename } from 'node:path';
import { decodeSets, setsOfUser } from '../../../proto/capability-cgroup';
import { hasCapability } from '../../../proto/capabilities';
import { formatMs } from '../../../scheduler/state/format';
import { Cgroups } from '../../platform/linux/cgroups';
import { TICK_MS } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import { SYSTEM_ACTOR } from '../../platform/native/may-signal';
import { DescriptorIndex } from '../../migration/preflight/descriptor-index';
import type { CapabilityChanger } from '../../migration/common/operations';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import { createAncestorSearch } from '../../platform/linux/ancestor-search';
import type { AgentContext } from '../../context';

type Dependencies = Pick<AgentContext, 'files' | 'journal' | 'log' | 'peers' | 'remoteTrees' | 'table'>;

const RPC_TIMEOUT_MS = 2000;
const GRANT_SURVIVE = ['effective', 'inheritable_effective'].map((set) => ({ set, spec: '+SURVIVE' }));
const SCAN_INTERVAL_MS = 60_000;
const RECHECK_INTERVAL_MS = 10 * SCAN_INTERVAL_MS; // for a process that did not qualify

/**
 * Returns the topmost processes that have SURVIVE in their effective set. Each one is the root of a job that
 * includes all its descendants.
 */
export function findJobs({
  remoteTrees,
  cgroups,
  table,
}: Pick<AgentContext, 'remoteTrees' | 'cgroups' | 'table'>): NodeProcess[] {
  const candidates = cgroups
    .recordPaths()
    .filter((path) => mayGrantSurvive(basename(path)))
    .flatMap((path) => Cgroups.pidsIn(path).map((outerPid) => ({ outerPid, record: basename(path) })));
  if (candidates.length === 0) return [];
  table.refreshChanged();
  const surviving = new Map<number, NodeProcess>();
  for (const { outerPid, record } of candidates) {
    const process = table.byOuterPid(outerPid);
    // True for the deputy of a process that has migrated or was launched on another node.
    const isRemote = process?.kind === 'deputy' && remoteTrees.findByProcess(outerPid) !== undefined;
    // Only processes of this home node count. Their cluster-wide PID equals their outer PID.
    const hasHomePid = (process?.kind === 'local' || isRemote) && process?.pid === outerPid;
    const sets = hasHomePid ? setsOfUser(record, outerPid, process.uid) : undefined;
    if (sets !== undefined && hasCapability(sets.effective, 'SURVIVE'))
      surviving.set(outerPid, process as NodeProcess);
  }
  const findSurviving = createAncestorSearch(table, ({ outerPid }) => surviving.has(outerPid));
  return [...surviving.values()].filter((process) => findSurviving(process) === undefined);
}

/**
 * Returns true if the cgroup's name encodes capability sets that can give SURVIVE to the cgroup's owner or
 * the owner's descendants.
 */
function mayGrantSurvive(cgroup: string): boolean {
  const record = decodeSets(cgroup);
  if (record === undefined) return false;
  const { effective, inheritableEffective, inheritablePermitted } = record.sets;
  return hasCapability(effective | (inheritableEffective & inheritablePermitted), 'SURVIVE');
}

// Returns a test for processes that are part of a job. Do not keep the test across refreshes of the table.
function createJobMemberTest(
  table: AgentContext['table'],
  jobs: { has(pid: number): boolean },
): (process: NodeProcess) => boolean {
  const findJobAbove = createAncestorSearch(table, ({ outerPid }) => jobs.has(outerPid));
  return (process) => jobs.has(process.pid) || findJobAbove(process) !== undefined;
}

/**
 * Grants SURVIVE to processes that have used much CPU time, may migrate automatically, and can be
 * checkpointed.
 */
export class LongRunningJobDetector {
  /** By PID, the monotonic time in ms at which a rejected process is checked again. */
  private readonly recheckAtMs = new Map<number, number>();
  private nextScanMs = 0;

  constructor(
    private readonly agent: Dependencies,
    private readonly capabilities: CapabilityStore,
    private readonly treeInspector: TreeInspector,
    private readonly requests: CapabilityChanger,
  ) {}

  /**
   * Grants SURVIVE to eligible processes with at least `afterMs` of CPU time, if a scan is due. `jobs` holds
   * the PIDs of the processes that are now the roots of jobs.
   */
  async scan(nowMs: number, afterMs: number, jobs: { has(pid: number): boolean }): Promise<void> {
    if (nowMs < this.nextScanMs) return;
    this.nextScanMs = nowMs + Math.min(SCAN_INTERVAL_MS, afterMs);
    const { table } = this.agent;
    table.refreshChanged();
    for (const pid of this.recheckAtMs.keys())
      if (table.byPid(pid) === undefined) this.recheckAtMs.delete(pid);
    // Not awaited, so that an unreachable node does not delay checkpoints.
    this.scanRemote(afterMs, jobs).catch((error: unknown) =>
      this.agent.log.error({ error: String(error) }, 'cannot scan remote processes for jobs'),
    );
    const index = new DescriptorIndex(this.agent);
    const isLongRunning = ({ pid, kind, stat }: NodeProcess): boolean =>
      kind === 'local' && stat.cpuTicks * TICK_MS >= afterMs && (this.recheckAtMs.get(pid) ?? 0) <= nowMs;
    const isInJob = createJobMemberTest(table, jobs);
    for (const process of table.all().filter((other) => isLongRunning(other) && !isInJob(other))) {
      this.recheckAtMs.set(process.pid, nowMs + RECHECK_INTERVAL_MS);
      await this.grantSurvive(process, index);
    }
  }

  private async grantSurvive(process: NodeProcess, index: DescriptorIndex): Promise<void> {
    const { pid, stat } = process;
    if (!this.capabilities.mayMigrate(process)) return;
    if ((await this.treeInspector.quickCheck(process, index)).reason !== undefined) return;
    // The cached verdict may date from before the process became another user.
    if (!this.capabilities.migrationRule(process).mayMigrate) return;
    if (this.capabilities.change(process, SYSTEM_ACTOR.uid, GRANT_SURVIVE).ok)
      this.journalPromotion(pid, stat.comm, stat.cpuTicks * TICK_MS);
  }

  // Scans the migrated trees, because most long-running processes have migrated by the time they qualify. The
  // whole tree becomes one job.
  private async scanRemote(afterMs: number, jobs: { has(pid: number): boolean }): Promise<void> {
    const { remoteTrees, peers, table } = this.agent;
    const isInJob = createJobMemberTest(table, jobs);
    const trees = remoteTrees.all().flatMap(({ record }) => {
      const deputy = table.byOuterPid(record.pid);
      return deputy === undefined || jobs.has(record.pid) || isInJob(deputy) ? [] : record;
    });
    const scanNode = async (node: number): Promise<void> => {
      const treesOnNode = trees.filter((tree) => tree.node === node);
      const request = { pids: treesOnNode.flatMap(({ pids }) => pids), withReasons: false, node };
      const answer = await peers.call(node, 'ListProcesses', request, RPC_TIMEOUT_MS);
      const longRunning = answer.ok
        ? answer.value.processes.filter((row) => row.autoMigratable && Number(row.cpuMs) >= afterMs)
        : [];
      for (const { pid, comm, pids } of treesOnNode) {
        const found = longRunning.find((row) => pids.includes(row.pid));
        if (found === undefined) continue;
        const { refusal } = await this.requests.changeCapabilities({
          pid,
          changes: GRANT_SURVIVE,
          actor: SYSTEM_ACTOR,
        });
        if (!refusal) this.journalPromotion(pid, comm, Number(found.cpuMs));
      }
    };
    await Promise.all([...new Set(trees.map(({ node }) => node))].map(scanNode));
  }

  private journalPromotion(pid: number, comm: string, cpuMs: number): void {
    this.agent.journal.add(
      'note',
      `${pid} (${comm}) has used ${formatMs(cpuMs)} of CPU time: periodic checkpoints enabled`,
    );
  }
}
