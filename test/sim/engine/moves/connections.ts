// Simulates the reliable connections (gRPC in the real agent) that carry the migration protocol. Lost
// messages are retransmitted. A long partition breaks the connection, and requests that await a reply then
// fail as `unreachable`.
import type { ProtocolMessage } from '../../protocol/model/messages';
import type { Agent } from '../agents/agent';
import { reliableDelay } from '../agents/calls';
import type { OpenRequest } from './protocol-node';
import { PROTOCOL_MESSAGE, RESEND, KEEPALIVE } from '../event-kinds';
import type { World } from '../world';

/** A silent connection is closed after this time. Models the agent's keepalive pings. */
const KEEPALIVE_TIMEOUT_US = 8_000_000;
/** The retry interval for an undelivered message. Models TCP retransmission after backoff. */
const RESEND_US = 500_000;

/** A message that a connection has accepted but not yet delivered. */
export interface PendingSend {
  readonly from: number;
  readonly to: number;
  readonly message: ProtocolMessage;
  /** The sending agent's restart count when the message was sent; not a tree's generation. */
  readonly generation: number;
  readonly untilUs: number;
}

export class Connections {
  /** Requests that await a reply, keyed by requesting node and request ID. */
  private readonly open = new Map<string, OpenRequest>();

  constructor(
    private readonly world: World,
    private readonly agent: (id: number) => Agent,
  ) {}

  /** Stops tracking a request whose reply has arrived. */
  closeRequest(requester: number, id: number): void {
    this.open.delete(`${requester} ${id}`);
  }

  /** Forgets the open requests of an agent that has stopped. */
  dropRequestsFrom(node: number): void {
    for (const [key, { requester }] of [...this.open]) if (requester === node) this.open.delete(key);
  }

  /**
   * Runs the periodic keepalive check for an open request. Fails the request if the peer is down, has
   * restarted or is partitioned from the requester.
   */
  checkKeepalive(key: string): void {
    const request = this.open.get(key);
    if (request === undefined) return;
    const { requester, to, generation } = request;
    const { network } = this.world;
    const isReachable =
      this.agent(to).up &&
      this.agent(to).generation === generation &&
      !network.isPartitioned(requester, to) &&
      !network.isPartitioned(to, requester);
    if (isReachable) this.world.after(KEEPALIVE_TIMEOUT_US, KEEPALIVE, requester, 0, key);
    else this.failRequest(key, request);
  }

  /**
   * Fails the requests that wait on a crashed agent, because the node's kernel closes the agent's
   * connections.
   */
  closeConnections(node: number): void {
    for (const [key, request] of [...this.open])
      if (request.to === node && request.requester !== node) this.failRequest(key, request);
  }

  /**
   * Sends a message. Requests are tracked until their reply arrives, except for the periodic polls: `join`
   * (from the home node to the guest's node) and `where` (a query to the home node about a tree's location).
   */
  transmit(from: number, to: number, message: ProtocolMessage): void {
    const { world } = this;
    if (message.kind !== 'reply' && message.kind !== 'join' && message.kind !== 'where') {
      const key = `${from} ${message.id}`;
      this.open.set(key, { requester: from, to, generation: this.agent(to).generation, message });
      world.after(KEEPALIVE_TIMEOUT_US, KEEPALIVE, from, 0, key);
    }
    this.resend({
      from,
      to,
      message,
      generation: this.agent(from).generation,
      untilUs: world.nowUs + KEEPALIVE_TIMEOUT_US,
    });
  }

  /**
   * Tries to deliver a message, and schedules retries until the message gets through or the connection times
   * out.
   */
  resend(pending: PendingSend): void {
    const { world } = this;
    const { from, to, message, generation, untilUs } = pending;
    // Unsent messages are lost when the sending agent stops.
    if (!this.agent(from).up || this.agent(from).generation !== generation) return;
    const us = reliableDelay(world, from, to);
    if (us < 0 && world.nowUs < untilUs) return world.after(RESEND_US, RESEND, from, 0, pending);
    if (us < 0) return this.abortConnection(from, to, message);
    world.after(us, PROTOCOL_MESSAGE, to, from, message);
    const duplicateUs = world.network.sendDuplicate(from, to);
    if (duplicateUs >= 0) world.after(duplicateUs, PROTOCOL_MESSAGE, to, from, message);
  }

  // After a connection timeout, fails the request that the undelivered message belongs to.
  private abortConnection(from: number, to: number, message: ProtocolMessage): void {
    const key = `${message.kind === 'reply' ? to : from} ${message.id}`;
    const request = this.open.get(key);
    if (request !== undefined) this.failRequest(key, request);
  }

  private failRequest(key: string, { requester, to, message }: OpenRequest): void {
    this.open.delete(key);
    const { kind, id, tree } = message;
    const reply: ProtocolMessage = {
      kind: 'reply',
      to: kind,
      id,
      pid: tree.pid,
      ok: false,
      refusalKind: 'unreachable',
      reason: `node ${to} does not answer`,
    };
    this.world.after(0, PROTOCOL_MESSAGE, requester, to, reply);
  }
}
