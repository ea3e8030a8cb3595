// Serves the Watch stream of the Local service: live updates of the whole cluster's nodes, processes,
// migrations and journal. While at least one client watches, this agent keeps one stream open to each other
// reachable node (node-watch.ts) and merges the updates. All clients share those streams.
import { setTimeout as delay } from 'node:timers/promises';
import { status, type ServiceError } from '@grpc/grpc-js';
import type { ClusterChange__Output, Viewer } from '../../../proto';
import type { Balancer } from '../../scheduling/balancing/balancer';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refuseStream } from '../../cluster/rpc/handlers';
import { budgetOf } from '../../cluster/rpc/peer-budget';
import type { ConfirmedGuests } from '../../cluster/rpc/process-claims';
import { filterChange } from '../../cluster/rpc/untrusted-filter';
import { every } from '../../platform/daemon/ticker';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import { whenDisconnected, Subscribers, streamSender, type WatchStream } from './subscribers';
import { UpdateMerger } from './merger';
import type { ClusterUpdate } from './versioned-store';
import type { NodeWatch } from './node-watch';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';

const POLL_INTERVAL_MS = 1000;
const COALESCE_MS = 100; // updates within this time are sent as one
const INITIAL_SNAPSHOT_TIMEOUT_MS = 500; // the first update waits this long for slow nodes
const MAX_WATCHERS_PER_USER = 16;
// The streams stay open this long after the last client leaves, so that a quick reconnect such as a page
// reload costs the other nodes nothing.
const LINGER_MS = 10_000;
/**
 * Rate limit: the rows that one node may send per poll interval. Each update costs an extra
 * ROW_COST_PER_UPDATE rows.
 */
const MAX_ROWS_PER_POLL = 20_000;
const ROW_COST_PER_UPDATE = 500;
const MAX_ROOTLESS_TASKS = 1000; // per rootless agent; low, since one user can run many agents
// All untrusted nodes share these rows equally, because each such node chooses the size of its rows too.
const MAX_UNTRUSTED_ROWS = 10_000;
const MUTE_DURATION_MS = 60_000; // for a node that exceeds the limit or sends invalid data
// The gate reports invalid data as DATA_LOSS. UNIMPLEMENTED comes from an older agent without the Watch call.
const MUTING_ERRORS: ReadonlySet<status> = new Set([status.DATA_LOSS, status.UNIMPLEMENTED]);

export class ClusterWatch {
  /** The merged state of the cluster. Exists only while clients watch, and for LINGER_MS afterwards. */
  private aggregator: WatchAggregator | undefined;
  private readonly watcherCounts = new Map<number, number>(); // by UID
  private lastDisconnectMs = 0;

  constructor(
    private readonly agent: Pick<ClusterContext, 'peers' | 'gossip' | 'log'>,
    private readonly balancer: Pick<Balancer, 'nodes'>,
    private readonly nodeWatch: NodeWatch,
  ) {}

  /** Starts the timer that polls the nodes while clients watch. Returns a function that stops the timer. */
  start(): () => void {
    return every(POLL_INTERVAL_MS, this.agent.log, () => {
      const isIdle = this.watcherCounts.size === 0 && performance.now() - this.lastDisconnectMs > LINGER_MS;
      if (!isIdle) return this.aggregator?.poll();
      this.aggregator?.close();
      this.aggregator = undefined;
    });
  }

  /**
   * Sends updates to one client until the client disconnects. Fails with RESOURCE_EXHAUSTED if the user has
   * too many streams.
   */
  serve(stream: WatchStream, viewer: Viewer): void {
    const uid = chargedUidOf(viewer.uid ?? 0);
    const count = this.watcherCounts.get(uid) ?? 0;
    if (uid !== 0 && count >= MAX_WATCHERS_PER_USER)
      return refuseStream(stream, {
        code: status.RESOURCE_EXHAUSTED,
        details: `user ${uid} has reached the limit of ${MAX_WATCHERS_PER_USER} concurrent cluster watchers on this node`,
      });
    this.watcherCounts.set(uid, count + 1);
    const { subscribers, initialSync } = (this.aggregator ??= new WatchAggregator(
      this.agent,
      this.balancer,
      this.nodeWatch,
    ));
    const disconnected = whenDisconnected(stream);
    void initialSync.then(() =>
      disconnected.then(subscribers.add(streamSender(stream, { ...viewer, node: this.agent.peers.self.id }))),
    );
    void disconnected.then(() => this.removeWatcher(uid));
  }

  private removeWatcher(uid: number): void {
    const count = (this.watcherCounts.get(uid) ?? 0) - 1;
    if (count > 0) this.watcherCounts.set(uid, count);
    else this.watcherCounts.delete(uid);
    this.lastDisconnectMs = performance.now();
  }
}

class WatchAggregator {
  private readonly merger = new UpdateMerger();
  readonly subscribers = new Subscribers(this.merger.store, COALESCE_MS);
  /** Resolves when every reachable node has sent its initial snapshot, or after a timeout. */
  readonly initialSync: Promise<unknown>;
  /** By node ID, the function that cancels the node's stream. */
  private readonly streams = new Map<number, () => void>();
  private readonly firstUpdateWaiters = new Map<number, () => void>();
  /** By node ID, the number of rows charged to the node since the last poll. */
  private readonly rowCounts = new Map<number, number>();
  /** By node ID, the monotonic time until which the node is ignored. */
  private readonly mutedUntilMs = new Map<number, number>();

