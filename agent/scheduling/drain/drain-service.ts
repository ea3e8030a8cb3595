// Serves the streaming `Drain` RPC, which migrates processes off a node or brings the node's remote processes
// home. A request for another node is forwarded to that node's agent. A node serves at most one drain
// request and one bring-home request at a time, but never refuses a drain with a deadline.
import type { ServerDuplexStream, ServiceError } from '@grpc/grpc-js';
import type { DrainEvent, DrainEvent__Output, DrainRequest__Output, Refusal } from '../../../proto';
import { bringHome, bringHomeBeforeRemoval, gatherHome } from './bring-home';
import { Departure, type DepartureDeps } from './departure';
import { Drain, type ReportEvent } from './drain';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refusalIn, callRefusal, toRefusalMessage } from '../../cluster/rpc/peer-client';
import { failure, refusal } from '../../../proto/errors';
import type { OwnerClaim } from '../../../scheduler/rules/owner';
import { formatMs } from '../../../scheduler/state/format';

type DrainStream = ServerDuplexStream<DrainRequest__Output, DrainEvent>;

/** Why and when the node goes away. */
export interface DepartureNotice {
  /** The end of the log message "NODE is draining ...". */
  readonly cause: string;
  /** The time from now until the node goes away. */
  readonly deadlineMs: number;
  /**
   * Set if the node's own processes are already being killed, so that a checkpoint of them could be useless.
   */
  readonly skipsOwnJobs?: boolean;
}

export class DrainService {
  private isDrainActive = false;
  private isShuttingDown = false;
  private isBringingHome = false;
  private departureCount = 0;
  private ownerClaim: OwnerClaim | undefined;

  constructor(private readonly deps: DepartureDeps) {}

  /** Serves one call from a tool or from another agent. */
  serve(stream: DrainStream): void {
    stream.on('error', () => undefined); // only the end of the stream matters
    stream.once('data', (request: DrainRequest__Output) => this.handleRequest(request, stream));
  }

  /** Whether a drain is in progress, or has finished and the caller is keeping the node drained. */
  get isDraining(): boolean {
    return this.isDrainActive;
  }

  /**
   * Marks the node as shutting down. Such a node accepts no processes, even after the caller of the drain
   * disconnects.
   */
  setShuttingDown(isShuttingDown: boolean): void {
    this.isShuttingDown = isShuttingDown;
    this.updateAdmission();
  }

  /** Closes a workstation to guests, or reopens the workstation. A drain takes precedence. */
  setOwnerClaim(claim: OwnerClaim | undefined): void {
    this.ownerClaim = claim;
    this.updateAdmission();
  }

  /**
   * Saves as much work as possible before the node goes away (departure.ts), and resolves by the deadline.
   * The node accepts no guests until `cancelled` is aborted, which also stops further migrations from
   * starting.
   */
  async depart(
    { cause, deadlineMs, skipsOwnJobs = false }: DepartureNotice,
    cancelled: AbortSignal,
    report: ReportEvent = () => undefined,
  ): Promise<void> {
    const { journal, peers } = this.deps.agent;
    if (cancelled.aborted) return;
    const countDeparture = (change: number): void => {
      this.departureCount += change;
      this.deps.outgoingMigrations.isNodeDeparting = this.departureCount > 0;
      this.updateAdmission();
    };
    countDeparture(1);
    cancelled.addEventListener('abort', () => (countDeparture(-1), this.journalReopening()), { once: true });
    journal.add(
      'note',
      `${peers.self.name} is draining ${cause}, with a deadline of ${formatMs(deadlineMs)}`,
    );
    // `krgadm nodes reboot` has just checkpointed the jobs.
    const savesOwnJobs = !skipsOwnJobs && !this.isShuttingDown;
    await new Departure(this.deps, deadlineMs, report, cancelled).run(savesOwnJobs);
  }

  private get isClosed(): boolean {
    return this.isDrainActive || this.isShuttingDown || this.departureCount > 0;
  }

  private updateAdmission(): void {
    this.deps.balancer.setAdmission(this.isClosed ? 'draining' : (this.ownerClaim ?? 'open'));
  }

  private journalReopening(): void {
    const { agent, balancer } = this.deps;
    const { id, name } = agent.peers.self;
    if (this.isClosed) return;
    const state = balancer.acceptsProcesses(id) ? 'accepts processes again' : 'is no longer draining';
    agent.journal.add('note', `${name} ${state}`);
  }

  private handleRequest(request: DrainRequest__Output, stream: DrainStream): void {
    const { peers } = this.deps.agent;
    const node = peers.find(request.node === '' ? String(peers.self.id) : request.node);
    if (!node.ok) return endWithRefusal(stream, node.error);
    if (node.value.id !== peers.self.id) return this.forward(node.value, request, stream);
    this.serveLocally(request, stream).then(
      () => stream.end(),
      (error: unknown) =>
        endWithRefusal(
          stream,
          failure(
            `${request.bringHome ? 'bringing home the processes of' : 'draining'} ${peers.self.name} failed`,
            error,
          ),
        ),
    );
  }

