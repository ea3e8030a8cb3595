// Serves the Watch stream of the Local service: live updates of the whole cluster's nodes, processes,
// migrations and journal. While at least one client watches, this agent keeps one stream open to each other
// reachable node (node-watch.ts) and merges the updates. All clients share those streams.
import { setTimeout as delay } from 'node:timers/promises';
import { status } from '@grpc/grpc-js';
import type { ClusterChange__Output, Viewer } from '../../../proto';
import type { Balancer } from '../../scheduling/balancing/balancer';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refuseStream } from '../../cluster/rpc/handlers';
import { filterChange } from '../../cluster/rpc/rootless-filter';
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
const MAX_ROOTLESS_TASKS = 1000; // per rootless agent; low, since one user can run many agents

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
    for (const node of peers.otherMembers)
      if (!this.streams.has(node.id) && gossip.failureDetector.isReachable(node.id))
        this.subscribeToNode(node);
    this.merger.setNodes(this.balancer.nodes(), nowMs);
    this.merger.store.version += 1; // forces an update, which serves as a heartbeat
    this.subscribers.notifyAll();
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
    this.streams.set(node.id, cancelStream);
    const { owner } = node;
    stream.on('data', (update: ClusterChange__Output) => {
      this.mergeUpdate(node, owner === undefined ? update : filterChange({ ...node, owner }, update));
      stream.write({}); // the node sends its next update only after this acknowledgment
    });
    stream.on('error', cancelStream);
    stream.on('end', cancelStream);
  }

  private mergeUpdate(node: ClusterNode, update: ClusterUpdate): void {
    const maxRows = node.owner === undefined ? undefined : MAX_ROOTLESS_TASKS;
    this.merger.applyUpdate(node.id, update, performance.now(), maxRows);
    this.subscribers.notifyAll();
    this.firstUpdateWaiters.get(node.id)?.();
  }

  close(): void {
    for (const cancelStream of this.streams.values()) cancelStream();
  }
}
