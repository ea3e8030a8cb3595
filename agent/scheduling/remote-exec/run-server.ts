// Serves krgrun's requests on the local agent. krgrun connects just before executing the user's command. The
// server grants the process its Kerrighed capabilities (such as `CAN_MIGRATE`) and an optional migration
// lock, and decides where the command starts.
//
// The command starts locally, or on another node by remote exec (remote-exec.ts). If only CRIU can carry the
// inherited state, krgrun migrates first and executes the command afterward (pre-exec-migrations.ts).
import { setTimeout as pause } from 'node:timers/promises';
import type { Socket } from 'node:net';
import { basename, relative } from 'node:path';
import { ANYWHERE, mayRunOn, formatNodeSets, type NodeSets } from '../../../proto/node-sets';
import { decodeSets } from '../../../proto/capability-cgroup';
import { requireResources } from '../../../proto/node-resources';
import { exitCodeOf, ok, refuse, refused, type Refusal, type Result } from '../../../proto';
import type { PlacedDecision } from '../../../scheduler/state/decisions';
import { localOnlyReason } from '../../../scheduler/rules/placement';
import { homeNode } from '../../../proto/pid';
import { refusalOfResult } from '../../cluster/rpc/peer-client';
import { hasTooManyGroups } from '../../migration/preflight/process-limits';
import { findEnclosingJob } from '../../migration/trees/enclosing-job';
import { countNotifyFilters } from '../../migration/trees/nested-trees';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import type { AgentContext } from '../../context';
import type { ExecPlacement } from './exec-placement';
import type { Balancer } from '../balancing/balancer';
import { fileUserOf, gatherLaunchFacts, type LaunchFacts } from './describe-program';
import type { RemoteExec } from './remote-exec';
import type { Caller, LocalCaller } from '../../platform/native/peer-credentials';
import type { CallerCheck } from '../../migration/trees/caller-check';
import type { FrozenTrees } from '../../migration/source/frozen-trees';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import { resolveExecutables } from './executable';
import type { ProgramSpec } from './program';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import { LaunchQuota, type Reserve } from './launch-quota';
import { receiveProgram } from './receive-program';
import { findLeastLoadedNode } from '../balancing/balancer';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { formatVisibleGpus } from '../../platform/linux/gpus';
import {
  attempt,
  readFileCredentials,
  readProcLink,
  readStat,
  readStatus,
} from '../../platform/linux/proc/proc';
import { readProcInode } from '../../platform/linux/proc/process-ref';
import { isHidden, type NodeProcess } from '../../platform/linux/process-table';
import { catchRefusal, failure, formatRefusal } from '../../../proto/errors';
import type { PreExecMigrations } from './pre-exec-migrations';
import { decodeControl, encodeControl } from '../../platform/wire/control';
import { encodeFrame, FRAME, type Frame } from '../../platform/wire/frames';
import type { JobAccounting } from '../history/job-accounting';
import type { QueueService } from '../queue/queue-service';
import { RunClient } from './run-client';
import {
  checkNamedNodeAllowed,
  parseRunRequest,
  choosePlacementSource,
  requestedNodeSets,
  type RunRequest as RunRequest,
} from './run-request';
import type { Access } from '../../platform/linux/proc/confinement';
import { applyWorkerRestrictions, workerTargetRefusal } from '../../cluster/rpc/worker-placement';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'files'
  | 'gpus'
  | 'guests'
  | 'journal'
  | 'nativeDirectory'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

// The failures of a remote exec that are no reason for a queued job to avoid the node.
const TRANSIENT_LAUNCH_CODES: ReadonlySet<string | undefined> = new Set([
  'gpus-busy',
  'file-just-replaced',
  'home-leaving-cluster',
]);
const RUN_HERE = encodeFrame(FRAME.runHere);
const RUN_QUEUED = encodeFrame(FRAME.runQueued);
const MAX_PROBED_DESCENDANTS = 256; // of a late registration; the others cannot migrate
const RELEASE_TIMEOUT_MS = 2000;
const REQUEST_TIMEOUT_MS = 10_000; // generous: krgrun sends its request immediately
const OPTIONS_WITH_VALUE: ReadonlySet<string> = new Set([
  '--node',
  '--files',
  '--network',
  '--allow',
  '--deny',
  '--label',
  '--gpus',
]); // krgrun's options that take an argument.
const UNKNOWN_BYTES = 0; // memory use is unknown before the program starts

/** A krgrun request with the caller's identity, as the kernel reports it. */
interface CallerRunRequest extends RunRequest {
  readonly caller: LocalCaller;
}

