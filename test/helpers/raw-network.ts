// A host's end of a network that says whatever it is told, as one might that somebody else has written.
import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';

/** As native/netproxy/protocol.h has them. */
export const MESSAGE = {
  hello: 1,
  connect: 2,
  opened: 4,
  data: 6,
  eof: 8,
  departure: 15,
  services: 18,
  usedPorts: 21,
} as const;

export class RawNetwork {
  private buffered = Buffer.alloc(0);

  private constructor(readonly socket: TLSSocket) {
    socket.on('error', () => socket.destroy());
  }

  /** What is said next of these flows, in their order: the first message of this type about each. */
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
    const socket = connect({
      port,
      host: '127.0.0.1',
      minVersion: 'TLSv1.3',
      pskCallback: () => ({ psk: token, identity: 'krg' }),
      checkServerIdentity: () => undefined,
    });
    await once(socket, 'secureConnect');
    return new RawNetwork(socket);
  }

  send(type: number, flow: number, body: Buffer): void {
    const header = Buffer.alloc(9);
    header.writeUInt32LE(5 + body.length, 0);
    header.writeUInt8(type, 4);
    header.writeUInt32LE(flow, 5);
    this.socket.write(Buffer.concat([header, body]));
  }
}

/** Of a connection to a service in /run. */
export function serviceEndpoints(name: string): Buffer {
  const address = Buffer.alloc(20);
  address.writeUInt8(1, 0);
  return Buffer.concat([address, address, Buffer.from(name)]);
}

/** A number of 64 bits. */
export function encodeUint64(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(value));
  return bytes;
}

/** Of a connection from any port to this one of 127.0.0.1. */
export function loopbackEndpoints(port: number): Buffer {
  const endpoints = [0, port].map((endpointPort) => {
    const address = Buffer.alloc(20);
    address.set([4, 0, endpointPort >> 8, endpointPort & 255, 127, 0, 0, 1]);
    return address;
  });
  return Buffer.concat(endpoints);
}