  constructor(
    private readonly agent: Pick<ClusterContext, 'peers' | 'gossip'>,
    private readonly balancer: Pick<Balancer, 'nodes'>,
    nodeWatch: NodeWatch,
  ) {
    const { self } = agent.peers;
    this.streams.set(
      self.id,
      nodeWatch.subscribe((update, ready) => {
        this.mergeUpdate(self, update);
        ready();
      }),
    );
    this.poll();
    const firstUpdates = [...this.streams.keys()]
      .filter((id) => id !== self.id)
      .map((id) => new Promise<void>((resolve) => this.firstUpdateWaiters.set(id, resolve)));
    this.initialSync = Promise.race([
      Promise.all(firstUpdates),
      delay(INITIAL_SNAPSHOT_TIMEOUT_MS, undefined, { ref: false }),
    ]);
  }

  /**
   * Refreshes the nodes' status, subscribes to reachable nodes that have no stream, and drops the streams of
   * removed nodes.
   */
  poll(): void {
    const { peers, gossip } = this.agent;
    const isMember = (id: number): boolean => peers.members.some((node) => node.id === id);
    for (const [id, cancelStream] of this.streams) if (!isMember(id)) cancelStream();
    const nowMs = performance.now();
    const shouldSubscribe = (id: number): boolean =>
      gossip.failureDetector.isReachable(id) && (this.mutedUntilMs.get(id) ?? 0) <= nowMs;
    this.rowCounts.clear();
    for (const node of peers.otherMembers)
      if (!this.streams.has(node.id) && shouldSubscribe(node.id)) this.subscribeToNode(node);
    for (const node of peers.otherMembers) if (node.isUntrusted === true) void this.reconfirmGuests(node);
    this.merger.setNodes(this.balancer.nodes(), nowMs);
    this.merger.store.version += 1; // forces an update, which serves as a heartbeat
    this.subscribers.notifyAll();
  }

  // An untrusted node need not report that a guest has left, and the guest's PID may soon name another
  // process. The stream restarts with a snapshot, in case the home node has only failed to reply.
  private async reconfirmGuests(node: ClusterNode): Promise<void> {
    const pids = this.merger.guestsOf(node.id);
    const guests = await this.agent.peers.confirmGuests(node, pids);
    const unconfirmed = pids.filter((pid) => !guests.has(pid));
    if (unconfirmed.length === 0) return;
    this.merger.dropReports(node.id, unconfirmed, performance.now());
    this.streams.get(node.id)?.();
  }

  // Receives a node's updates until the stream fails. The next `poll` then subscribes again.
  private subscribeToNode(node: ClusterNode): void {
    const stream = this.agent.peers.client(node.id).watch();
    const onRemoved = ({ id }: ClusterNode): void => void (id === node.id && cancelStream());
    this.agent.peers.on('removed', onRemoved);
    const cancelStream = (): void => {
      this.agent.peers.off('removed', onRemoved);
      if (this.streams.get(node.id) === cancelStream) this.streams.delete(node.id);
      stream.cancel();
    };
    const mute = (): void => {
      this.mutedUntilMs.set(node.id, performance.now() + MUTE_DURATION_MS);
      cancelStream();
    };
    this.streams.set(node.id, cancelStream);
    // A node sends its next update only after it has read the acknowledgment of the previous update. Otherwise
    // decoded updates would queue up while the home nodes confirm guests, and unread acknowledgments forever.
    let isConfirming = false;
    const confirmAndMerge = async (update: ClusterChange__Output): Promise<void> => {
      isConfirming = true;
      const pids = update.processes.map(({ pid }) => pid);
      const guests = await this.agent.peers.confirmGuests(node, pids);
      isConfirming = false;
      if (this.streams.get(node.id) === cancelStream) merge(update, guests);
    };
    const merge = (update: ClusterChange__Output, guests: ConfirmedGuests): void => {
      budgetOf(node).measure(() => this.mergeUpdate(node, filterChange(node, update, guests)));
      stream.write({});
    };
    stream.on('data', (update: ClusterChange__Output) => {
      if (isConfirming || stream.writableNeedDrain || !this.isWithinRateLimit(node, update)) mute();
      else if (node.isUntrusted === true) confirmAndMerge(update).catch(mute);
      else merge(update, new Map());
    });
    stream.on('error', ({ code }: ServiceError) => (MUTING_ERRORS.has(code) ? mute() : cancelStream()));
    stream.on('end', cancelStream);
  }

  private isWithinRateLimit(node: ClusterNode, update: ClusterChange__Output): boolean {
    const { processes, removedPids: removed, entries, migrations, idle } = update;
    const count = [processes, removed, entries, migrations, idle].reduce(
      (sum, { length }) => sum + length,
      0,
    );
    const rowCount = (this.rowCounts.get(node.id) ?? 0) + count + ROW_COST_PER_UPDATE;
    this.rowCounts.set(node.id, rowCount);
    return rowCount <= MAX_ROWS_PER_POLL;
  }

  private mergeUpdate(node: ClusterNode, update: ClusterUpdate): void {
    this.merger.applyUpdate(node.id, update, performance.now(), this.rowLimitOf(node));
    this.subscribers.notifyAll();
    this.firstUpdateWaiters.get(node.id)?.();
  }

  // Returns undefined for the merger's default limit.
  private rowLimitOf(node: ClusterNode): number | undefined {
    if (node.owner !== undefined) return MAX_ROOTLESS_TASKS;
    if (node.isUntrusted !== true || node.id === this.agent.peers.self.id) return undefined;
    const untrustedCount = this.agent.peers.otherMembers.filter(({ isUntrusted }) => isUntrusted).length;
    return Math.floor(MAX_UNTRUSTED_ROWS / Math.max(1, untrustedCount));
  }

  close(): void {
    for (const cancelStream of this.streams.values()) cancelStream();
  }
}