/** The node on which a program starts, and the reason for the choice. */
interface Placement {
  readonly node: ClusterNode;
  readonly reason: string;
  /** The target refuses if its load exceeds this number of runnable threads; 0 means no limit. */
  readonly limitRunnable: number;
  /** True if the queue has chosen the node. After a failed launch, the job then waits for another node. */
  readonly isFromQueue?: boolean;
}

/**
 * The reason why remote exec failed. `needsMigration` means that a launch would fail on every node, for example
 * because the process has state that only CRIU can carry.
 */
interface LaunchFailure {
  readonly needsMigration: boolean;
  readonly refusal: Refusal;
}

/** Restarts programs from checkpoints on behalf of their users (agent/checkpoint/restarts.ts). */
export interface Restarter {
  /** Takes over the connection, or returns a refusal. */
  serve(
    client: RunClient,
    requester: NodeProcess,
    caller: Caller,
    request: { readonly pid: number; readonly version: number },
  ): Promise<Refusal | undefined>;
}

const FREEZER_POLL_MS = 50;

export class RunServer {
  private readonly launchQuota = new LaunchQuota();
  private readonly preflightsByUid = new KeyedMutex();

  constructor(
    private readonly agent: Dependencies,
    private readonly capabilities: Pick<
      CapabilityStore,
      'sets' | 'nodeSets' | 'makeMigratable' | 'adopt' | 'mightUseHomeGpu'
    >,
    private readonly remoteExec: RemoteExec,
    private readonly execPlacement: ExecPlacement,
    private readonly balancer: Pick<
      Balancer,
      'placeProgram' | 'nodes' | 'acceptsProcesses' | 'resourcesOf' | 'schedulerState'
    >,
    private readonly preExecMigrations: PreExecMigrations,
    private readonly restarts: Restarter,
    private readonly callers: Pick<CallerCheck, 'whyConfined'>,
    private readonly queue: Pick<QueueService, 'abandon' | 'lacksMemory' | 'request' | 'requeue'>,
    private readonly accounting: Pick<JobAccounting, 'start' | 'takeTotals'>,
    private readonly frozenTrees: Pick<FrozenTrees, 'isInFreezer'>,
  ) {}

  close(): void {
    this.execPlacement.close();
  }

  /**
   * Serves one krgrun connection. A `run` request applies to the connecting process, whatever PID the request
   * names.
   */
  serve(socket: Socket, caller: LocalCaller): void {
    const client = new RunClient(socket);
    this.handleRequest(client, caller).catch((error: unknown) =>
      client.end(answerOf(failure('the agent could not handle the request', error))),
    );
  }

  /** Tells a user who may not use krg the reason, in place of the reply to any request. */
  deny(socket: Socket, reason: Refusal): void {
    new RunClient(socket).end(answerOf(reason));
  }

  /** Rejects a connection with a `krgrun-connection-limit` refusal. */
  refuse(socket: Socket, message: string): void {
    new RunClient(socket).end(answerOf(refuse('krgrun-connection-limit', { limit: message }).error, true));
  }

  private async handleRequest(client: RunClient, caller: LocalCaller): Promise<void> {
    const frame = await client.readFrame(REQUEST_TIMEOUT_MS);
    if (frame === undefined) return client.end(answerOf(refuse('invalid-krgrun-request').error, true));
    await awaitUserTurn(caller.limitsUid, (cancel) => client.onceClosed(cancel));
    if (client.isConnected) await this.dispatch(frame, client, caller);
  }

  private async dispatch(frame: Frame, client: RunClient, caller: LocalCaller): Promise<void> {
    const access = accessNeededFor(frame);
    const warmedUp = this.warmUpCgroups(frame, access);
    const denial = await caller.whyDenied(access);
    if (denial !== undefined) return client.end(this.answerDenied(frame, denial));
    if (frame.type === FRAME.runTimes) return client.end(await this.totalsFor(caller));
    const process = this.findCaller(caller, access === 'submit');
    if (process === undefined || isHidden(process))
      return client.end(answerOf(refuse('caller-not-on-node').error));
    if (!isOwnedByCaller(process, caller))
      return client.end(answerOf(refuse('caller-credentials-changed', { pid: process.pid }).error));
    if (frame.type === FRAME.runWhy)
      return client.end(answerOf(this.preExecMigrations.takeFailureReason(process.pid)));
    if (frame.type === FRAME.runLate)
      return client.end(await this.adoptLate(readRunRequest(frame), process, caller));
    if (frame.type === FRAME.restart) {
      const request = decodeControl('RestartVersion', frame.payload);
      const refusal = await this.restarts.serve(client, process, caller, request);
      return refusal === undefined ? undefined : client.end(answerOf(refusal));
    }
    if (frame.type !== FRAME.run) return client.end(answerOf(refuse('invalid-krgrun-request').error));
    const runRequest = readRunRequest(frame);
    await this.run(
      client,
      {
        ...runRequest,
        filtered: hasClaimedFilter(this.agent, runRequest, process),
        pid: process.pid,
        caller,
      },
      process,
      warmedUp,
    );
  }

