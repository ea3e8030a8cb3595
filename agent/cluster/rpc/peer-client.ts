// Calling other agents: promises with deadlines, failures as refusals with one sentence. Knows no request in
// particular.
import {
  credentials,
  loadPackageDefinition,
  status,
  type ChannelCredentials,
  type handleUnaryCall,
  type ServiceError,
} from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/proto-loader';
import { createSecureContext, type PeerCertificate, type SecureContext } from 'node:tls';
import {
  ok,
  packageDefinition,
  RefusalError,
  type Ok,
  type Outcome__Output,
  type PeerClient,
  type PeerDefinition,
  type PeerHandlers,
  type PeerPackage,
  type Refusal,
  type RefusalMessage,
  type Result,
} from '../../../proto';
import { decodeRefusal, refusal, refused } from '../../../proto/errors';
import type { MethodsOf } from './handlers';
import { memberOf } from './member-names';

export interface TlsFiles {
  readonly ca: Buffer;
  readonly cert: Buffer;
  readonly key: Buffer;
  /** Whether a node does not belong to the cluster any more, whatever its certificate says. */
  readonly isRemoved?: (nodeId: number) => boolean;
}

/** How grpc-js calls back. */
export type UnaryCallback<Reply> = (error: ServiceError | null, reply?: Reply) => void;

const CLIENT_OPTIONS = {
  // While calls are open: a cut cable is noticed within the sum of these, not after TCP's minutes; one that
  // is put back within seconds, not at all. Whoever is called notices it by their silence (call-server.ts).
  'grpc.keepalive_time_ms': 4000,
  'grpc.keepalive_timeout_ms': 3000,
  'grpc.enable_channelz': 0, // statistics of every message, which nobody reads
  // a node that was restarted should be found again in well under a second
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1000,
  'grpc.use_local_subchannel_pool': 1, // a client made anew connects anew
  'grpc.enable_http_proxy': 0, // nodes are reached directly, whatever the environment says
  'grpc.service_config_disable_resolution': 1,
  'grpc.max_receive_message_length': 16 << 20,
  'grpc.max_send_message_length': 16 << 20,
} as const;

const contexts = new WeakMap<Buffer, SecureContext>();
let peerPackage: PeerPackage | undefined;

/**
 * One for all connections that show this certificate: OpenSSL reads a key for milliseconds, and a node dials all others
 * when it starts.
 */
export function clientContext({ ca, cert, key }: TlsFiles): SecureContext {
  const context = contexts.get(cert) ?? createSecureContext({ ca, cert, key });
  contexts.set(cert, context);
  return context;
}

/**
 * A client of one node's Peer service, with a connection of its own. The certificate must be that of this
 * very node id.
 */
export function createPeerClient(
  address: string,
  nodeId: number,
  tls: TlsFiles,
  options: Readonly<Record<string, number>> = {},
): PeerClient {
  peerPackage ??= loadPackageDefinition(packageDefinition) as unknown as PeerPackage;
  // The name sent in the handshake must not be an IP address (RFC 6066); it decides nothing, the id in the
  // certificate does.
  return new peerPackage.krg.Peer(address, peerCredentials(nodeId, tls), {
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

/** For TLS clients: an error unless the certificate is that of this node, and the node one of the cluster. */
export function certificateCheck(
  nodeId: number,
  tls: TlsFiles,
): (host: string, certificate: PeerCertificate) => Error | undefined {
  return (_host, certificate) => {
    const subject = certificate.subject.CN;
    if (tls.isRemoved?.(nodeId) === true) return new Error(`node ${nodeId} was removed from the cluster`);
    return memberOf(subject)?.id === nodeId
      ? undefined
      : new Error(`expected the certificate of node ${nodeId}, but received that of ${String(subject)}`);
  };
}

/**
 * Makes one call with a deadline in milliseconds; network trouble becomes the refusal "unreachable" naming
 * the node.
 */
export function callWithDeadline<Reply>(
  start: (options: { deadline: number }, done: UnaryCallback<Reply>) => unknown,
  timeoutMs: number,
  nodeName: string,
): Promise<Result<Reply>> {
  return new Promise((resolve) => {
    start({ deadline: Date.now() + timeoutMs }, (error, reply) => {
      if (error === null && reply !== undefined) resolve(ok(reply));
      else resolve(refused(callRefusal(error, nodeName, timeoutMs)));
    });
  });
}

/** A failed call in words for a person. */
export function describeCallError(error: ServiceError | null, nodeName: string, timeoutMs: number): string {
  if (error?.code === status.DEADLINE_EXCEEDED)
    return `${nodeName} did not answer within ${Math.round(timeoutMs / 100) / 10} s`;
  if (error?.code === status.UNAVAILABLE) return `${nodeName} cannot be reached`;
  return `the call to ${nodeName} failed: ${error?.details ?? 'no answer'}`;
}

/** The refusal for a failed call. `describeCallError` gives the cause alone, for use in other messages. */
export function callRefusal(error: ServiceError | null, node: string, timeoutMs: number): Refusal {
  if (error?.code === status.DEADLINE_EXCEEDED)
    return refusal('peer-timeout', { node, seconds: Math.round(timeoutMs / 100) / 10 });
  if (error?.code === status.UNAVAILABLE) return refusal('peer-unreachable', { node });
  return refusal('peer-call-failed', { node, error: error?.details ?? 'no answer' });
}

type PeerMethods = MethodsOf<PeerHandlers>;
/** The calls of the Peer service that have one answer, by the names they have in proto/peer.proto. */
export type PeerCallName = {
  [Name in keyof PeerMethods]: PeerMethods[Name] extends handleUnaryCall<infer _Q, infer _A> ? Name : never;
}[keyof PeerMethods];
/** What is sent with a call, and what its answer is. */
export type PeerRequest<Name extends PeerCallName> =
  PeerDefinition[Name] extends MethodDefinition<infer Request, infer _R, infer _Q, infer _A>
    ? Request
    : never;
export type PeerReply<Name extends PeerCallName> =
  PeerDefinition[Name] extends MethodDefinition<infer _R, infer _P, infer _Q, infer Reply> ? Reply : never;

/** The refusal a reply carries, if it carries one. */
export function refusalIn(reply: { readonly refusal?: RefusalMessage | null }): Refusal | undefined {
  const message = reply.refusal?.message ?? '';
  if (message === '') return undefined;
  const runnable = Number(reply.refusal?.runnable ?? 0);
  return {
    ...decodeRefusal({ ...reply.refusal, message }),
    ...(runnable > 0 ? { facts: { runnable } } : {}),
  };
}

/** A refusal as a message; undefined stays "done". */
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

/** The refusal in a reply, or the one that the call itself ended with. */
export function refusalOfResult(result: Result<Pick<Outcome__Output, 'refusal'>>): Refusal | undefined {
  return result.ok ? refusalIn(result.value) : result.error;
}

/** The reply of a peer that did what it was asked; throws the refusal (RefusalError) of one that did not. */
export function unwrapReply<Reply extends Pick<Outcome__Output, 'refusal'>>(result: Result<Reply>): Reply {
  const refusal = refusalOfResult(result);
  if (refusal !== undefined) throw new RefusalError(refusal);
  return (result as Ok<Reply>).value;
}
