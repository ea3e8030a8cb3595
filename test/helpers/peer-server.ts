// Helpers for authorization tests of the agent's node-to-node gRPC server. The server uses the real TLS
// setup, access checks and gRPC stack, but its dependencies are stubs that record which code a call reaches.
// The client is a raw HTTP/2 client that can send any request with any certificate, like an attacker.
import { EventEmitter } from 'node:events';
import { connect as connectHttp, constants, type ClientHttp2Session } from 'node:http2';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { packageDefinition } from '../../proto';
import { servePeers, type PeerServiceDeps } from '../../agent/api/services/peer-service';
import { bindPort, type PeerListener } from '../../agent/cluster/rpc/peer-listener';
import type { TlsFiles } from '../../agent/cluster/rpc/peer-client';

/** The gRPC status code and message of a call. The status is `closed` if the stream ended without a reply. */
export interface RpcStatus {
  readonly status: number | 'closed';
  readonly details: string;
}

interface Serialized {
  readonly requestSerialize: (message: object) => Buffer;
}

/** Returns the methods of a gRPC service by name, each with its request serializer. */
export function methodsOf(service: 'Peer' | 'Local' | 'Join'): Readonly<Record<string, Serialized>> {
  return packageDefinition[`krg.${service}`] as unknown as Readonly<Record<string, Serialized>>;
}

/**
 * Returns a stub on which every property exists and is callable, except for the given `overrides`. A call
 * reports its property path to `onCall`, and then fails immediately with the error "reached".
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
          (last as (error: object) => void)({ code: 13, details: 'reached' }); // a unary RPC's callback
        else if (first instanceof EventEmitter)
          first.emit('error', { code: 13, details: 'reached' }); // a streaming RPC
        else throw new Error('reached');
      },
    },
  );
}

/**
 * Starts the server as node 1 on a local port. `parts` are real dependencies; all other dependencies are
 * recording stubs.
 */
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
  return servePeers(
    recordingProxy(onCall, '', { agent, ...parts }) as PeerServiceDeps,
    tls,
    bindPort('127.0.0.1', port),
  );
}

/** Opens an HTTP/2 session to the server. `credentials` holds the client certificate, if any. */
export function openSession(port: number, credentials: SecureContextOptions): ClientHttp2Session {
  const session = connectHttp(`https://127.0.0.1:${port}`, {
    secureContext: createSecureContext(credentials),
    checkServerIdentity: () => undefined,
  });
  session.on('error', () => undefined); // each call on the session reports the failure itself
  return session;
}

/** Sends one request message, half-closes the stream, and returns the status of the call. */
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