  // Returns an empty reply if the caller's child is unknown.
  private async totalsFor({ pid, uid }: LocalCaller): Promise<Buffer> {
    const totals = await this.accounting.takeTotals(pid, uid);
    if (totals === undefined) return Buffer.alloc(0);
    const { peers } = this.agent;
    const nodes = totals.nodes.map((id) => peers.name(id)).join(',') || 'none';
    const message = {
      ...totals.usage,
      waitMs: totals.waitMs,
      nodes,
      isLocal: totals.nodes[0] === peers.self.id,
    };
    return encodeFrame(FRAME.runTotals, encodeControl('RunTotals', message));
  }

  // A command inside a guest, and a program that `DISTANT_FORK` has redirected, belong to the enclosing job.
  private async startAccounting(
    runRequest: CallerRunRequest,
    process: NodeProcess,
    isHere: boolean,
  ): Promise<void> {
    if (process.kind !== 'local' || runRequest.placement === 'distant') return;
    const { caller, command = '', arguments: text = '', waitMs = 0, isTimed = false } = runRequest;
    const { uid, limitsUid } = caller;
    await this.accounting.start(process, {
      uid,
      limitsUid,
      command,
      arguments: text,
      waitMs,
      isTimed,
      isHere,
    });
  }

  // Thousands of jobs may be submitted to the queue, so a submission must not scan all processes.
  private findCaller({ pid }: LocalCaller, isQueued: boolean): NodeProcess | undefined {
    const { table } = this.agent;
    if (pid <= 0) return undefined;
    if (isQueued) table.refreshAncestry(pid);
    else table.refreshChanged();
    return table.byOuterPid(pid);
  }

  // `grantCapabilities` will move the caller to another cgroup, except for `DISTANT_FORK`.
  private warmUpCgroups(frame: Frame, access: Access): Promise<void> | undefined {
    const isMoving =
      access === 'control' && frame.type === FRAME.run && readRunRequest(frame).placement !== 'distant';
    return isMoving ? this.agent.cgroups.warmUp() : undefined;
  }

  // Lets a confined krgrun execute its command here, without any capabilities, unless an option needs the
  // agent. A script that contains krgrun then also works inside a sandbox.
  private answerDenied(frame: Frame, denial: Refusal): Buffer {
    if (frame.type !== FRAME.run) return answerOf(denial);
    const runRequest = readRunRequest(frame);
    const { self, nodes } = this.agent.peers;
    const sets = requestedNodeSets(runRequest, ANYWHERE, nodes);
    // A mapped guest may not use the agent, so `--queue` starts the command immediately.
    const isInMappedJob = denial.code === 'mapped-guest' && runRequest.gpus === undefined;
    const mayRunHere =
      denial.code !== 'user-not-listed' &&
      runRequest.placement !== 'node' &&
      runRequest.capabilities.every((name) => name === 'NO_GPU') &&
      runRequest.labels.length === 0 &&
      (runRequest.queuedCommand === undefined || isInMappedJob) &&
      sets.ok &&
      mayRunOn(sets.value, self.id);
    return mayRunHere ? RUN_HERE : answerOf(denial);
  }

  // Grants capabilities to a program that krgrun started while no agent was running. The caller is a helper
  // process that acts for that program, and retries until the reply is RUN_HERE.
  private async adoptLate(runRequest: RunRequest, helper: NodeProcess, caller: Caller): Promise<Buffer> {
    const { table } = this.agent;
    const { pid, locked, capabilities } = runRequest;
    const process = table.byPid(pid);
    if (process === undefined || !isOwnedByCaller(process, caller) || !sharePidNamespace(process, helper))
      return answerOf(refuse('unregistered-process-not-found', { pid }).error);
    const hasOnlyKrgrunFilter = async (member: NodeProcess): Promise<boolean> => {
      const { outerPid, stat } = member;
      const procInode = readProcInode(outerPid) ?? 0;
      const peer = { ...caller, pid: outerPid, startTicks: stat.startTicks, procInode };
      return (
        hasClaimedFilter(this.agent, runRequest, member) &&
        (await this.callers.whyConfined(peer, 'control')) === undefined
      );
    };
    // The program may have confined itself since krgrun forked the helper.
    const filtered = await hasOnlyKrgrunFilter(process);
    // Skip descendants that belong to another user, such as those started through sudo.
    const descendants = table
      .treeOf(process)
      .slice(1)
      .filter((member) => isOwnedByCaller(member, caller));
    // A descendant may be older than krgrun, and so have a filter and a Landlock domain of its own.
    const heirs = filtered ? [] : descendants;
    if (filtered)
      for (const member of descendants.slice(0, MAX_PROBED_DESCENDANTS))
        if (await hasOnlyKrgrunFilter(member)) heirs.push(member);
    const nodes = this.capabilities.nodeSets(process);
    const isAdopted = this.capabilities.adopt(
      [process, ...heirs],
      caller.uid,
      { locked, filtered, nodes },
      capabilities,
    );
    return isAdopted ? RUN_HERE : Buffer.alloc(0);
  }

