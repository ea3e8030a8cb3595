// What whoever watches the cluster is told: the parts of all nodes as one. They are asked while somebody watches,
// each on a stream of its own, however many do.
import { setTimeout as delay } from 'node:timers/promises';
import { status, type ServiceError } from '@grpc/grpc-js';
import type { ClusterChange__Output, Viewer } from '../../../proto';
import type { Balancer } from '../../scheduling/balancing/balancer';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refuseStream } from '../../cluster/rpc/handlers';
import { filterChange } from '../../cluster/rpc/untrusted-filter';
import { every } from '../../platform/daemon/ticker';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import { whenDisconnected, Subscribers, streamSender, type WatchStream } from './subscribers';
import { UpdateMerger } from './merger';
import type { ClusterUpdate } from './versioned-store';
import type { NodeWatch } from './node-watch';

const POLL_INTERVAL_MS = 1000;
const COALESCE_MS = 100; // what several nodes tell at about the same time is one change
const INITIAL_SNAPSHOT_TIMEOUT_MS = 500; // the first change waits no longer than this for nodes that do not answer
const MAX_WATCHERS_PER_USER = 16;
const LINGER_MS = 10_000; // who looks again soon, as a page that is loaded anew, costs the other nodes nothing
/** Rows that a node may tell between two looks; each change counts as some hundred. */
const MAX_ROWS_PER_POLL = 20_000;
const ROW_COST_PER_UPDATE = 500;
const MAX_ROOTLESS_TASKS = 1000; // of an agent of a user, who can have many
const MUTE_DURATION_MS = 60_000; // who says more, or nonsense

export class ClusterWatch {
  /** What is known while somebody watches. */
  private aggregator: WatchAggregator | undefined;
  private readonly watcherCounts = new Map<number, number>(); // by user
  private lastDisconnectMs = 0;

  constructor(
    private readonly agent: Pick<ClusterContext, 'peers' | 'gossip' | 'log'>,
    private readonly balancer: Pick<Balancer, 'nodes'>,
    private readonly nodeWatch: NodeWatch,
  ) {}

  /** Looks after the nodes while somebody watches; returns what ends that. */
  start(): () => void {
    return every(POLL_INTERVAL_MS, this.agent.log, () => {
      const isIdle = this.watcherCounts.size === 0 && performance.now() - this.lastDisconnectMs > LINGER_MS;
      if (!isIdle) return this.aggregator?.poll();
      this.aggregator?.close();
      this.aggregator = undefined;
    });
  }

  /** Tells one who watches until he hangs up. */
  serve(stream: WatchStream, viewer: Viewer): void {
    const uid = viewer.uid ?? 0;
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
  /** All nodes that are there have told everything, or had the time to. */
  readonly initialSync: Promise<unknown>;
  /** By node, what ends the stream on which it tells. */
  private readonly streams = new Map<number, () => void>();
  private readonly firstUpdateWaiters = new Map<number, () => void>();
  /** How many rows each has told since the last look, and who is not heard until when. */
  private readonly rowCounts = new Map<number, number>();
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

  /** How the nodes are, and whether all that are there tell. */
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
    this.merger.setNodes(this.balancer.nodes(), nowMs);
    this.merger.store.version += 1; // who hears nothing new hears that we live
    this.subscribers.notifyAll();
  }

  // Until it is silent; `look` begins anew.
  private subscribeToNode(node: ClusterNode): void {
    const stream = this.agent.peers.client(node.id).watch();
    const cancelStream = (): void => {
      if (this.streams.get(node.id) === cancelStream) this.streams.delete(node.id);
      stream.cancel();
    };
    const mute = (): void => {
      this.mutedUntilMs.set(node.id, performance.now() + MUTE_DURATION_MS);
      cancelStream();
    };
    this.streams.set(node.id, cancelStream);
    stream.on('data', (update: ClusterChange__Output) => {
      if (this.acceptUpdate(node, update)) stream.write({});
      else mute();
    });
    // an agent of a version that tells nothing
    stream.on('error', ({ code }: ServiceError) => (code === status.UNIMPLEMENTED ? mute() : cancelStream()));
    stream.on('end', cancelStream);
  }

  // Whether a node is to be heard any further.
  private acceptUpdate(node: ClusterNode, update: ClusterChange__Output): boolean {
    const { processes, removedPids: removed, entries, migrations, idle } = update;
    const count = [processes, removed, entries, migrations, idle].reduce(
      (sum, { length }) => sum + length,
      0,
    );
    const rowCount = (this.rowCounts.get(node.id) ?? 0) + count + ROW_COST_PER_UPDATE;
    this.rowCounts.set(node.id, rowCount);
    const sanitized = rowCount > MAX_ROWS_PER_POLL ? undefined : filterChange(node, update);
    if (sanitized !== undefined) this.mergeUpdate(node, sanitized);
    return sanitized !== undefined;
  }

  private mergeUpdate(node: ClusterNode, update: ClusterUpdate): void {
    this.merger.applyUpdate(node.id, update, performance.now(), node.owner && MAX_ROOTLESS_TASKS);
    this.subscribers.notifyAll();
    this.firstUpdateWaiters.get(node.id)?.();
  }

  close(): void {
    for (const cancelStream of this.streams.values()) cancelStream();
  }
}
