// Whoever wants a process moved, a person or the scheduler, asks here. Its home does it: that knows where the
// process is, and whether it is a unit of its own.
import {
  homeNode,
  homeOf,
  ok,
  parseAlias,
  type Actor__Output,
  type DestinationsReply,
  type DestinationsRequest__Output,
  type MigrateReply,
  type MigrateRequest__Output,
  type Refusal,
  type Result,
} from '../../../proto';
import { failure, formatRefusal, refusal, refuse, refused, withContext } from '../../../proto/errors';
import { refusalIn, toRefusalMessage } from '../../cluster/rpc/peer-client';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import type { Coordinator } from '../../migration/home/coordinator';
import { listDestinations } from '../../migration/home/destinations';
import { SYSTEM_ACTOR, checkSignalPermission } from '../../platform/native/may-signal';
import type { RootAgentContext } from '../../root-context';
import type { MigrationOptions, Migrator } from '../../migration/common/operations';
import { treeProcessesAtHome } from '../../migration/trees/processes-at-home';
import type { ClusterRequests } from './cluster-requests';

type Dependencies = Pick<
  RootAgentContext,
  'config' | 'fileServers' | 'files' | 'nativeDirectory' | 'peers' | 'remoteTrees' | 'table' | 'tasks'
>;

const MIGRATE_TIMEOUT_MS = 600_000;
const DESTINATIONS_TIMEOUT_MS = 11_000; // the home waits for the unit's node, and then for all others
const MAX_REASON_LENGTH = 100;

export class MigrationRequests implements Migrator {
  private readonly destinationQueries = new RequestCoalescer<DestinationsReply>();

  constructor(
    private readonly agent: Dependencies,
    private readonly coordinator: Pick<Coordinator, 'migrate' | 'resolveTarget'>,
    private readonly processes: Pick<ClusterRequests, 'localProcesses' | 'clusterProcesses'>,
  ) {}

  /** Moves a process or task of any home. */
  async migrate(request: MigrateRequest__Output): Promise<MigrateReply> {
    const { peers } = this.agent;
    try {
      const home = this.findHomeNode(request.pid);
      if (!home.ok) return { refusal: toRefusalMessage(home.error) };
      if (home.value === peers.self.id) return await this.migrateAtHome(request);
      const answer = await peers.call(home.value, 'Migrate', request, MIGRATE_TIMEOUT_MS);
      return answer.ok ? { ...answer.value } : { refusal: toRefusalMessage(answer.error) };
    } catch (error) {
      return { refusal: toRefusalMessage(failure(`migration of ${request.pid} failed`, error)) };
    }
  }

  /** Moves a process of krg's own accord, come what may; resolves with why it was not moved. */
  async migrateAsSystem(
    pid: number,
    target: string,
    reason: string,
    options: MigrationOptions = {},
  ): Promise<Refusal | undefined> {
    return this.migrateAs(SYSTEM_ACTOR, pid, target, reason, options);
  }

  /** The same in somebody's name: only what he could signal. */
  async migrateAs(
    actor: Actor__Output,
    pid: number,
    target: string,
    reason: string,
    { mode = '', awaitMemory = false, nodeFiles = false, nodeNetwork = false }: MigrationOptions = {},
  ): Promise<Refusal | undefined> {
    const fullRequest = { pid, target, reason, mode, awaitMemory, nodeFiles, nodeNetwork, actor };
    return refusalIn(
      await this.migrate({ ...fullRequest, automatic: false, limitRunnable: 0, ioBound: false }),
    );
  }

  private findHomeNode(pid: number): Result<number> {
    const { self, nodes, members } = this.agent.peers;
    if (this.isTask(pid)) return ok(self.id);
    const rootlessAgent = members.find(({ id, owner }) => owner !== undefined && id === homeOf(pid));
    if (rootlessAgent !== undefined) return ok(rootlessAgent.id); // which knows its tasks, and all of them may move
    const home = homeNode(pid);
    if (home === undefined || parseAlias(pid) !== undefined)
      return refused(withContext(`${pid} cannot migrate`, refusal('started-before-krg', { pid })));
    return nodes.some(({ id }) => id === home) ? ok(home) : refuse('home-not-in-cluster', { pid, home });
  }

