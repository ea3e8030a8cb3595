// The agent's directory of cluster members, merged from the static configuration and the roster (the signed
// member list), with a cached gRPC client for each member. This node has a client too, so that a migration to
// or from this node uses the same calls as any other migration. See also own-calls.ts.
import { EventEmitter } from 'node:events';
import { connectivityState, status } from '@grpc/grpc-js';
import { ok, parseNode, refuse, type PeerClient, type Result } from '../../../proto';
import { CALL_LIMITS } from '../../../proto/call-limits';
import { SMALL_CLUSTER_PEERS } from '../swim/small-cluster';
import type { Config } from '../../platform/config/config';
import type { JoinTarget } from '../../platform/wire/frames';
import type { Sender } from './gate';
import type { Identity } from './identity';
import { isSameHolder, kindOf, type ClusterNode } from './member-names';
import { sendOneWay } from './one-way-call';
import type { OwnCall } from './own-calls';
import { RelaySocket } from './relay-socket';
import type { Roster } from './roster';
import { filterReply } from './rootless-filter';
import {
  ANY_MEMBER,
  callWithDeadline,
  createPeerClient,
  type UnaryCallback,
  type PeerCallName,
  type PeerReply,
  type PeerRequest,
  type Route,
  type TlsFiles,
} from './peer-client';

// gRPC keepalive for gossip streams, by cluster size. In a small cluster, SWIM probes cross each stream every
// second and detect a dead stream (agent/cluster/gossip/streams.ts). Keepalive pings are rare there, because
// a ping costs both agents as much as a probe. In a medium cluster, a stream may carry no probe for a while,
// so pings are frequent.
const GOSSIP_KEEPALIVE = { 'grpc.keepalive_time_ms': 2000, 'grpc.keepalive_timeout_ms': 1000 } as const;
const SMALL_CLUSTER_KEEPALIVE = {
  'grpc.keepalive_time_ms': 20_000,
  'grpc.keepalive_timeout_ms': 1000,
} as const;
// In a large cluster, some peer probes each node every second. Frequent pings on all streams would be a large
// part of the traffic, and late replies from a busy machine would break healthy streams.
const LARGE_CLUSTER_KEEPALIVE = {
  'grpc.keepalive_time_ms': 20_000,
  'grpc.keepalive_timeout_ms': 5000,
} as const;
const LARGE_CLUSTER_PEERS = 12;
const GOSSIP_SIZE_LIMIT = { 'grpc.max_receive_message_length': CALL_LIMITS.Peer.Gossip.response.maxBytes };
// Limits responses from rootless agents, because this agent passes the responses on to every client that
// queries the cluster. The largest legitimate message is a chunk of task state.
const ROOTLESS_CLIENT_OPTIONS = { 'grpc.max_receive_message_length': 2 << 20 } as const;
const MAX_EARLY_RELAYS = 8; // far below the other node's limit on concurrent handshakes
const EARLY_RELAY_TIMEOUT_MS = 1500; // half the time that the other node waits for JOIN
const REPLACED_CLIENT_GRACE_MS = 10_000;
// The kernel can take up to a minute to retransmit a SYN that was lost in a network partition, so
// reconnecting is faster.
const CONNECT_TIMEOUT_MS = 3000;

type UnaryCall<Name extends PeerCallName> = (
  request: PeerRequest<Name>,
  options: { readonly deadline: number },
  done: UnaryCallback<PeerReply<Name>>,
) => unknown;

interface PeersEvents {
  /** The roster has changed, for example because a node joined or was removed. */
  changed: [];
  /**
   * Another node has left the cluster. Listeners must discard everything that they keep under the node's ID,
   * because the ID is reused. The next holder of the ID becomes a member only after this event.
   */
  removed: [node: ClusterNode];
  /** The address of a member, possibly of this node, has changed. */
  moved: [node: ClusterNode];
  /** The result of `isDialable` has changed. Any member can cause this event often, so listeners must be cheap. */
  dialable: [];
}

export class Peers extends EventEmitter<PeersEvents> {
  /** The calls to this node that bypass gRPC, by method name. Empty while the node serves no calls. */
  ownCalls: ReadonlyMap<string, OwnCall> = new Map();
  private ownNode: ClusterNode;
  private currentMembers: readonly ClusterNode[];
  private removedMembers: readonly ClusterNode[] = [];
  private readonly clients = new Map<number, PeerClient>();
  private readonly replacedClients = new Set<PeerClient>();
  private readonly connectingSinceMs = new Map<number, number>();
  private readonly relays = new Map<RelaySocket, number>();
  /** The connections from `dialRelayEarly`, by PID. */
  private readonly earlyRelays = new Map<number, RelaySocket>();
  private readonly undialable = new Set<number>();