  private async run(
    client: RunClient,
    runRequest: CallerRunRequest,
    process: NodeProcess,
    cgroupsWarmedUp: Promise<void> | undefined,
  ): Promise<void> {
    const { self } = this.agent.peers;
    const sets = this.nodeSetsFor(runRequest, process);
    if (!sets.ok) return client.end(answerOf(sets.error));
    const placement = this.usesQueue(runRequest, process, sets.value)
      ? this.queuedPlacement(runRequest, sets.value, process)
      : await this.resolvePlacement(runRequest, sets.value, process);
    if (!placement.ok) return client.end(answerOf(placement.error));
    if (placement.value === undefined) return client.end(RUN_QUEUED);
    const isHere = placement.value.node.id === self.id;
    if (!isHere) this.agent.peers.dialRelayEarly(placement.value.node.id, process.pid);
    const denial = await this.whyNotStartable(runRequest, process, cgroupsWarmedUp);
    if (denial !== undefined) return this.refuseStart(client, process, denial);
    if (isHere && runRequest.gpus !== undefined) return this.runWithGpus(client, runRequest, process);
    const allowed = await this.grantCapabilities(
      client,
      runRequest,
      process,
      runRequest.locked && isHere,
      sets.value,
    );
    if (!allowed.ok) return this.refuseStart(client, process, allowed.error);
    await this.startAccounting(runRequest, process, isHere);
    await this.registerJobAtHome(runRequest, process);
    if (!isHere) return this.launchRemotely(client, runRequest, process, sets.value, placement.value);
    await this.execPlacement.ensureMonitoring(); // so that the command's execs are intercepted
    client.end(RUN_HERE);
  }

  // Completes the check of a queued job's caller. For any other caller, the verdict is known already.
  private async whyNotStartable(
    { caller, queuedCommand }: CallerRunRequest,
    process: NodeProcess,
    cgroupsWarmedUp: Promise<void> | undefined,
  ): Promise<Refusal | undefined> {
    const warmedUp = queuedCommand === undefined ? cgroupsWarmedUp : this.agent.cgroups.warmUp();
    const denial = await caller.whyDenied('control');
    await warmedUp;
    return denial ?? (isPidReused(process) ? refuse('caller-not-on-node').error : undefined);
  }

  // Labels and GPUs become an allow list, which the command's descendants inherit and every migration obeys.
  private nodeSetsFor(runRequest: CallerRunRequest, process: NodeProcess): Result<NodeSets> {
    const { nodes } = this.agent.peers;
    const { labels, gpus = 0 } = runRequest;
    const sets = requestedNodeSets(runRequest, this.capabilities.nodeSets(process), nodes);
    if (!sets.ok || (labels.length === 0 && gpus === 0)) return sets;
    if (gpus > 0 && (process.kind !== 'local' || !this.usesQueue(runRequest, process, sets.value)))
      return refuse('gpus-in-job');
    if (gpus > 0)
      this.agent.gpus.releaseUnused({ outerPid: process.outerPid, startTicks: process.stat.startTicks });
    const resources = nodes.map(({ id }) => ({ id, ...this.balancer.resourcesOf(id) }));
    const narrowed = requireResources(sets.value, { labels, gpus }, resources);
    if (!narrowed.ok) return narrowed;
    const onNamedNode = requireResources(this.namedNodeSets(runRequest), { labels, gpus }, resources);
    return onNamedNode.ok ? narrowed : onNamedNode;
  }

  // An unknown node restricts nothing here, and is refused later.
  private namedNodeSets({ placement, node }: RunRequest): NodeSets {
    const { peers } = this.agent;
    if (placement === 'home') return { allow: [peers.self.id] };
    const found = placement === 'node' ? peers.find(node) : undefined;
    return found?.ok === true ? { allow: [found.value.id] } : ANYWHERE;
  }