  private async migrateAtHome(request: MigrateRequest__Output): Promise<MigrateReply> {
    const { pid } = request;
    const refusal = await this.checkMigrationRequest(request);
    if (refusal !== undefined) return { refusal: toRefusalMessage(refusal) };
    const fullRequest = { ...request, reason: formatReason(request) };
    if (this.isTask(pid)) return this.migrateTask(fullRequest);
    const result = await this.coordinator.migrate(fullRequest);
    return result.ok ? { ...result.value } : { refusal: toRefusalMessage(result.error) };
  }

  /** Where a process or task of any home could go, were this actor to move it. */
  destinations(request: DestinationsRequest__Output): Promise<DestinationsReply> {
    return this.destinationQueries.run(JSON.stringify(request), () => this.findDestinations(request));
  }

  private async findDestinations(request: DestinationsRequest__Output): Promise<DestinationsReply> {
    const { peers } = this.agent;
    const { pid } = request;
    const home = this.findHomeNode(pid);
    if (!home.ok) return { cantmove: formatRefusal(home.error) };
    if (home.value !== peers.self.id) {
      const answer = await peers.call(home.value, 'Destinations', request, DESTINATIONS_TIMEOUT_MS);
      return answer.ok ? answer.value : { cantmove: formatRefusal(answer.error) };
    }
    const refusal = await this.checkMigrationRequest(request);
    if (refusal !== undefined) return { cantmove: formatRefusal(refusal) };
    if (!this.isTask(pid)) return listDestinations(this.agent, pid);
    const otherNodes = peers.members.filter(({ id }) => id !== this.agent.tasks.nodeOf(pid));
    return { nodes: otherNodes.map(({ id }) => ({ node: id })) }; // each judges a task when it comes
  }

  private isTask(pid: number): boolean {
    return this.agent.tasks.outerPid(pid) !== undefined;
  }

  // Why this is nobody's to move by itself, or not this actor's.
  private async checkMigrationRequest({
    pid,
    actor,
  }: Pick<MigrateRequest__Output, 'pid' | 'actor'>): Promise<Refusal | undefined> {
    const root = this.isTask(pid) ? pid : await this.findTreeRoot(pid);
    return root === pid
      ? checkSignalPermission(this.agent, actor, treeProcessesAtHome(this.agent, pid))
      : refusal('part-of-tree', { pid, root });
  }

  // Other nodes are asked only about what was born in a body here and went away with that.
  private async findTreeRoot(pid: number): Promise<number> {
    const { remoteTrees, table } = this.agent;
    const remoteTree = remoteTrees
      .all()
      .find(({ record }) => record.pid === pid || record.pids.includes(pid));
    if (remoteTree !== undefined) return remoteTree.record.pid;
    table.refreshChanged();
    const localProcess = table.byPid(pid);
    if (localProcess?.kind === 'local') return pid;
    const request = { pids: [pid], withReasons: false, withRelatives: false, node: 0 };
    const found =
      localProcess === undefined
        ? (await this.processes.clusterProcesses(request)).processes
        : await this.processes.localProcesses(request);
    const root = found?.[0]?.treeRoot ?? 0;
    return root === 0 ? pid : root;
  }

  private async migrateTask(request: MigrateRequest__Output): Promise<MigrateReply> {
    const isExplicitTarget = request.target !== 'home' && request.target !== 'balance';
    const target = isExplicitTarget
      ? this.agent.peers.findMember(request.target)
      : await this.coordinator.resolveTarget(request);
    return target.ok
      ? this.agent.tasks.migrate(request.pid, target.value, request.reason, request.limitRunnable)
      : { refusal: toRefusalMessage(target.error) };
  }
}

// Every node's log shows it: what a user says there is short, and does not look like somebody else's word.
function formatReason({ actor, reason }: MigrateRequest__Output): string {
  const uid = actor?.uid ?? 0;
  return uid === 0 ? reason : `reason given by user ${uid}: ${reason.slice(0, MAX_REASON_LENGTH)}`;
}