  constructor(
    private readonly config: Config,
    private readonly tls: TlsFiles | Identity,
    private readonly roster?: Roster,
  ) {
    super();
    this.setMaxListeners(0); // each remote task listens for the removal of its node
    if ('on' in tls) tls.on('changed', () => this.reconnectAll());
    this.ownNode = 'kind' in tls ? { ...config.node, ...tls.kind } : config.node;
    if ('kind' in tls && tls.tenure > 0) this.ownNode = { ...this.ownNode, tenure: tls.tenure };
    this.currentMembers = this.mergeMembers();
    this.removedMembers = roster?.removedNodes ?? [];
    roster?.on('changed', () => this.refresh());
  }

  /** This node, with its current address. */
  get self(): ClusterNode {
    return this.ownNode;
  }

  /** True once this node knows that it was removed from the cluster. */
  get isSelfRemoved(): boolean {
    return this.roster?.isRevoked(this.self) === true;
  }

  /** Switches to another address of this machine. See agent/cluster/membership/own-address.ts. */
  setOwnAddress(address: string): void {
    this.ownNode = { ...this.ownNode, address };
    // The existing connections have the previous address as their source.
    for (const { id } of this.currentMembers) this.disconnect(id);
    this.refresh();
  }

  /**
   * Returns false while connections to the member's address fail. The failure detector may still consider
   * such a member alive, because the member's own outgoing connections work.
   */
  isDialable(id: number): boolean {
    return !this.undialable.has(id);
  }

  /** Records whether connections to a member's address succeed. */
  setDialable(id: number, isDialable: boolean): void {
    if (isDialable === this.isDialable(id)) return;
    if (isDialable) this.undialable.delete(id);
    else this.undialable.add(id);
    this.emit('dialable');
  }

  private mergeMembers(): readonly ClusterNode[] {
    const { config, roster, self } = this;
    if (this.isSelfRemoved) return [self]; // a removed node has no peers
    return uniqueSortedById(
      [self, ...config.peers, ...(roster?.nodes ?? [])],
      (id) => id === self.id || roster?.isRemoved(id) !== true,
    );
  }

  // Applies removals in a step of their own, so that listeners see an ID become vacant even if this node
  // learns of the removal and of the next holder together.
  private refresh(): void {
    const [before, after] = [this.currentMembers, this.mergeMembers()];
    const gone = before.filter((node) => !after.some((other) => isSameHolder(node, other)));
    const moved = after.filter((node) =>
      before.some(
        (old) => isSameHolder(old, node) && (old.address !== node.address || old.port !== node.port),
      ),
    );
    if (gone.length > 0) {
      this.currentMembers = before.filter((node) => !gone.includes(node));
      this.removedMembers = [...gone, ...this.removedMembers];
      this.emit('changed');
    }
    for (const node of gone) {
      this.disconnect(node.id);
      this.undialable.delete(node.id);
      if (!this.isSelfRemoved) this.emit('removed', node);
    }
    this.currentMembers = after;
    // The roster of a removed node still lists the other members as current, and calls to them may be open.
    if (!this.isSelfRemoved) this.removedMembers = this.roster?.removedNodes ?? [];
    for (const node of moved) this.disconnect(node.id);
    this.emit('changed');
    for (const node of moved) this.emit('moved', node);
  }

  /** The members with a root agent, which can run migrated processes. Excludes rootless agents. */
  get nodes(): readonly ClusterNode[] {
    return this.currentMembers.filter(({ owner }) => owner === undefined);
  }

  get otherNodes(): readonly ClusterNode[] {
    return this.nodes.filter((node) => node.id !== this.self.id);
  }

  /** Returns whether another member is a rootless agent, or is unknown. Its reports about other nodes do not count. */
  isRootless(id: number): boolean {
    return id !== this.self.id && !this.nodes.some((node) => node.id === id);
  }

  /** All members, including rootless agents, which run only JavaScript tasks. */
  get members(): readonly ClusterNode[] {
    return this.currentMembers;
  }

  get otherMembers(): readonly ClusterNode[] {
    return this.currentMembers.filter((node) => node.id !== this.self.id);
  }

  /** Returns a node's name for use in messages, or "node 7" for the unknown ID 7. */
  name(id: number): string {
    return (
      [...this.currentMembers, ...this.removedMembers].find((node) => node.id === id)?.name ?? `node ${id}`
    );
  }

  /**
   * Finds a node by the name or ID that a user typed. Refuses rootless agents, which cannot run migrated
   * processes.
   */
  find(text: string): Result<ClusterNode> {
    const found = this.findMember(text);
    return found.ok && found.value.owner !== undefined
      ? refuse('rootless-node', { node: found.value.name })
      : found;
  }

