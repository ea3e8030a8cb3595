// Generic client-side helpers for gRPC calls to other agents: mutual TLS setup, promises with deadlines, and
// conversion of failures to refusals (expected errors with a message for the user). Contains nothing specific
// to any one method.
import {
  credentials,
  status,
  type ChannelCredentials,
  type handleUnaryCall,
  type ServiceError,
} from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/proto-loader';
import { createSecureContext, type PeerCertificate, type SecureContext } from 'node:tls';
import {
  ok,
  RefusalError,
  type Ok,
  type Outcome__Output,
  type PeerClient,
  type PeerDefinition,
  type PeerHandlers,
  type Refusal,
  type RefusalMessage,
  type Result,
} from '../../../proto';
import { classifyConnectionError, CONNECTION_FAILURES } from '../../../proto/connection-failure';
import { decodeRefusal, formatRefusal, refusal, refused } from '../../../proto/errors';
import { unversionedPath } from '../../../proto/protocol-versions';
import { createGatedClient, type Sender } from './gate';
import type { MethodsOf } from './handlers';
import { memberOf, whyRetiredName, type NamedMember } from './member-names';
import { TLS_PARAMETERS } from './tls-parameters';

export interface TlsFiles {
  readonly ca: Buffer;
  readonly cert: Buffer;
  readonly key: Buffer;
  /**
   * Returns true if a valid certificate must be rejected, because its member was removed or is not the holder
   * of the node ID that this node knows.
   */
  readonly isRejected?: (member: NamedMember) => boolean;
}

/** The two ends of a call, for error messages. The user who reads the message may be on a third node. */
export interface Route {
  readonly from: string;
  readonly node: string;
  /** The ADDRESS:PORT of `node`. */
  readonly endpoint: string;
}

/** The callback of a grpc-js unary call. */
export type UnaryCallback<Reply> = (error: ServiceError | null, reply?: Reply) => void;

const CLIENT_OPTIONS = {
  // Keepalive pings run while calls are open. A dead link is detected within the sum of these two values,
  // instead of TCP's minutes, and an outage of a few seconds goes unnoticed. The server detects a dead link
  // by the absence of these pings (rpc-server.ts).
  'grpc.keepalive_time_ms': 4000,
  'grpc.keepalive_timeout_ms': 3000,
  'grpc.enable_channelz': 0, // per-message statistics that krg never reads
  // Reconnect to a restarted node in well under a second.
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1000,
  'grpc.use_local_subchannel_pool': 1, // a new client opens a new connection
  'grpc.enable_http_proxy': 0, // ignore proxy settings in the environment
  'grpc.service_config_disable_resolution': 1,
  'grpc.max_receive_message_length': 16 << 20,
  'grpc.max_send_message_length': 16 << 20,
} as const;

/** In place of a node ID: accepts whichever member answers at an address. */
export const ANY_MEMBER = 0;

const contexts = new WeakMap<Buffer, SecureContext>();

/**
 * Returns a TLS context that all connections with this certificate share. OpenSSL takes milliseconds to parse
 * a key, and a starting node dials all of its peers.
 */
export function clientContext({ ca, cert, key }: TlsFiles): SecureContext {
  const context = contexts.get(cert) ?? createSecureContext({ ca, cert, key, ...TLS_PARAMETERS });
  contexts.set(cert, context);
  return context;
}

/**
 * Creates a client for one node's Peer service, with a dedicated connection. The server's certificate must
 * name `server`, or any member if the ID of `server` is `ANY_MEMBER`.
 */
export function createPeerClient(
  address: string,
  server: NamedMember,
  tls: TlsFiles,
  options: Readonly<Record<string, number>> = {},
): PeerClient {
  const nodeId = server.id;
  const sender: Sender = nodeId === ANY_MEMBER || server.owner !== undefined ? 'other' : 'node';
  // The TLS server name (SNI) must not be an IP address (RFC 6066). The name is otherwise unused: the node ID
  // in the certificate authenticates the server.
  return createGatedClient('Peer', sender, address, peerCredentials(nodeId, tls), {
    ...CLIENT_OPTIONS,
    ...options,
    'grpc.ssl_target_name_override': `krg-node-${nodeId}`,
  });
}

function peerCredentials(nodeId: number, tls: TlsFiles): ChannelCredentials {
  return credentials.createFromSecureContext(clientContext(tls), {
    checkServerIdentity: certificateCheck(nodeId, tls),
  });
}

/**
 * Returns a `checkServerIdentity` callback that accepts only the certificate of `nodeId`, and only while that
 * node has not been removed.
 */