  // Starts a job that the queue has placed on this node, and pins the job here.
  private async runWithGpus(
    client: RunClient,
    runRequest: CallerRunRequest,
    process: NodeProcess,
  ): Promise<void> {
    const { cgroups, gpus, peers } = this.agent;
    const { pid, outerPid, stat } = process;
    const holder = { pid, process: { outerPid, startTicks: stat.startTicks } };
    const allocation = await gpus.allocate(holder, runRequest.gpus ?? 0, readFileCredentials(outerPid));
    if (!allocation.ok)
      return this.requeue(client, process, peers.self, { needsMigration: false, refusal: allocation.error });
    allocation.value.settle(); // the process keeps the GPUs from now on, even if the next step throws
    const allowed = await this.grantCapabilities(client, runRequest, process, true, {
      allow: [peers.self.id],
    });
    if (!allowed.ok) return this.refuseStart(client, process, allowed.error);
    const cgroup = cgroups.pathOf(outerPid);
    if (cgroup !== undefined && decodeSets(cgroups.recordAt(cgroup))?.ownerPid === pid)
      allocation.value.settle(relative(cgroups.path(''), cgroup));
    await this.startAccounting(runRequest, process, true);
    const visibleGpus = formatVisibleGpus(allocation.value.gpus, allocation.value.accessible);
    client.end(encodeFrame(FRAME.runHere, encodeControl('RunHere', { visibleGpus })));
  }

  // Forwards the `SURVIVE` capability, which makes a tree a job, to the home node when krgrun runs inside a
  // guest, because only a home node checkpoints jobs. On failure the command still runs, without checkpoints:
  // a script must not fail merely because the script has migrated.
  private async registerJobAtHome(
    { pid, capabilities, caller }: CallerRunRequest,
    process: NodeProcess,
  ): Promise<void> {
    const { guests, journal, peers, table } = this.agent;
    if (process.kind !== 'guest' || !capabilities.includes('SURVIVE')) return;
    if (findEnclosingJob(table, this.capabilities, process) !== undefined) return;
    const spec = `+${capabilities.join(',')}`;
    const changes = ['effective', 'inheritable_effective'].map((set) => ({ set, spec }));
    const request = { pid, changes, deputy: true, actor: { uid: caller.uid, gid: caller.gid, pid } };
    const refusal =
      guests.get(pid) === undefined
        ? { message: 'its parent was migrated and is not a job' }
        : refusalOfResult(await peers.call(homeNode(pid) ?? 0, 'Capabilities', request, REQUEST_TIMEOUT_MS));
    if (refusal !== undefined) journal.add('refused', `${pid} is not checkpointed: ${refusal.message}`);
  }

  // Tries remote exec first. On failure, runs the command locally if the request allows that, and otherwise
  // migrates krgrun with CRIU if a migration could succeed.
  private async launchRemotely(
    client: RunClient,
    runRequest: CallerRunRequest,
    process: NodeProcess,
    sets: NodeSets,
    placement: Placement,
  ): Promise<void> {
    const failure = await this.launchQuota.during(runRequest.caller.uid, (reserve) =>
      this.tryLaunch(client, runRequest, process, placement, reserve),
    );
    if (failure === undefined) return;
    const shouldWait = placement.isFromQueue === true && failure.refusal.code === 'home-leaving-cluster';
    // Only remote exec allocates GPUs.
    if (runRequest.gpus !== undefined || shouldWait)
      return this.requeue(client, process, placement.node, failure);
    if (runRequest.placement !== 'node' && mayRunOn(sets, this.agent.peers.self.id))
      return placement.isFromQueue === true
        ? this.requeue(client, process, placement.node, failure)
        : this.runLocally(client, runRequest, process, placement.node.name, failure.refusal);
    if (failure.needsMigration)
      return this.preExecMigrations.start(client, runRequest, process, placement.node.name);
    if (placement.isFromQueue === true) this.releaseReservation(process.pid, placement.node);
    this.refuseStart(client, process, failure.refusal);
  }

  // Best effort: an unused reservation expires, but delays the next queued job until then. No tree has
  // generation 0 on a target, so the call aborts nothing else.
  private releaseReservation(pid: number, node: ClusterNode): void {
    void this.agent.peers.call(node.id, 'Abort', { pid, generation: 0 }, RELEASE_TIMEOUT_MS);
  }

  private refuseStart(client: RunClient, process: NodeProcess, reason: Refusal): void {
    this.queue.abandon(process);
    client.end(answerOf(reason));
  }

  private requeue(
    client: RunClient,
    process: NodeProcess,
    node: ClusterNode,
    { needsMigration, refusal }: LaunchFailure,
  ): void {
    const { pid } = process;
    const { journal, peers } = this.agent;
    const otherNodes = needsMigration ? { allow: [peers.self.id] } : { deny: [node.id] };
    // A job that found the GPUs busy may try the same node again, and the reservation delays that attempt.
    if (node.id !== peers.self.id && refusal.code !== 'gpus-busy') this.releaseReservation(pid, node);
    if (!this.queue.requeue(pid, TRANSIENT_LAUNCH_CODES.has(refusal.code) ? ANYWHERE : otherNodes))
      return this.refuseStart(client, process, refusal);
    journal.add('note', `${pid} is queued again instead of starting on ${node.name}: ${refusal.message}`);
    client.end(RUN_QUEUED);
  }

