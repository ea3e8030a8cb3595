// Serves the requests about processes that command-line tools and other nodes send to a root agent: listing
// processes and changing their capabilities (Kerrighed's permissions such as CAN_MIGRATE, not Linux
// capabilities). Migration is in migration-requests.ts, and signals are in signals.ts.
import { refusal, type Refusal } from '../../../proto/errors';
import {
  homeNode,
  ok,
  parseAlias,
  type CapabilityReply,
  type CapabilityRequest__Output,
  type ListRequest__Output,
  type Process,
} from '../../../proto';
import { hasCapability, type CapabilitySets } from '../../../proto/capabilities';
import { decodeSets } from '../../../proto/capability-cgroup';
import { isNestedRoot } from '../../migration/trees/nested-trees';
import { intersectNodeSets, mayRunOn } from '../../../proto/node-sets';
import type { Balancer } from '../../scheduling/balancing/balancer';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import type { NodeProcess } from '../../platform/linux/process-table';
import { checkSignalPermission } from '../../platform/native/may-signal';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import type { AgentContext } from '../../context';
import { ClusterRequests } from './cluster-requests';
import type { ProcessListing } from './listing';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'gossip' | 'guests' | 'journal' | 'nativeDirectory' | 'peers' | 'remoteTrees' | 'table'
>;

const RPC_TIMEOUT_MS = 2000;
const STORE_TIMEOUT_MS = 30_000; // the home node syncs a job's new settings to its disk

/**
 * Controls the monitor that intercepts execve on this node in order to start programs on other nodes. The
 * monitor runs only while balancing is on and some process has the capability for remote exec.
 */
export interface ExecPlacementControl {
  refresh(): Promise<void>;
  ensureMonitoring(): Promise<void>;
}

function notStoredReply(pid: number, cause: string): CapabilityReply {
  return { refusal: toRefusalMessage(refusal('job-settings-not-stored', { pid, cause })) };
}

export class ProcessRequests extends ClusterRequests {
  constructor(
    private readonly agent: Dependencies,
    private readonly listing: ProcessListing,
    balancer: Balancer,
    private readonly capabilities: CapabilityStore,
    private readonly execPlacement: ExecPlacementControl,
  ) {
    super(agent, balancer);
  }

  override localProcesses(request: ListRequest__Output): Promise<Process[]> {
    return this.listing.list(request);
  }

  override setLocalBalance(on: boolean): void {
    super.setLocalBalance(on);
    void this.execPlacement.refresh();
  }

  /** Reads or changes the capability sets and node sets of a process, on the node where the process runs. */
  async changeCapabilities(
    clientRequest: Omit<CapabilityRequest__Output, 'deputy' | 'record'>,
  ): Promise<CapabilityReply> {
    const request = { ...clientRequest, deputy: false, record: '' };
    return this.updateDeputyCapabilities(request, await this.changeWhereRunning(request));
  }

  private async changeWhereRunning(request: CapabilityRequest__Output): Promise<CapabilityReply> {
    const localReply = await this.localCapabilities(request);
    // Start the monitor before replying, so that the process's next execve is intercepted.
    if (localReply !== undefined && request.changes.length > 0) await this.execPlacement.ensureMonitoring();
    if (localReply !== undefined) return localReply;
    const replies = await Promise.all(
      (await this.findPossibleNodes(request.pid)).map(async (node): Promise<CapabilityReply> => {
        const mayStore = request.changes.length > 0 && node === homeNode(request.pid);
        const timeoutMs = mayStore ? STORE_TIMEOUT_MS : RPC_TIMEOUT_MS;
        const answer = await this.agent.peers.call(node, 'Capabilities', request, timeoutMs);
        return answer.ok ? answer.value : { refusal: toRefusalMessage(answer.error) };
      }),
    );
    return (
      replies.find((reply) => !reply.refusal) ??
      replies.find((reply) => reply.refusal?.code !== 'process-exited') ??
      replies[0] ?? { refusal: toRefusalMessage(refusal('pid-not-found', { pid: request.pid })) }
    );
  }

  // Returns the node that lists the process. If no node does, the process may run on any living node that
  // has not answered in time.
  private async findPossibleNodes(pid: number): Promise<number[]> {
    const { gossip, peers } = this.agent;
    const request = { pids: [pid], withReasons: false, withRelatives: false, node: 0 };
    const { processes, unreachable = [] } = await this.clusterProcesses(request);
    const node = processes?.[0]?.node;
    if (node !== undefined) return [node];
    return peers.otherNodes.flatMap(({ id, name }) =>
      unreachable.includes(name) && gossip.failureDetector.isReachable(id) ? id : [],
    );
  }

  // Repeats a successful change on the process's deputy (its stand-in on the home node). The home node
  // checkpoints every process that has SURVIVE, wherever the process runs, and so must learn of the change. A
  // process that has migrated back home still has a deputy.
  private async updateDeputyCapabilities(
    request: CapabilityRequest__Output,
    reply: CapabilityReply,
  ): Promise<CapabilityReply> {
    const home = homeNode(request.pid);
    if (request.changes.length === 0 || reply.refusal || home === undefined) return reply;
    const isJob = hasCapability(reply.sets?.effective ?? 0, 'SURVIVE');
    const deputyRequest = { ...request, deputy: true, record: reply.record ?? '' };
    return (await this.sendToHome(home, deputyRequest, isJob)) ?? reply;
  }

