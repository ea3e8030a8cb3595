// Which programs of this home are jobs: those that were given SURVIVE, and, with `survive.after`, those that have
// computed for so long.
import { basename } from 'node:path';
import { decodeSets, effectiveSetsFor } from '../../proto/capability-cgroup';
import { hasCapability } from '../../proto/capabilities';
import { msText } from '../../scheduler/state/quantities';
import { Cgroups } from '../linux/cgroups';
import { TICK_MS } from '../linux/proc/proc';
import type { NodeProcess } from '../linux/process-table';
import type { UnitInspector } from '../migration/outgoing/unit-inspector';
import { SYSTEM_ACTOR } from '../native/may-signal';
import { DescriptorIndex } from '../preflight/descriptor-index';
import type { ProcessRequests } from '../processes/process-requests';
import type { CapabilityStore } from '../units/capability-store';
import type { Machine } from '../units/machine';

const ASK_LIMIT_MS = 2000;
const GIVEN = ['effective', 'inheritable_effective'].map((set) => ({ set, spec: '+SURVIVE' }));
const LOOK_MS = 60_000;
const LOOK_AGAIN_MS = 10 * LOOK_MS; // at one that could not be saved

/** The first process of each program that has SURVIVE in force; it stands for all that it has started. */
export function findJobs({
  awayUnits,
  cgroups,
  table,
}: Pick<Machine, 'awayUnits' | 'cgroups' | 'table'>): NodeProcess[] {
  const members = cgroups
    .recorded()
    .filter((path) => mentionsSurvival(basename(path)))
    .flatMap((path) => Cgroups.members(path).map((hostPid) => ({ hostPid, record: basename(path) })));
  if (members.length === 0) return [];
  table.refreshRan();
  const surviving = new Map<number, NodeProcess>();
  for (const { hostPid, record } of members) {
    const process = table.byHostPid(hostPid);
    const isAway = process?.place === 'deputy' && awayUnits.withMember(hostPid) !== undefined; // born there, maybe
    const isOwn = (process?.place === 'native' || isAway) && process?.pid === hostPid; // with a PID of this home
    const sets = isOwn ? effectiveSetsFor(record, hostPid) : undefined;
    if (sets !== undefined && hasCapability(sets.effective, 'SURVIVE'))
      surviving.set(hostPid, process as NodeProcess);
  }
  return [...surviving.values()].filter((process) => !isBelow(table, process, surviving));
}

/** Whether some member of this cgroup may have it in force. */
function mentionsSurvival(cgroup: string): boolean {
  const record = decodeSets(cgroup);
  if (record === undefined) return false;
  const { effective, inheritableEffective, inheritablePermitted } = record.sets;
  return hasCapability(effective | (inheritableEffective & inheritablePermitted), 'SURVIVE');
}

function isBelow(
  table: Machine['table'],
  process: NodeProcess,
  others: { has(hostPid: number): boolean },
): boolean {
  for (let at: NodeProcess | undefined = process; at !== undefined; at = table.byHostPid(at.parentHostPid))
    if (others.has(at.parentHostPid)) return true;
  return false;
}

/** Gives SURVIVE to what has computed for long, may be moved by itself, and can be saved. */
export class LongRunners {
  /** When to look again at those that were not given it (monotonic, ms). */
  private readonly judged = new Map<number, number>();
  private nextMs = 0;

  constructor(
    private readonly agent: Machine,
    private readonly capabilities: CapabilityStore,
    private readonly unitInspector: UnitInspector,
    private readonly requests: Pick<ProcessRequests, 'changeCapabilities'>,
  ) {}

  /** `jobs`: those that there are, by PID. */
  async look(nowMs: number, afterMs: number, jobs: { has(pid: number): boolean }): Promise<void> {
    if (nowMs < this.nextMs) return;
    this.nextMs = nowMs + Math.min(LOOK_MS, afterMs);
    const { table } = this.agent;
    table.refreshRan();
    for (const pid of this.judged.keys()) if (table.byPid(pid) === undefined) this.judged.delete(pid);
    // No save waits for a node that is silent.
    this.lookAway(afterMs, jobs).catch((error: unknown) =>
      this.agent.log.error({ error: String(error) }, 'cannot look at what computes elsewhere'),
    );
    const index = new DescriptorIndex(this.agent);
    const isLong = ({ pid, place, stat }: NodeProcess): boolean =>
      place === 'native' && stat.cpuTicks * TICK_MS >= afterMs && (this.judged.get(pid) ?? 0) <= nowMs;
    for (const process of table.all().filter(isLong)) {
      if (jobs.has(process.pid) || isBelow(table, process, jobs)) continue;
      this.judged.set(process.pid, nowMs + LOOK_AGAIN_MS);
      await this.give(process, index);
    }
  }

  private async give(process: NodeProcess, index: DescriptorIndex): Promise<void> {
    const { pid, stat } = process;
    if (!this.capabilities.mayMigrate(process)) return;
    if ((await this.unitInspector.glance(process, index)).reason !== undefined) return;
    if (this.capabilities.change(process, GIVEN).ok) this.tell(pid, stat.comm, stat.cpuTicks * TICK_MS);
  }

  // What computes for long has mostly been moved by then. It is saved as one with all that has moved with it.
  private async lookAway(afterMs: number, jobs: { has(pid: number): boolean }): Promise<void> {
    const { awayUnits, peers, table } = this.agent;
    const units = awayUnits.all().flatMap(({ record }) => {
      const deputy = table.byHostPid(record.pid);
      return deputy === undefined || jobs.has(record.pid) || isBelow(table, deputy, jobs) ? [] : record;
    });
    const lookAt = async (node: number): Promise<void> => {
      const there = units.filter((unit) => unit.node === node);
      const request = { pids: there.flatMap(({ members }) => members), withReasons: false, node };
      const answer = await peers.ask(node, 'ListProcesses', request, ASK_LIMIT_MS);
      const long = answer.ok
        ? answer.value.processes.filter((one) => one.mayMigrate && Number(one.cpuMs) >= afterMs)
        : [];
      for (const { pid, comm, members } of there) {
        const found = long.find((one) => members.includes(one.pid));
        if (found === undefined) continue;
        const { refusal } = await this.requests.changeCapabilities({
          pid,
          changes: GIVEN,
          actor: SYSTEM_ACTOR,
        });
        if (!refusal) this.tell(pid, comm, Number(found.cpuMs));
      }
    };
    await Promise.all([...new Set(units.map(({ node }) => node))].map(lookAt));
  }

  private tell(pid: number, comm: string, cpuMs: number): void {
    this.agent.journal.add(
      'note',
      `${pid} (${comm}) has computed for ${msText(cpuMs)}: it is saved from now on`,
    );
  }
}