  /** Finds any member, including a rootless agent, by the name or ID that a user typed. */
  findMember(text: string): Result<ClusterNode> {
    return parseNode(text, this.currentMembers);
  }

  /**
   * Calls a unary method of proto/peer.proto on a node, which may be this node. Example: `call(3, 'Locate', {
   * pid }, 2000)`. The reply of a rootless agent contains only the claims that such a member may make
   * (rootless-filter.ts).
   *
   * @returns the reply, or a refusal if the call fails (see `callRefusal` in peer-client.ts)
   * @throws if the ID has never belonged to the cluster
   */
  async call<Name extends PeerCallName>(
    id: number,
    name: Name,
    request: PeerRequest<Name>,
    timeoutMs: number,
  ): Promise<Result<PeerReply<Name>>> {
    const ownCall = id === this.self.id ? this.ownCalls.get(name) : undefined;
    const anyClient = ownCall === undefined ? this.client(id) : { [name]: ownCall };
    const client = anyClient as unknown as Record<Name, UnaryCall<Name>>;
    const { owner, ...sender } = this.requireMember(id);
    const result = await callWithDeadline<PeerReply<Name>>(
      (options, done) =>
        client[name](request, options, (error, reply) => {
          // grpc-js can keep a connection that the server has closed, and then fails every call on that connection.
          const isStuck =
            error?.code === status.INTERNAL && error.details.startsWith('Failed to start HTTP/2');
          if (isStuck && this.clients.get(id) === anyClient) this.closeClient(id);
          done(error, reply);
        }),
      timeoutMs,
      this.route(id),
    );
    if (!result.ok || id === this.self.id || owner === undefined) return result;
    return ok(filterReply(name, result.value, { ...sender, owner }, request));
  }

  /** Returns a member as the sender of messages. This node trusts itself, whatever its kind. */
  senderOf(id: number): Sender {
    return id === this.self.id || this.requireMember(id).owner === undefined ? 'node' : 'other';
  }

  /** Describes the connection to a node for error messages. Throws if the ID has never belonged to a node. */
  route(id: number): Route {
    const { name, address, port } = this.requireMember(id);
    return { from: this.self.name, node: name, endpoint: `${address}:${port}` };
  }

  /**
   * Sends roster entries to whichever member answers at `endpoint` (HOST:PORT). Only the `Roster` call is
   * safe without knowing the callee, because every entry is signed.
   */
  async sendRosterTo(
    endpoint: string,
    roster: PeerRequest<'Roster'>,
    timeoutMs: number,
  ): Promise<Result<PeerReply<'Roster'>>> {
    const client = createPeerClient(endpoint, { id: ANY_MEMBER }, this.tls, ROOTLESS_CLIENT_OPTIONS);
    try {
      return await callWithDeadline((options, done) => client.roster(roster, options, done), timeoutMs, {
        from: this.self.name,
        node: endpoint,
        endpoint,
      });
    } finally {
      client.close();
    }
  }

  /** Sends roster entries to a former member, and ignores the reply. */
  notifyFormerMember(
    endpoint: Pick<ClusterNode, 'address' | 'port'>,
    roster: PeerRequest<'Roster'>,
    holdMs: number,
  ): Promise<void> {
    return sendOneWay(endpoint, this.tls, 'Roster', roster, holdMs);
  }

  /** Returns the cached client for a node. Throws if the ID has never belonged to the cluster. */
  client(id: number): PeerClient {
    const cached = this.clients.get(id);
    if (cached !== undefined) return cached;
    const node = this.requireMember(id);
    const options = node.owner === undefined ? {} : ROOTLESS_CLIENT_OPTIONS;
    const server = id === this.self.id ? { id } : node; // this node trusts itself
    const client = createPeerClient(`${node.address}:${node.port}`, server, this.tls, options);
    this.clients.set(id, client);
    return client;
  }

  /**
   * Creates a client with a dedicated connection for one gossip stream. The caller must close the client.
   * Throws if the ID has never belonged to the cluster.
   */
  gossipClient(id: number): PeerClient {
    const node = this.requireMember(id);
    return createPeerClient(`${node.address}:${node.port}`, node, this.tls, {
      ...gossipKeepalive(this.otherMembers.length),
      ...GOSSIP_SIZE_LIMIT,
    });
  }

  // Also finds removed nodes, so that code with a stale node ID sees an unreachable node instead of an
  // exception.
  private requireMember(id: number): ClusterNode {
    const node = [...this.currentMembers, ...this.removedMembers].find((candidate) => candidate.id === id);
    if (node === undefined) throw new Error(`there is no node ${id} in this cluster`);
    return node;
  }

