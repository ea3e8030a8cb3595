// A root agent's entry point for requests to migrate a process or task, from users and from the scheduler. A
// request is forwarded to the process's home node (the node where the process started), because the home node
// knows where the process runs and whether the process is the root of a tree that can migrate on its own.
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
import { detachedPrefix } from '../../../proto/detach';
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
  | 'cgroups'
  | 'config'
  | 'fileServers'
  | 'files'
  | 'guests'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
  | 'tasks'
>;

const MIGRATE_TIMEOUT_MS = 600_000;
const DESTINATIONS_TIMEOUT_MS = 11_000; // the home calls the tree's node, then all other nodes
const MAX_REASON_LENGTH = 100;

export class MigrationRequests implements Migrator {
  private readonly destinationQueries = new RequestCoalescer<DestinationsReply>();

  constructor(
    private readonly agent: Dependencies,
    private readonly coordinator: Pick<Coordinator, 'migrate' | 'resolveTarget'>,
    private readonly processes: Pick<ClusterRequests, 'localProcesses' | 'clusterProcesses'>,
  ) {}

  /**
   * Migrates a process or task of any home node. Failures are returned as a refusal in the reply.
   */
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

  /**
   * Migrates a process on krg's own behalf, without the restrictions that apply to a user.
   *
   * @returns the reason why the process was not migrated, or undefined on success
   */
  async migrateAsSystem(
    pid: number,
    target: string,
    reason: string,
    options: MigrationOptions = {},
  ): Promise<Refusal | undefined> {
    return this.migrateAs(SYSTEM_ACTOR, pid, target, reason, options);
  }

  /**
   * Migrates a process on behalf of `actor`, who must be permitted to signal the process.
   *
   * @returns the reason why the process was not migrated, or undefined on success
   */
  async migrateAs(
    actor: Actor__Output,
    pid: number,
    target: string,
    reason: string,
    options: MigrationOptions = {},
  ): Promise<Refusal | undefined> {
    const { mode = '', force = false, awaitMemory = false, nodeFiles = false, nodeNetwork = false } = options;
    const { needsPermission = false } = options;
    const fullRequest = { pid, target, reason, mode, force, awaitMemory, nodeFiles, nodeNetwork, actor };
    return refusalIn(
      await this.migrate({
        ...fullRequest,
        needsPermission,
        automatic: false,
        limitRunnable: 0,
        ioBound: false,
      }),
    );
  }

  private findHomeNode(pid: number): Result<number> {
    const { self, nodes, members } = this.agent.peers;
    if (this.isTask(pid)) return ok(self.id);
    const rootlessAgent = members.find(({ id, owner }) => owner !== undefined && id === homeOf(pid));
    // A PID in a rootless agent's range can only be a task, so the checks for processes below do not apply.
    if (rootlessAgent !== undefined) return ok(rootlessAgent.id);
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

  /** Lists the nodes to which the requesting user could migrate a process or task of any home node. */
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
    // List every other member, because a node checks a task only when the task arrives.
    return { nodes: otherNodes.map(({ id }) => ({ node: id })) };
  }

  private isTask(pid: number): boolean {
    return this.agent.tasks.outerPid(pid) !== undefined;
  }

  // Refuses if the process can migrate only as part of a larger tree, or if the actor may not signal the
  // tree's processes.
  private async checkMigrationRequest({
    pid,
    actor,
  }: Pick<MigrateRequest__Output, 'pid' | 'actor'>): Promise<Refusal | undefined> {
    const root = this.isTask(pid) ? pid : await this.findTreeRoot(pid);
    return root === pid
      ? checkSignalPermission(this.agent, actor, treeProcessesAtHome(this.agent, pid))
      : refusal('part-of-tree', { pid, root });
  }

  // Returns the root of the tree with which `pid` migrates. Other nodes are queried only if the process is
  // unknown here, as when a guest forked the process on this node and both then migrated away.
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
    if (!target.ok) return { refusal: toRefusalMessage(target.error) };
    const { pid, actor, reason, limitRunnable } = request;
    // The check of the signal permission finds no process if the task's krgrun is a guest or has exited.
    const uid = this.agent.tasks.uidOf(pid);
    return uid === undefined || actor?.uid === 0 || actor?.uid === uid
      ? this.agent.tasks.migrate(pid, target.value, reason, limitRunnable)
      : { refusal: toRefusalMessage(refusal('process-not-permitted', { pid })) };
  }
}

// The reason appears in the log that every node shows. A user's text is therefore truncated and attributed,
// so that the text cannot pass for a message from root or from krg.
function formatReason({ actor, reason }: MigrateRequest__Output): string {
  const uid = actor?.uid ?? 0;
  return uid === 0 ? reason : `reason given by user ${uid}: ${detachedPrefix(reason, MAX_REASON_LENGTH)}`;
}
