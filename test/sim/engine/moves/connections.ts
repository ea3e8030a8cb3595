// The connections that hand-offs speak over: reliable, as gRPC's are. What is lost comes later, what is cut
// for long is given up, and whoever waits for an answer on it is told.
import type { ProtocolMessage } from '../../protocol/model/messages';
import type { Agent } from '../agents/agent';
import { reliableDelay } from '../agents/calls';
import type { OpenRequest } from './protocol-node';
import { PROTOCOL_MESSAGE, RESEND, KEEPALIVE } from '../event-kinds';
import type { World } from '../world';

/**
 * A connection on which nothing is heard is given up after this time: the agent's pings
 * (docs/membership.md).
 */
const KEEPALIVE_TIMEOUT_US = 8_000_000;
/** What did not get through is tried again after so long: TCP's retransmissions, once they are rare. */
const RESEND_US = 500_000;

/** A message that a connection has taken and not delivered yet. */
export interface PendingSend {
  readonly from: number;
  readonly to: number;
  readonly message: ProtocolMessage;
  readonly generation: number;
  readonly untilUs: number;
}

export class Connections {
  /** Requests that wait for an answer, by asker and number. */
  private readonly open = new Map<string, OpenRequest>();

  constructor(
    private readonly world: World,
    private readonly agent: (id: number) => Agent,
  ) {}

  /** An answer has come. */
  closeRequest(requester: number, id: number): void {
    this.open.delete(`${requester} ${id}`);
  }

  /** Whoever asked is gone. */
  dropRequestsFrom(node: number): void {
    for (const [key, { requester }] of [...this.open]) if (requester === node) this.open.delete(key);
  }

  /** Whether a request is still open when its connection should have shown whether the other end is there. */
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

  /** The kernel of a node closes the connections of its agent. */
  closeConnections(node: number): void {
    for (const [key, request] of [...this.open])
      if (request.to === node && request.requester !== node) this.failRequest(key, request);
  }

  /** A message goes on its way. */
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

  /** A connection keeps what it could not send and sends it when it can, until it is given up. */
  resend(pending: PendingSend): void {
    const { world } = this;
    const { from, to, message, generation, untilUs } = pending;
    // gone with whoever sent it
    if (!this.agent(from).up || this.agent(from).generation !== generation) return;
    const us = reliableDelay(world, from, to);
    if (us < 0 && world.nowUs < untilUs) return world.after(RESEND_US, RESEND, from, 0, pending);
    if (us < 0) return this.abortConnection(from, to, message);
    world.after(us, PROTOCOL_MESSAGE, to, from, message);
    const duplicateUs = world.network.sendDuplicate(from, to);
    if (duplicateUs >= 0) world.after(duplicateUs, PROTOCOL_MESSAGE, to, from, message);
  }

  // Whoever waits for an answer on a connection that is given up will hear that it is.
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