  /**
   * Opens a relay connection to a guest (a migrated process tree) on a node. Throws if the ID has never
   * belonged to the cluster.
   */
  relay(id: number, tree: JoinTarget): RelaySocket {
    const early = this.earlyRelays.get(tree.pid);
    const isUsable = early !== undefined && !early.closed && this.relays.get(early) === id;
    if (isUsable) this.earlyRelays.delete(tree.pid);
    return (isUsable ? early : this.dialRelay(id)).join(tree);
  }

  /**
   * Starts the TLS handshake for the relay of the tree `pid`, which is about to start on the node `id`. The
   * handshake then overlaps with the launch. The connection is closed unless `relay` takes it soon.
   */
  dialRelayEarly(id: number, pid: number): void {
    if (this.earlyRelays.has(pid) || this.earlyRelays.size >= MAX_EARLY_RELAYS) return;
    const relay = this.dialRelay(id);
    this.earlyRelays.set(pid, relay);
    setTimeout(() => {
      if (this.earlyRelays.get(pid) !== relay) return;
      this.earlyRelays.delete(pid);
      relay.close();
    }, EARLY_RELAY_TIMEOUT_MS).unref();
  }

  private dialRelay(id: number): RelaySocket {
    const relay = RelaySocket.dial(this.requireMember(id), this.tls);
    this.relays.set(relay, id);
    relay.once('close', () => this.relays.delete(relay));
    return relay;
  }

  /**
   * Discards a failed client after the node has shown signs of life, so that the next call does not wait for
   * gRPC's reconnect backoff.
   */
  resetBackoff(id: number): void {
    const client = this.clients.get(id);
    if (client?.getChannel().getConnectivityState(false) === connectivityState.TRANSIENT_FAILURE)
      this.closeClient(id);
  }

  /**
   * Discards clients that have been connecting for longer than `CONNECT_TIMEOUT_MS`, so that the next call
   * dials again. Called periodically.
   */
  dropStuckClients(nowMs: number): void {
    for (const [id, client] of this.clients) {
      const isConnecting = client.getChannel().getConnectivityState(false) === connectivityState.CONNECTING;
      const sinceMs = isConnecting ? (this.connectingSinceMs.get(id) ?? nowMs) : undefined;
      if (sinceMs === undefined || nowMs - sinceMs > CONNECT_TIMEOUT_MS) this.connectingSinceMs.delete(id);
      else this.connectingSinceMs.set(id, sinceMs);
      if (sinceMs === undefined || nowMs - sinceMs <= CONNECT_TIMEOUT_MS) continue;
      this.clients.delete(id);
      client.close();
    }
  }

  // Replaces all clients after a certificate renewal. The old clients close after a grace period, for the
  // sake of calls that are still waiting for a connection. Calls in progress run to completion in any case.
  private reconnectAll(): void {
    for (const client of this.clients.values()) this.replacedClients.add(client);
    this.clients.clear();
    setTimeout(() => this.closeReplaced(), REPLACED_CLIENT_GRACE_MS).unref();
  }

  private closeReplaced(): void {
    for (const client of this.replacedClients) client.close();
    this.replacedClients.clear();
  }

  // Closing the relays makes their owners reconnect now, instead of after the relay's ping timeout.
  private disconnect(id: number): void {
    this.closeClient(id);
    for (const [relay, node] of this.relays) if (node === id) relay.close();
  }

  private closeClient(id: number): void {
    this.clients.get(id)?.close();
    this.clients.delete(id);
  }

  close(): void {
    this.closeReplaced();
    for (const client of this.clients.values()) client.close();
  }
}

// If a node appears twice, the first entry wins.
function uniqueSortedById(nodes: readonly ClusterNode[], isMember: (id: number) => boolean): ClusterNode[] {
  const byId = new Map<number, ClusterNode>();
  for (const { id, name, address, port, tenure = 0, ...kind } of nodes)
    if (!byId.has(id) && isMember(id))
      byId.set(id, { id, name, address, port, ...kindOf(kind), ...(tenure === 0 ? {} : { tenure }) });
  return [...byId.values()].sort((left, right) => left.id - right.id);
}

function gossipKeepalive(peerCount: number): Readonly<Record<string, number>> {
  if (peerCount <= SMALL_CLUSTER_PEERS) return SMALL_CLUSTER_KEEPALIVE;
  return peerCount > LARGE_CLUSTER_PEERS ? LARGE_CLUSTER_KEEPALIVE : GOSSIP_KEEPALIVE;
}
