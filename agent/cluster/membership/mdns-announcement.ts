// The multicast DNS responder that lets `krgadm discover` find a cluster. Runs on the CA node while the
// join port is open, if `join.announce` is enabled in the configuration.
import { X509Certificate } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { isIPv4 } from 'node:net';
import type { MulticastDNS } from 'multicast-dns';
import { buildRecords, SERVICE, type DiscoveredCluster } from '../../../proto/discovery';
import { fingerprintOf } from '../rpc/member-certificate';

// RFC 6762, section 6: a querier that asks again within a second has already seen the first response.
const MIN_RESPONSE_INTERVAL_MS = 1000;

// Enough for a `krgadm discover` query, and the original size limit of DNS over UDP.
const MAX_QUERY_BYTES = 512;
const MAX_QUERY_ENTRIES = 4;
const COUNT_OFFSETS = [4, 6, 8, 10]; // offsets of the question and record counts in the DNS header

/**
 * Returns whether a DNS message is small enough to parse safely. Name compression lets each name refer to
 * another name, so a crafted 64 KiB message from any machine on the network takes 200 ms to parse.
 */
export function isSmallQuery(message: Buffer): boolean {
  if (message.length < 12 || message.length > MAX_QUERY_BYTES) return false;
  return COUNT_OFFSETS.reduce((sum, at) => sum + message.readUInt16BE(at), 0) <= MAX_QUERY_ENTRIES;
}

/** The details of the CA node that the announcement contains. */
export interface AnnouncedNode {
  /** The address that other nodes dial. */
  readonly address: string;
  readonly joinPort: number;
  readonly authorityPem: string;
}

/**
 * Answers mDNS queries for the krg service. The response reveals nothing that the join port does not reveal
 * to any client. Responses are always multicast, so a query cannot direct traffic to an address of the
 * sender's choice.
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

  /** Starts or stops answering queries. */
  setEnabled(isOn: boolean): void {
    if (isOn) this.responder ??= this.open();
    else this.close();
  }

  close(): void {
    this.responder?.destroy();
    this.responder = undefined;
  }

  private open(): MulticastDNS {
    // Loaded lazily: only the CA node needs the library, and only while machines may join.
    // oxlint-disable-next-line typescript/no-require-imports
    const listen = require('multicast-dns') as typeof import('multicast-dns');
    const { address } = this.node;
    const socket = createSocket({ type: 'udp4', reuseAddr: true });
    // Bind to the wildcard address, because a socket bound to a unicast address receives no multicast.
    const responder = listen({
      socket,
      bind: '0.0.0.0',
      loopback: true,
      ...(isIPv4(address) ? { interface: address } : {}),
    });
    const [read] = socket.listeners('message');
    socket.removeAllListeners('message').on('message', (message, from) => {
      if (isSmallQuery(message)) read?.(message, from);
    });
    responder.on('query', ({ questions }) => {
      if (questions.some(({ name, type }) => name.toLowerCase() === SERVICE && ['PTR', 'ANY'].includes(type)))
        this.respond(responder);
    });
    responder.on('error', (error) => {
      this.onError(error);
      responder.destroy(); // Not retried, because another program may hold the mDNS port exclusively.
    });
    responder.on('warning', () => undefined); // ignore malformed messages from other machines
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
