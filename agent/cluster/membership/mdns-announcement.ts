// Announces a cluster that takes machines in by multicast DNS, for `krgadm discover`.
import { X509Certificate } from 'node:crypto';
import { createSocket, type RemoteInfo } from 'node:dgram';
import { isIPv4 } from 'node:net';
import type { MulticastDNS } from 'multicast-dns';
import { buildRecords, SERVICE, type DiscoveredCluster } from '../../../proto/discovery';
import { fingerprintOf } from '../rpc/member-certificate';

const MIN_RESPONSE_INTERVAL_MS = 1000; // RFC 6762, 6: whoever asks twice within it has heard the first answer

const MAX_QUERY_BYTES = 512; // of a question as `krgadm discover` asks it, and of DNS over UDP at first
const MAX_QUERY_ENTRIES = 4;
const COUNT_OFFSETS = [4, 6, 8, 10]; // where a message says how many questions and records it has

/**
 * Whether a message is worth reading. Each of its names may lead through another one: a message of 64 KiB, of
 * anybody in the network, takes a fifth of a second.
 */
export function isSmallQuery(message: Buffer): boolean {
  if (message.length < 12 || message.length > MAX_QUERY_BYTES) return false;
  return COUNT_OFFSETS.reduce((sum, at) => sum + message.readUInt16BE(at), 0) <= MAX_QUERY_ENTRIES;
}

/** What it needs to know of the node. */
export interface AnnouncedNode {
  /** What nodes dial. */
  readonly address: string;
  readonly joinPort: number;
  readonly authorityPem: string;
}

/**
 * Says nothing that the join port would not say to whoever connects, and answers by multicast alone: no
 * question makes it send to an address of the asker's choice.
 */
export class Announcement {
  private responder: MulticastDNS | undefined;
  private lastMs = -Infinity;
  private readonly cluster: DiscoveredCluster;

  constructor(
    private readonly node: AnnouncedNode,
    private readonly onError: (error: Error) => void,
  ) {
    const authority = new X509Certificate(node.authorityPem);
    const name = /^CN=(.*)$/m.exec(authority.subject)?.[1] ?? 'krg';
    this.cluster = {
      name,
      at: `${node.address}:${node.joinPort}`,
      authority: fingerprintOf(authority).toString('base64url'),
    };
  }

  /** Answers from now on, or does not. */
  setEnabled(isOn: boolean): void {
    if (isOn) this.responder ??= this.open();
    else this.close();
  }

  close(): void {
    this.responder?.destroy();
    this.responder = undefined;
  }

  private open(): MulticastDNS {
    // Loaded late: only the first node needs it, and only while machines may join.
    // oxlint-disable-next-line typescript/no-require-imports
    const listen = require('multicast-dns') as typeof import('multicast-dns');
    const { address } = this.node;
    const socket = createSocket({ type: 'udp4', reuseAddr: true });
    // Bound to one address it would not hear what is sent to the group.
    const responder = listen({
      socket,
      bind: '0.0.0.0',
      loopback: true,
      ...(isIPv4(address) ? { interface: address } : {}),
    });
    const [read] = socket.listeners('message');
    socket.removeAllListeners('message').on('message', (message: Buffer, from: RemoteInfo) => {
      if (isSmallQuery(message)) read?.(message, from);
    });
    responder.on('query', ({ questions }) => {
      if (questions.some(({ name, type }) => name.toLowerCase() === SERVICE && ['PTR', 'ANY'].includes(type)))
        this.respond(responder);
    });
    responder.on('error', (error) => {
      this.onError(error);
      responder.destroy(); // and is not opened again: the port is somebody's who does not share it
    });
    responder.on('warning', () => undefined); // others' messages that are none
    return responder;
  }

  private respond(responder: MulticastDNS): void {
    const nowMs = performance.now();
    if (nowMs - this.lastMs < MIN_RESPONSE_INTERVAL_MS) return;
    this.lastMs = nowMs;
    const { address } = this.node;
    responder.respond(buildRecords(this.cluster, isIPv4(address) ? address : undefined));
  }
}
