// A raw client for the home end of krg-netproxy, the relay that gives processes on a remote node the network
// of their home node. Tests use this client to send arbitrary messages, as a malicious remote node could.
import { once } from 'node:events';
import type { TLSSocket } from 'node:tls';
import { dialEndpoint } from './cluster-port';

/** Message types, as defined in native/sandbox/netproxy/common/protocol.h. */
export const MESSAGE = {
  hello: 1,
  connect: 2,
  opened: 4,
  resync: 5,
  data: 6,
  ack: 7,
  eof: 8,
  reset: 10,
  ports: 11,
  datagram: 12,
  unreachable: 13,
  departure: 15,
  departureCanceled: 16,
  portDeparture: 17,
  services: 18,
  log: 19,
  echo: 20,
  usedPorts: 21,
  echoError: 22,
  unboundPorts: 30,
} as const;

/**
 * One TLS connection to the home end. The connection multiplexes flows, which are numbered proxied
 * connections.
 */
export class RawNetwork {
  private buffered = Buffer.alloc(0);

  private constructor(readonly socket: TLSSocket) {
    socket.on('error', () => socket.destroy());
  }

  /**
   * Waits for the next message of `type` on each of the `flows`. Returns the payloads in the order of
   * `flows`.
   */
  async receive(type: number, flows: readonly number[]): Promise<Buffer[]> {
    const found = new Map<number, Buffer>();
    while (!flows.every((flow) => found.has(flow))) {
      this.buffered = Buffer.concat([this.buffered, ...((await once(this.socket, 'data')) as [Buffer])]);
      for (let size = 0; this.buffered.length >= 4; this.buffered = this.buffered.subarray(size)) {
        size = 4 + this.buffered.readUInt32LE(0);
        if (this.buffered.length < size) break;
        const flow = this.buffered.readUInt32LE(5);
        if (this.buffered[4] === type && !found.has(flow)) found.set(flow, this.buffered.subarray(9, size));
      }
    }
    return flows.map((flow) => found.get(flow) ?? Buffer.alloc(0));
  }

  static async connect(port: number, token: Buffer): Promise<RawNetwork> {
    return new RawNetwork(await dialEndpoint(port, 'netproxy', token));
  }

  send(type: number, flow: number, body: Buffer): void {
    const header = Buffer.alloc(9);
    header.writeUInt32LE(5 + body.length, 0);
    header.writeUInt8(type, 4);
    header.writeUInt32LE(flow, 5);
    this.socket.write(Buffer.concat([header, body]));
  }
}

/**
 * Encodes the endpoints for a connection to the service with the Unix socket `name` in the home node's /run.
 */
export function serviceEndpoints(name: string): Buffer {
  const address = Buffer.alloc(20);
  address.writeUInt8(1, 0);
  return Buffer.concat([address, address, Buffer.from(name)]);
}

/** Encodes a little-endian 64-bit integer. */
export function encodeUint64(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(value));
  return bytes;
}

/** Encodes the endpoints for a connection from any port to 127.0.0.1:`port`. */
export function loopbackEndpoints(port: number): Buffer {
  const endpoints = [0, port].map((endpointPort) => {
    const address = Buffer.alloc(20);
    address.set([4, 0, endpointPort >> 8, endpointPort & 255, 127, 0, 0, 1]);
    return address;
  });
  return Buffer.concat(endpoints);
}