  // A command inside a checkpointed job belongs to that tree, and starts immediately. A command inside a guest
  // can start only on this node, so the command waits unless it must leave this node.
  private usesQueue({ queuedCommand, placement }: RunRequest, process: NodeProcess, sets: NodeSets): boolean {
    const { peers, table } = this.agent;
    return (
      queuedCommand !== undefined &&
      (process.kind === 'local' || (placement !== 'node' && mayRunOn(sets, peers.self.id))) &&
      findEnclosingJob(table, this.capabilities, process) === undefined
    );
  }

  // Returns undefined as the value while the job must wait.
  private queuedPlacement(
    runRequest: CallerRunRequest,
    userSets: NodeSets,
    process: NodeProcess,
    ignoresCpu = false,
  ): Result<Placement | undefined> {
    const { caller, placement, queuedCommand: command = '', memoryBytes: declaredBytes = 0 } = runRequest;
    const named =
      placement === 'home' || placement === 'node' ? this.namedPlacement(runRequest, userSets) : undefined;
    if (named?.ok === false) return named;
    const nodes =
      named === undefined
        ? this.automaticNodeSets(runRequest, userSets, process)
        : { allow: [named.value.node.id] };
    if (!this.agent.peers.nodes.some(({ id }) => mayRunOn(nodes, id)))
      return this.refuseAllNodes(runRequest, userSets, nodes);
    const granted = this.queue.request(process, {
      uid: caller.uid,
      command,
      declaredBytes,
      gpus: runRequest.gpus,
      nodes,
      ignoresCpu,
    });
    return granted.ok
      ? ok(granted.value && { ...this.toPlacement(granted.value), isFromQueue: true })
      : granted;
  }

  // A process that was redirected into krgrun by `DISTANT_FORK` keeps its existing capabilities.
  private async grantCapabilities(
    client: RunClient,
    { placement, filtered, capabilities, caller }: CallerRunRequest,
    process: NodeProcess,
    locked: boolean,
    nodes: NodeSets,
  ): Promise<Result<unknown>> {
    if (placement === 'distant') return ok(undefined);
    // A tree runs in its freeze cgroup until the freeze succeeds. A record below that cgroup would stay there after
    // a rollback, outside the process's own cgroup.
    while (this.frozenTrees.isInFreezer(process.outerPid)) {
      // Only open connections count against the user's limit.
      if (!client.isConnected) return refuse('caller-not-on-node');
      await pause(FREEZER_POLL_MS);
    }
    return this.capabilities.makeMigratable(process, caller.uid, { locked, filtered, nodes }, capabilities);
  }

  private async resolvePlacement(
    runRequest: CallerRunRequest,
    sets: NodeSets,
    process: NodeProcess,
  ): Promise<Result<Placement | undefined>> {
    const source = choosePlacementSource(runRequest.placement, {
      mayRunHere: mayRunOn(sets, this.agent.peers.self.id),
      isInGuest: process.kind !== 'local',
      isInJob: findEnclosingJob(this.agent.table, this.capabilities, process) !== undefined,
      isLauncher:
        runRequest.placement === 'auto' &&
        !runRequest.capabilities.includes('SURVIVE') &&
        this.agent.config.balance.start_at_home.includes(
          commandNameOf((await this.agent.files.procMemory.arguments([process])).flat()),
        ),
    });
    switch (source) {
      case 'nobody':
        return ok(this.toPlacement(undefined));
      case 'user':
        return this.namedPlacement(runRequest, sets);
      case 'reserved':
        return ok(this.toPlacement(this.execPlacement.reservedPlacement(runRequest.pid)));
      case 'best':
      case 'auto':
        return process.kind === 'local' && this.queue.lacksMemory(process, sets)
          ? this.awaitMemory({ ...runRequest, queuedCommand: runRequest.command }, sets, process)
          : this.scheduledPlacement(runRequest, sets, source, process);
    }
  }

  // Queues a plain krgrun. With balancing off, such a program starts on no other node.
  private awaitMemory(
    runRequest: CallerRunRequest,
    sets: NodeSets,
    process: NodeProcess,
  ): Result<Placement | undefined> {
    const isPinned =
      runRequest.placement === 'auto' && localOnlyReason(this.balancer.schedulerState) !== undefined;
    const nodes = isPinned ? { allow: [this.agent.peers.self.id] } : sets;
    return this.queuedPlacement(runRequest, nodes, process, true);
  }