export function certificateCheck(
  nodeId: number,
  tls: TlsFiles,
): (host: string, certificate: PeerCertificate) => Error | undefined {
  return (_host, certificate) => {
    const subject = certificate.subject.CN;
    const [member, retired] = [memberOf(subject), whyRetiredName(subject)];
    if (retired !== undefined) return new Error(formatRefusal(retired));
    if (member === undefined || (nodeId !== ANY_MEMBER && member.id !== nodeId))
      return new Error(`expected the certificate of node ${nodeId}, but received that of ${String(subject)}`);
    return tls.isRejected?.(member) === true
      ? new Error(`node ${member.id} was removed from the cluster`)
      : undefined;
  };
}

/**
 * Makes one unary call with a timeout. Never rejects for a gRPC error: the error becomes a refusal that names
 * the node (see `callRefusal`).
 */
export function callWithDeadline<Reply>(
  start: (options: { deadline: number }, done: UnaryCallback<Reply>) => unknown,
  timeoutMs: number,
  route: Route,
): Promise<Result<Reply>> {
  return new Promise((resolve) => {
    start({ deadline: Date.now() + timeoutMs }, (error, reply) => {
      if (error === null && reply !== undefined) resolve(ok(reply));
      else resolve(refused(callRefusal(error, route, timeoutMs)));
    });
  });
}

/** Returns the cause of a failed call without the advice, for use in other messages. */
export function describeCallError(error: ServiceError | null, route: Route, timeoutMs: number): string {
  const { message } = callRefusal(error, route, timeoutMs);
  return message.slice(0, message.lastIndexOf('. '));
}

/** The refusal for a failed call. The advice of each of these refusals is a single sentence. */
export function callRefusal(error: ServiceError | null, route: Route, timeoutMs: number): Refusal {
  const details = error?.details ?? 'no answer';
  const failure = classifyConnectionError(details);
  const isLate = error?.code === status.DEADLINE_EXCEEDED;
  if (isLate && failure !== 'timeout')
    return refusal('peer-timeout', { ...route, seconds: Math.round(timeoutMs / 100) / 10 });
  if (isLate || error?.code === status.UNAVAILABLE)
    return refusal('peer-unreachable', { ...route, cause: CONNECTION_FAILURES[failure] });
  // grpc-js names the path only if the server does not know the path. See `callPath`.
  if (error?.code === status.UNIMPLEMENTED && unversionedPath(details) !== details)
    return refusal('protocol-mismatch', route);
  return refusal('peer-call-failed', { node: route.node, error: details });
}

type PeerMethods = MethodsOf<PeerHandlers>;
/** The names of the unary methods of the Peer service in proto/peer.proto. */
export type PeerCallName = {
  [Name in keyof PeerMethods]: PeerMethods[Name] extends handleUnaryCall<infer _Q, infer _A> ? Name : never;
}[keyof PeerMethods];
/** The request type of a unary Peer method. `PeerReply` is the matching response type. */
export type PeerRequest<Name extends PeerCallName> =
  PeerDefinition[Name] extends MethodDefinition<infer Request, infer _R, infer _Q, infer _A>
    ? Request
    : never;
export type PeerReply<Name extends PeerCallName> =
  PeerDefinition[Name] extends MethodDefinition<infer _R, infer _P, infer _Q, infer Reply> ? Reply : never;

/** Decodes the refusal in a reply. Returns undefined if the reply reports success. */
export function refusalIn(reply: { readonly refusal?: RefusalMessage | null }): Refusal | undefined {
  const message = reply.refusal?.message ?? '';
  if (message === '') return undefined;
  const runnable = Number(reply.refusal?.runnable ?? 0);
  return {
    ...decodeRefusal({ ...reply.refusal, message }),
    ...(runnable > 0 ? { facts: { runnable } } : {}),
  };
}

/** Encodes a refusal for a reply. Undefined becomes null, which means success. */
export function toRefusalMessage(refusal: Refusal | undefined): RefusalMessage | null {
  return refusal === undefined
    ? null
    : {
        kind: refusal.kind,
        code: refusal.code,
        message: refusal.message,
        detail: refusal.detail,
        runnable: Number(refusal.facts?.runnable ?? 0),
      };
}

/** Returns the refusal for a failed call or the refusal inside the reply, or undefined on success. */
export function refusalOfResult(result: Result<Pick<Outcome__Output, 'refusal'>>): Refusal | undefined {
  return result.ok ? refusalIn(result.value) : result.error;
}

/**
 * Returns the reply of a successful call.
 *
 * @throws {RefusalError} if the call failed or the peer refused
 */
export function unwrapReply<Reply extends Pick<Outcome__Output, 'refusal'>>(result: Result<Reply>): Reply {
  const refusal = refusalOfResult(result);
  if (refusal !== undefined) throw new RefusalError(refusal);
  return (result as Ok<Reply>).value;
}