  private serveLocally(request: DrainRequest__Output, stream: DrainStream): Promise<void> {
    if (request.bringHome) return this.serveBringHome(stream);
    return request.deadlineMs > 0 ? this.serveDeparture(request, stream) : this.serveDrain(request, stream);
  }

  private async serveDeparture({ deadlineMs }: DrainRequest__Output, stream: DrainStream): Promise<void> {
    const ended = new AbortController();
    abortSignalOf(stream).addEventListener('abort', () => ended.abort());
    stream.write({ nodeName: this.deps.agent.peers.self.name });
    const notice = { cause: "at the administrator's request", deadlineMs };
    await this.depart(notice, ended.signal, (event) => void stream.write(event)).finally(() => ended.abort());
  }

  private async serveBringHome(stream: DrainStream): Promise<void> {
    const { name } = this.deps.agent.peers.self;
    if (this.isBringingHome) return endWithRefusal(stream, refusal('bring-home-in-progress', { node: name }));
    this.isBringingHome = true;
    try {
      stream.write({ nodeName: name });
      await bringHome(
        this.deps,
        `${name} is bringing its processes home`,
        (event) => void stream.write(event),
        abortSignalOf(stream),
      );
    } finally {
      this.isBringingHome = false;
    }
  }

  private async serveDrain(request: DrainRequest__Output, stream: DrainStream): Promise<void> {
    const { leavingCluster, allGoHome } = request;
    const { agent } = this.deps;
    const { name } = agent.peers.self;
    if (this.isDrainActive) return endWithRefusal(stream, refusal('drain-in-progress', { node: name }));
    this.isDrainActive = true;
    agent.remoteTrees.isLeavingCluster = agent.tasks.isLeavingCluster = leavingCluster;
    const abortSignal = abortSignalOf(stream);
    this.updateAdmission();
    agent.journal.add('note', `${name} is draining and does not accept processes`);
    try {
      stream.write({ nodeName: name });
      const nextStep = stepReporters(stream);
      if (allGoHome) await gatherHome(this.deps, nextStep(), abortSignal);
      if (leavingCluster) await bringHomeBeforeRemoval(this.deps, nextStep(), abortSignal);
      if (!allGoHome) await new Drain(this.deps, drainScopeOf(request), nextStep(), abortSignal).run();
      if (isHeldByCaller(request) && !abortSignal.aborted) {
        stream.write({ done: true });
        await new Promise((resolve) => abortSignal.addEventListener('abort', resolve, { once: true }));
      }
    } finally {
      this.isDrainActive = false;
      agent.remoteTrees.isLeavingCluster = agent.tasks.isLeavingCluster = false;
      this.updateAdmission();
      this.journalReopening();
    }
  }

  // Proxies the stream between the caller and another node's agent.
  private forward({ id }: ClusterNode, request: DrainRequest__Output, stream: DrainStream): void {
    const { peers } = this.deps.agent;
    const upstream = peers.client(id).drain();
    // A write after the end would fail the caller's stream, and discard the refusal that is still buffered.
    let hasFailed = false;
    const fail = (cause: Refusal): void => {
      hasFailed = true;
      upstream.cancel();
      endWithRefusal(stream, cause);
    };
    upstream.write({ ...request, node: '' });
    stream.on('end', () => upstream.end());
    stream.on('cancelled', () => upstream.cancel());
    upstream.on('data', (event: DrainEvent__Output) => {
      if (hasFailed) return;
      const cause = refusalIn(event);
      if (cause !== undefined) fail(cause);
      else if (!stream.write(event)) upstream.pause();
    });
    stream.on('drain', () => upstream.resume());
    upstream.on('error', (error: ServiceError) => {
      if (!hasFailed) fail(callRefusal(error, peers.route(id), 0));
    });
    upstream.on('end', () => {
      if (!hasFailed) stream.end();
    });
  }
}

// Whether the node reports `done`, and then stays drained until the caller ends the stream.
function isHeldByCaller({ leavingCluster, allGoHome, cordon }: DrainRequest__Output): boolean {
  return leavingCluster || allGoHome || cordon;
}

// Returns a function that creates the event callback for the next step of a drain. Each step counts its trees
// from zero, but the caller receives the sum over all steps.
function stepReporters(stream: DrainStream): () => (event: DrainEvent) => void {
  let total = 0;
  return () => {
    const earlierCount = total;
    return (event) => {
      if (event.treeCount !== undefined) total = earlierCount + event.treeCount;
      stream.write(event.treeCount === undefined ? event : { ...event, treeCount: total });
    };
  };
}

function drainScopeOf({
  all,
  leavingCluster,
  guestsOnly,
}: DrainRequest__Output): 'guests' | 'movable' | 'all' {
  if (leavingCluster || guestsOnly) return 'guests';
  return all ? 'all' : 'movable';
}

// The caller closes its side of the stream to stop further migrations from starting.
function abortSignalOf(stream: DrainStream): AbortSignal {
  const controller = new AbortController();
  stream.on('end', () => controller.abort()).on('cancelled', () => controller.abort());
  return controller.signal;
}

function endWithRefusal(stream: DrainStream, refusal: Refusal): void {
  stream.write({ refusal: toRefusalMessage(refusal) });
  stream.end();
}