  // Returns the nodes among which the scheduler or the queue may choose.
  private automaticNodeSets(
    { pid, caller, capabilities, gpus }: CallerRunRequest,
    userSets: NodeSets,
    process: NodeProcess,
  ): NodeSets {
    const { id } = this.agent.peers.self;
    const isGpuUseUnknown = gpus === undefined && !capabilities.includes('NO_GPU');
    if (isGpuUseUnknown && mayRunOn(userSets, id) && this.capabilities.mightUseHomeGpu([process]))
      return { allow: [id] };
    // The program could not return. A program with allocated GPUs is pinned to its node anyway.
    if (gpus === undefined && mayRunOn(userSets, id) && hasTooManyGroups(process)) return { allow: [id] };
    return applyWorkerRestrictions(userSets, this.agent.peers, pid, () => caller.uid === 0);
  }

  private async scheduledPlacement(
    runRequest: CallerRunRequest,
    userSets: NodeSets,
    mode: 'best' | 'auto',
    process: NodeProcess,
  ): Promise<Result<Placement>> {
    const { peers } = this.agent;
    const { pid } = runRequest;
    const sets = this.automaticNodeSets(runRequest, userSets, process);
    const estimate = mode === 'auto' ? this.execPlacement.estimateFor(pid, runRequest.command) : undefined;
    const placement = this.toPlacement(
      await this.balancer.placeProgram({ mode, pid, rssBytes: UNKNOWN_BYTES, estimate, ...sets }),
    );
    if (mayRunOn(sets, placement.node.id)) return ok(placement);
    // The scheduler uses only recent load reports. A program that may not run here falls
    // back to older reports, and lets the chosen node accept or refuse.
    const best = findLeastLoadedNode(this.balancer, (id) => mayRunOn(sets, id));
    const node = peers.nodes.find(({ id }) => id === best);
    if (node !== undefined) return ok({ node, reason: 'node sets exclude the home node', limitRunnable: 0 });
    return this.refuseAllNodes(runRequest, userSets, sets);
  }

  // `sets` are the user's sets without the nodes that the rules for workers exclude.
  private refuseAllNodes({ caller }: CallerRunRequest, userSets: NodeSets, sets: NodeSets): Result<never> {
    const { peers } = this.agent;
    const excluded = peers.nodes.find(({ id }) => mayRunOn(userSets, id) && !mayRunOn(sets, id));
    const cause = excluded && workerTargetRefusal(peers, excluded, caller.uid === 0 ? 'root' : 'user');
    return cause === undefined
      ? refuse('no-allowed-node-available', { nodeSets: formatNodeSets(sets, (id) => peers.name(id)) ?? '' })
      : refused(cause);
  }

  // Converts a scheduler decision to a placement. Without a decision, the program starts on this node.
  private toPlacement(placed: PlacedDecision | undefined): Placement {
    const { nodes, self } = this.agent.peers;
    return {
      node: nodes.find(({ id }) => id === placed?.nodeId) ?? self,
      reason: placed?.reason ?? '',
      limitRunnable: placed?.limitRunnable ?? 0,
    };
  }

  private namedPlacement(runRequest: CallerRunRequest, sets: NodeSets): Result<Placement> {
    const { peers } = this.agent;
    const found = runRequest.placement === 'home' ? ok(peers.self) : peers.find(runRequest.node);
    if (!found.ok) return refused({ ...found.error, kind: 'bad-input' });
    const allowed = checkNamedNodeAllowed(runRequest, sets, found.value, peers);
    return allowed.ok
      ? ok({
          node: found.value,
          reason: runRequest.placement === 'home' ? '' : 'krgrun --node',
          limitRunnable: 0,
        })
      : allowed;
  }

  // A preflight keeps a scan of all descriptors on the node until the preflight ends. Each user therefore has one
  // preflight at a time, and a request whose connection has closed meanwhile gets none.
  private runPreflight(
    client: Pick<RunClient, 'isConnected'>,
    runRequest: CallerRunRequest,
    process: NodeProcess,
    reserve: Reserve,
  ): Promise<Result<LaunchFacts> | undefined> {
    return this.preflightsByUid.runExclusive(runRequest.caller.limitsUid, async () =>
      client.isConnected && !isPidReused(process)
        ? gatherLaunchFacts(this.agent, process, runRequest, reserve).catch(catchRefusal)
        : undefined,
    );
  }

