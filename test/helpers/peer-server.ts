// The server of an agent for other nodes, with its real TLS, guard and gRPC, which writes down what a call
// would reach; and a client that asks it anything, as a stranger would.
import { EventEmitter } from 'node:events';
import { connect as connectHttp, constants, type ClientHttp2Session } from 'node:http2';
import { createServer, type AddressInfo } from 'node:net';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { packageDefinition } from '../../proto';
import { servePeers, type PeerServiceDeps } from '../../agent/api/services/peer-service';
import type { PeerListener } from '../../agent/cluster/rpc/peer-listener';
import type { TlsFiles } from '../../agent/cluster/rpc/peer-client';

/** How a call ended: gRPC's status and words; or `closed`, without an answer. */
export interface RpcStatus {
  readonly status: number | 'closed';
  readonly details: string;
}

interface Serialized {
  readonly requestSerialize: (message: object) => Buffer;
}

/** The methods of a service, from its definition, and how a request of each is written. */
export function methodsOf(service: 'Peer' | 'Local' | 'Join'): Readonly<Record<string, Serialized>> {
  return packageDefinition[`krg.${service}`] as unknown as Readonly<Record<string, Serialized>>;
}

export async function freePort(): Promise<number> {
  const probe = createServer();
  await new Promise<void>((resolve) => {
    probe.listen(0, '127.0.0.1', resolve);
  });
  const { port } = probe.address() as AddressInfo;
  await new Promise((resolve) => {
    probe.close(resolve);
  });
  return port;
}

/**
 * Something that has every part and method. Calling any of them is told to `reach`, with its way there, and
 * fails at once.
 */
export function recordingProxy(onCall: (path: string) => void, path = '', overrides: object = {}): unknown {
  return new Proxy(
    Object.assign(() => undefined, overrides),
    {
      get: (target, key) =>
        key in target && key in overrides
          ? (target as unknown as Record<PropertyKey, unknown>)[key]
          : key === 'then' || typeof key === 'symbol'
            ? undefined
            : recordingProxy(onCall, `${path}.${key}`),
      apply: (_target, _this, args: readonly unknown[]) => {
        onCall(path);
        const [first] = args,
          last = args.at(-1);
        if (typeof last === 'function')
          (last as (error: object) => void)({ code: 13, details: 'reached' }); // the callback of a call
        else if (first instanceof EventEmitter)
          first.emit('error', { code: 13, details: 'reached' }); // a stream
        else throw new Error('reached');
      },
    },
  );
}

/** Serves as node 1 on a port of this machine. */
export async function serveStubAgent(
  port: number,
  tls: TlsFiles,
  parts: object,
  onCall: (path: string) => void,
): Promise<PeerListener> {
  const self = { id: 1, name: 'n1', address: '127.0.0.1', port };
  const agent = recordingProxy(onCall, 'agent', {
    peers: recordingProxy(onCall, 'peers', { self }),
    roster: undefined,
    ...parts,
  });
  return servePeers(recordingProxy(onCall, '', { agent, ...parts }) as PeerServiceDeps, tls);
}

/** A connection to it, which proves itself with these certificates or none. */
export function openSession(port: number, credentials: SecureContextOptions): ClientHttp2Session {
  const session = connectHttp(`https://127.0.0.1:${port}`, {
    secureContext: createSecureContext(credentials),
    checkServerIdentity: () => undefined,
  });
  session.on('error', () => undefined); // every call on it hears the same
  return session;
}

/** Asks one thing and says no more. */
export function callUnary(session: ClientHttp2Session, path: string, message: Buffer): Promise<RpcStatus> {
  return new Promise((resolve) => {
    const {
      HTTP2_HEADER_METHOD: method,
      HTTP2_HEADER_PATH: pathHeader,
      HTTP2_HEADER_CONTENT_TYPE: type,
      HTTP2_HEADER_TE: te,
    } = constants;
    const stream = session.request({
      [method]: 'POST',
      [pathHeader]: path,
      [type]: 'application/grpc',
      [te]: 'trailers',
    });
    const onHeaders = (headers: Readonly<Record<string, string | undefined>>): void => {
      if (headers['grpc-status'] !== undefined)
        resolve({
          status: Number(headers['grpc-status']),
          details: decodeURI(headers['grpc-message'] ?? ''),
        });
    };
    stream
      .on('response', (headers) => onHeaders(headers as never))
      .on('trailers', (headers) => onHeaders(headers as never))
      .on('error', () => undefined)
      .on('close', () => resolve({ status: 'closed', details: '' }))
      .resume();
    const header = Buffer.alloc(5);
    header.writeUInt32BE(message.length, 1);
    stream.end(Buffer.concat([header, message]));
  });
}