  // Returns a reply only if the home node may not have stored a job's new settings.
  private async sendToHome(
    home: number,
    request: CapabilityRequest__Output,
    isJob: boolean,
  ): Promise<CapabilityReply | undefined> {
    const { peers } = this.agent;
    const answer =
      home === peers.self.id
        ? ok(await this.localCapabilities(request))
        : await peers.call(home, 'Capabilities', request, isJob ? STORE_TIMEOUT_MS : RPC_TIMEOUT_MS);
    const failure = answer.ok ? answer.value?.refusal : answer.error;
    // A process without a deputy is no job's root, and has only inherited SURVIVE.
    if (!isJob || !failure || failure.code === 'process-exited') return undefined;
    return failure.code === 'job-settings-not-stored'
      ? { refusal: failure }
      : notStoredReply(request.pid, String(failure.message));
  }

  /**
   * Reads or changes the capability sets and node sets of a process on this node, or of its deputy if
   * `request.deputy` is set.
   *
   * @returns undefined if no such process runs here
   */
  async localCapabilities(request: CapabilityRequest__Output): Promise<CapabilityReply | undefined> {
    const { table, peers } = this.agent;
    table.refreshChanged();
    const alias = parseAlias(request.pid);
    const outerPid = alias?.node === peers.self.id ? alias.pid : request.deputy ? request.pid : undefined;
    const process = outerPid === undefined ? table.byPid(request.pid) : table.byOuterPid(outerPid);
    if (process === undefined || (request.deputy && process.kind === 'local')) return undefined;
    const permissionRefusal = await this.whyNotChangeable(process, request);
    if (permissionRefusal !== undefined) return { refusal: toRefusalMessage(permissionRefusal) };
    const reply = this.applyChanges(process, request);
    return this.storeForRestart(process, request, reply);
  }

  private applyChanges(process: NodeProcess, request: CapabilityRequest__Output): CapabilityReply {
    const result = this.capabilities.change(process, request.actor?.uid ?? 0, request.changes);
    if (!result.ok) return { refusal: toRefusalMessage(result.error) };
    return {
      sets: result.value,
      note: this.surviveWarning(process, request, result.value) ?? this.nodeSetNote(process, request),
      record: request.changes.length === 0 ? '' : this.capabilities.recordNameOf(process),
    };
  }

  // Stores a job's new settings, if this node is the job's home node. Returns the reply for the caller.
  private async storeForRestart(
    { pid, kind }: NodeProcess,
    request: CapabilityRequest__Output,
    reply: CapabilityReply,
  ): Promise<CapabilityReply> {
    // A deputy's own record can differ from its guest's. For example, `krgrun --lock` locks only the guest.
    const record = request.deputy ? request.record : kind === 'local' ? (reply.record ?? '') : '';
    if (decodeSets(record) === undefined) return reply;
    try {
      await this.agent.remoteTrees.recordJobSettings(pid, record);
      return { ...reply, refusal: null }; // the guest has the new settings, even if its deputy has refused them
    } catch (error) {
      return notStoredReply(pid, error instanceof Error ? error.message : String(error));
    }
  }

  private async whyNotChangeable(
    process: NodeProcess,
    { actor, changes, pid }: CapabilityRequest__Output,
  ): Promise<Refusal | undefined> {
    if (changes.length === 0) return undefined;
    const denied = await checkSignalPermission(this.agent, actor, [{ pid, outerPid: process.outerPid }]);
    // A user may signal some of root's processes, and must not change their lock or node sets.
    return (
      denied ??
      (process.uid === 0 && actor?.uid !== 0 ? refusal('process-not-permitted', { pid }) : undefined)
    );
  }

  // Warns if SURVIVE was requested for a guest but has no effect. A guest becomes a job (is checkpointed
  // periodically) only if the guest has a deputy on its home node, and a child forked after the migration has
  // none.
  private surviveWarning(
    process: NodeProcess,
    { changes }: CapabilityRequest__Output,
    { effective }: CapabilitySets,
  ): string | undefined {
    const requestsSurvive = changes.some(({ spec }) => /^[^-].*SURVIVE|^SURVIVE/.test(spec));
    const isJob = hasCapability(effective, 'SURVIVE') && !isNestedRoot(this.agent, process);
    return requestsSurvive && process.kind === 'guest' && !isJob
      ? 'a process started by a migrated program is checkpointed only as part of that program; set SURVIVE on the program instead'
      : undefined;
  }

  // Returns a note for the user if a changed node set forbids the node where the process now runs, or else an
  // empty string.
  private nodeSetNote(process: NodeProcess, { changes }: CapabilityRequest__Output): string {
    const { peers, table } = this.agent;
    const sets = intersectNodeSets(
      table.treeOf(process).map((treeProcess) => this.capabilities.nodeSets(treeProcess)),
    );
    if (!changes.some(({ set }) => set === 'allow' || set === 'deny') || mayRunOn(sets, peers.self.id))
      return '';
    const locationText = `${process.pid} (${process.stat.comm}) is on ${peers.self.name}, where it is no longer allowed to run`;
    if (!this.capabilities.mayMigrate(process))
      return `${locationText}; it lacks CAN_MIGRATE, so migrate it manually`;
    return this.balancer.schedulerState.balance
      ? `${locationText}; it will migrate as soon as possible`
      : `${locationText}; automatic migration is off on that node, so migrate it manually`;
  }
}