  private async tryLaunch(
    client: RunClient,
    runRequest: CallerRunRequest,
    process: NodeProcess,
    { node, reason, limitRunnable }: Placement,
    reserve: Reserve,
  ): Promise<LaunchFailure | undefined> {
    const facts = await this.runPreflight(client, runRequest, process, reserve);
    if (facts?.ok === false) return needsMigrationFailure(facts.error);
    if (facts === undefined || !(await client.send(encodeFrame(FRAME.runDescribe))))
      return { needsMigration: false, refusal: refuse('launch-canceled', { pid: process.pid }).error };
    const program = await receiveProgram(client, process.outerPid, runRequest.caller, reserve);
    if (!program.ok) return needsMigrationFailure(program.error);
    if (!hasCheckedGroups(facts.value, program.value))
      return needsMigrationFailure(refuse('mixed-credentials').error);
    const missing =
      runRequest.placement === 'node' ? undefined : await this.whyNotExecutable(facts.value, program.value);
    if (missing !== undefined)
      return needsMigrationFailure(refuse('launch-executable-not-found', { error: missing }).error);
    const refusal = await this.remoteExec.launch(
      {
        facts: facts.value,
        program: program.value,
        locked: runRequest.locked,
        gpus: runRequest.gpus,
        nodeFiles: runRequest.nodeFiles,
        nodeNetwork: runRequest.nodeNetwork,
        limitRunnable,
        reason,
      },
      node,
      client,
    );
    // A replaced file is usually a deleted file now, which only CRIU can take along.
    return refusal && { needsMigration: refusal.code === 'file-just-replaced', refusal };
  }

  private async whyNotExecutable(facts: LaunchFacts, program: ProgramSpec): Promise<string | undefined> {
    try {
      const found = await resolveExecutables(this.agent.files, fileUserOf(facts), program);
      return found.length === 0 ? `${program.args[0] ?? ''} not found` : undefined;
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }

  private async runLocally(
    client: RunClient,
    runRequest: CallerRunRequest,
    process: NodeProcess,
    node: string,
    refusal: Refusal,
  ): Promise<void> {
    const { pid } = runRequest;
    if (runRequest.placement === 'distant') this.execPlacement.onRefused(pid, refusal.message);
    this.agent.journal.add('note', `${pid} starts locally instead of on ${node}: ${refusal.message}`);
    const allowed = await this.grantCapabilities(
      client,
      runRequest,
      process,
      runRequest.locked,
      this.capabilities.nodeSets(process),
    );
    if (allowed.ok) await this.startAccounting(runRequest, process, true);
    client.end(allowed.ok ? RUN_HERE : answerOf(allowed.error));
  }
}

function isPidReused({ outerPid, stat }: NodeProcess): boolean {
  return (readStat(outerPid)?.startTicks ?? stat.startTicks) !== stat.startTicks;
}

// The PID may belong to another user by now, if the connection was passed to a different process.
function isOwnedByCaller({ outerPid }: NodeProcess, { uid }: Caller): boolean {
  return uid === 0 || readStatus(outerPid)?.uid === uid;
}

// The check of the caller refuses every seccomp filter but krgrun's, so any filter of a checked process is that
// filter. A claim without a filter would let a filter that is added later pass for krgrun's. The claim of a
// process with too many threads to read is dropped.
function hasClaimedFilter(agent: Dependencies, { filtered }: RunRequest, { outerPid }: NodeProcess): boolean {
  return (
    filtered &&
    attempt(() => readStatus(outerPid)?.seccomp.filters) === 1 + countNotifyFilters(agent, outerPid)
  );
}

// In a different PID namespace, the same PID denotes a different process.
function sharePidNamespace(first: NodeProcess, second: NodeProcess): boolean {
  return readProcLink(first.outerPid, 'ns/pid') === readProcLink(second.outerPid, 'ns/pid');
}

function readRunRequest({ payload }: Frame): RunRequest {
  return parseRunRequest(decodeControl('RunOptions', payload));
}

function answerOf(refusal: Refusal, isOverloaded?: true): Buffer {
  const message = formatRefusal(refusal).replaceAll('\0', ''); // the message may quote the request
  return encodeFrame(
    FRAME.runRefused,
    encodeControl('RunRefusal', { exitCode: exitCodeOf(refusal), message, isOverloaded }),
  );
}

// Returns the file name of the command among krgrun's arguments.
function commandNameOf(args: readonly string[]): string {
  const command =
    args.find(
      (arg, index) => index > 0 && !arg.startsWith('-') && !OPTIONS_WITH_VALUE.has(args[index - 1] ?? ''),
    ) ?? '';
  return basename(command);
}

// The target checks the groups in the facts. The process can have joined another group since, through sg(1).
function hasCheckedGroups({ user }: LaunchFacts, { privileged }: ProgramSpec): boolean {
  return user === 'root' || (privileged.credentials.groups ?? []).join() === user.groups.join();
}

function needsMigrationFailure(cause: Refusal): LaunchFailure {
  return { needsMigration: true, refusal: { ...cause, kind: 'cannot-move' } };
}

// Thousands of jobs may be submitted to the queue, so the costly checks wait until a job's turn has come.
function accessNeededFor(frame: Frame): Access {
  return frame.type === FRAME.run && readRunRequest(frame).queuedCommand !== undefined ? 'submit' : 'control';
}
