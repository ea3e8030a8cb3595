// All nodes of the cluster as this agent knows them from its configuration and the roster, with a client for
// each (itself included, so that a move to or from this node takes the same path as any other).
import { EventEmitter } from 'node:events';
import { connectivityState } from '@grpc/grpc-js';
import { parseNode, refuse, type PeerClient, type Result } from '../../../proto';
import { SMALL_CLUSTER_PEERS } from '../swim/small-cluster';
import type { Config } from '../../platform/config/config';
import type { JoinTarget } from '../../platform/native/frames';
import type { Identity } from './identity';
import { kindOf, type ClusterNode } from './member-names';
import { RelaySocket } from './relay-socket';
import type { Roster } from './roster';
import {
  callWithDeadline,
  createPeerClient,
  type UnaryCallback,
  type PeerCallName,
  type PeerReply,
  type PeerRequest,
  type TlsFiles,
} from './peer-client';

// Gossip probes notice a dead stream (gossip/streams.ts), each second where nodes are few. Where they are
// more a stream may carry none for a while, and a ping costs both agents as much as a probe.
const GOSSIP_KEEPALIVE = { 'grpc.keepalive_time_ms': 2000, 'grpc.keepalive_timeout_ms': 1000 } as const;
const SMALL_CLUSTER_KEEPALIVE = {
  'grpc.keepalive_time_ms': 20_000,
  'grpc.keepalive_timeout_ms': 1000,
} as const;
// Of many somebody probes each every second; pings over all streams would be much of what is said, and on a busy
// machine late answers break streams that work.
const LARGE_CLUSTER_KEEPALIVE = {
  'grpc.keepalive_time_ms': 20_000,
  'grpc.keepalive_timeout_ms': 5000,
} as const;
const LARGE_CLUSTER_PEERS = 12;
// What the agent of a user answers is laid before everybody who asks; a chunk of a task is the longest.
const ROOTLESS_CLIENT_OPTIONS = { 'grpc.max_receive_message_length': 2 << 20 } as const;
const REPLACED_CLIENT_GRACE_MS = 10_000;
// a SYN that was lost in a cut is sent again by the kernel after up to a minute; we are back sooner
const CONNECT_TIMEOUT_MS = 3000;

type UnaryCall<Name extends PeerCallName> = (
  request: PeerRequest<Name>,
  options: { readonly deadline: number },
  done: UnaryCallback<PeerReply<Name>>,
) => unknown;

interface PeersEvents {
  /** Nodes have come or gone. */
  changed: [];
}

export class Peers extends EventEmitter<PeersEvents> {
  readonly self: ClusterNode;
  private currentMembers: readonly ClusterNode[];
  private removedMembers: readonly ClusterNode[] = [];
  private readonly clients = new Map<number, PeerClient>();
  private readonly replacedClients = new Set<PeerClient>();
  private readonly connectingSinceMs = new Map<number, number>();

  constructor(
    config: Config,
    private readonly tls: TlsFiles | Identity,
    roster?: Roster,
  ) {
    super();
    if ('on' in tls) tls.on('changed', () => this.reconnectAll());
    this.self = 'kind' in tls ? { ...config.node, ...tls.kind } : config.node;
    const merge = (): readonly ClusterNode[] => {
      if (roster?.isRemoved(config.node.id) === true) return [this.self]; // it is alone from now on
      return uniqueSortedById(
        [this.self, ...config.peers, ...(roster?.nodes ?? [])],
        (id) => roster?.isRemoved(id) !== true,
      );
    };
    this.currentMembers = merge();
    this.removedMembers = roster?.removedNodes ?? [];
    roster?.on('changed', () => {
      const before = this.currentMembers;
      this.currentMembers = merge();
      // it was removed, or has come back with another address
      for (const { id, address, port } of before)
        if (
          !this.currentMembers.some(
            (node) => node.id === id && node.address === address && node.port === port,
          )
        )
          this.closeClient(id);
      this.removedMembers = roster.removedNodes;
      this.emit('changed');
    });
  }

  /** The machines of the cluster: who hosts processes. */
  get nodes(): readonly ClusterNode[] {
    return this.currentMembers.filter(({ owner }) => owner === undefined);
  }

  get otherNodes(): readonly ClusterNode[] {
    return this.nodes.filter((node) => node.id !== this.self.id);
  }

  /** Whether what this member says of others counts here: it is a machine of the cluster, and no host. */
  isTrusted(id: number): boolean {
    return id === this.self.id || this.nodes.some((node) => node.id === id && node.isUntrusted !== true);
  }

  /** All that belong to the cluster: machines, and agents of users, which host tasks and nothing else. */
  get members(): readonly ClusterNode[] {
    return this.currentMembers;
  }

  get otherMembers(): readonly ClusterNode[] {
    return this.currentMembers.filter((node) => node.id !== this.self.id);
  }

  /** Name of a node for sentences; an id nobody has reads "node 7". */
  name(id: number): string {
    return (
      [...this.currentMembers, ...this.removedMembers].find((node) => node.id === id)?.name ?? `node ${id}`
    );
  }

  /** The machine a user names by name or id. */
  find(text: string): Result<ClusterNode> {
    const found = this.findMember(text);
    return found.ok && found.value.owner !== undefined
      ? refuse('rootless-node', { node: found.value.name })
      : found;
  }

  /** The same of all members, for tasks. */
  findMember(text: string): Result<ClusterNode> {
    return parseNode(text, this.currentMembers);
  }

  /**
   * Makes one call of proto/peer.proto to a node, itself included: `ask(3, 'Where', { pid }, 2000)`. Network
   * trouble becomes the refusal "unreachable"; rejects for an id that is not in the cluster.
   */
  async call<Name extends PeerCallName>(
    id: number,
    name: Name,
    request: PeerRequest<Name>,
    timeoutMs: number,
  ): Promise<Result<PeerReply<Name>>> {
    const client = this.client(id) as unknown as Record<Name, UnaryCall<Name>>;
    return callWithDeadline(
      (options, done) => client[name](request, options, done),
      timeoutMs,
      this.name(id),
    );
  }

  /** The client for a node; throws for an id that is not in the cluster. */
  client(id: number): PeerClient {
    const cached = this.clients.get(id);
    if (cached !== undefined) return cached;
    const node = this.requireMember(id);
    const options = node.owner === undefined ? {} : ROOTLESS_CLIENT_OPTIONS;
    const client = createPeerClient(`${node.address}:${node.port}`, id, this.tls, options);
    this.clients.set(id, client);
    return client;
  }

  /**
   * A client with a connection of its own, for one stream of gossip; whoever has it closes it. Throws for an
   * id that is not in the cluster.
   */
  gossipClient(id: number): PeerClient {
    const node = this.requireMember(id);
    return createPeerClient(
      `${node.address}:${node.port}`,
      id,
      this.tls,
      gossipKeepalive(this.otherMembers.length),
    );
  }

  // What still names a node that was removed finds it unreachable, as one that is down.
  private requireMember(id: number): ClusterNode {
    const node = [...this.currentMembers, ...this.removedMembers].find((candidate) => candidate.id === id);
    if (node === undefined) throw new Error(`there is no node ${id} in this cluster`);
    return node;
  }

  /** A new relay to a body on a node; throws for an id that is not in the cluster. */
  relay(id: number, tree: JoinTarget): RelaySocket {
    return RelaySocket.join(this.requireMember(id), this.tls, tree);
  }

  /** A node was heard: what calls it need not wait until it is tried again. */
  resetBackoff(id: number): void {
    const client = this.clients.get(id);
    if (client?.getChannel().getConnectivityState(false) === connectivityState.TRANSIENT_FAILURE)
      this.closeClient(id);
  }

  /** Begins anew with nodes that could not be connected to for seconds. Periodic. */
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

  // There is another certificate. What waits for a connection yet is heard out; calls under way go on to
  // their end in any case.
  private reconnectAll(): void {
    for (const client of this.clients.values()) this.replacedClients.add(client);
    this.clients.clear();
    setTimeout(() => this.closeReplaced(), REPLACED_CLIENT_GRACE_MS).unref();
  }

  private closeReplaced(): void {
    for (const client of this.replacedClients) client.close();
    this.replacedClients.clear();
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

// Of two entries of one node the first counts.
function uniqueSortedById(nodes: readonly ClusterNode[], isMember: (id: number) => boolean): ClusterNode[] {
  const byId = new Map<number, ClusterNode>();
  for (const { id, name, address, port, ...kind } of nodes)
    if (!byId.has(id) && isMember(id)) byId.set(id, { id, name, address, port, ...kindOf(kind) });
  return [...byId.values()].sort((left, right) => left.id - right.id);
}

function gossipKeepalive(peerCount: number): Readonly<Record<string, number>> {
  if (peerCount <= SMALL_CLUSTER_PEERS) return SMALL_CLUSTER_KEEPALIVE;
  return peerCount > LARGE_CLUSTER_PEERS ? LARGE_CLUSTER_KEEPALIVE : GOSSIP_KEEPALIVE;
}
