// Examines the other nodes for `krgadm doctor`. Connects to each node directly, so the local agent need not
// run, and calls Diagnose (diagnose-service.ts) with this node's certificate.
//
// The call is made over the probe's connection instead of through grpc-js, which would refuse a certificate
// that only appears invalid because of the clock skew that the call is meant to measure.
import { X509Certificate } from 'node:crypto';
import { connect } from 'node:http2';
import { createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';
import type { Diagnosis__Output } from '../../../proto';
import { FrameFilter } from '../../cluster/rpc/frame-filter';
import { decodeMessage } from '../../cluster/rpc/gate';
import { isConnectionFailure } from '../../../proto/connection-failure';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import type { TlsFiles } from '../../cluster/rpc/peer-client';
import { isCertificateOf, probe, PROBE_TIMEOUT_MS } from '../../cluster/rpc/probe';
import { TLS_PARAMETERS } from '../../cluster/rpc/tls-parameters';
import { comparableAccounts } from './accounts';
import type { CallFailure, PeerAnswer, PeerFacts } from './facts';
import { validityOf } from './gather-machine';

// The other node's probe has one timeout for the connection and one for the handshake.
const CALL_TIMEOUT_MS = 2 * PROBE_TIMEOUT_MS + 2000;
// Each called node connects back, and this node's agent accepts only 64 handshakes at a time.
const MAX_CONCURRENT_CALLS = 52;
const MAX_REPLY_BYTES = 512 << 10;
const GRPC_HEADER_BYTES = 5;
const DIAGNOSE_PATH = '/krg.Peer/Diagnose';

type Limiter = <T>(work: () => Promise<T>) => Promise<T>;

/**
 * Examines all nodes. The connections are opened concurrently, so any number of dead nodes costs one timeout.
 */
export function gatherPeers(nodes: readonly ClusterNode[], tls: TlsFiles): Promise<PeerFacts[]> {
  const credentials = {
    context: createSecureContext({ ca: tls.ca, cert: tls.cert, key: tls.key, ...TLS_PARAMETERS }),
    authority: new X509Certificate(tls.ca),
  };
  const limit = createLimiter(MAX_CONCURRENT_CALLS);
  return Promise.all(
    nodes.map(async (node) => {
      const { name, address, port } = node;
      return { name, address, port, ...(await examine(node, credentials, limit)) };
    }),
  );
}

async function examine(
  node: ClusterNode,
  credentials: { readonly context: SecureContext; readonly authority: X509Certificate },
  limit: Limiter,
): Promise<Pick<PeerFacts, 'failure' | 'certificate' | 'answer'>> {
  const { socket, failure } = await probe(node.address, node.port, credentials.context);
  if (socket === undefined) return { failure };
  try {
    const presented = socket.getPeerX509Certificate();
    if (presented === undefined || !isCertificateOf(node, presented, credentials.authority))
      return { failure: 'wrong-certificate' };
    const certificate = validityOf(presented);
    const answer = await limit(() => callDiagnose(socket));
    return typeof answer === 'string' ? { certificate, failure: answer } : { certificate, answer };
  } finally {
    socket.destroy();
  }
}

function createLimiter(max: number): Limiter {
  let running = 0;
  const waiting: (() => void)[] = [];
  return async (work) => {
    if (running < max) running += 1;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      return await work();
    } finally {
      const next = waiting.shift();
      if (next === undefined) running -= 1;
      else next();
    }
  };
}

// In TLS 1.3 the client finishes the handshake first. A server that rejects the client's certificate
// shows only as a connection that closes before the server has sent anything.
function callDiagnose(socket: TLSSocket): Promise<PeerAnswer | CallFailure> {
  if (socket.destroyed) return Promise.resolve('rejected');
  let timer: NodeJS.Timeout | undefined;
  return new Promise<PeerAnswer | CallFailure>((resolve) => {
    timer = setTimeout(() => resolve('no-answer'), CALL_TIMEOUT_MS);
    let brokenAs: CallFailure = 'rejected';
    const onBroken = (): void => resolve(brokenAs);
    const session = connect('https://krg', {
      createConnection: () => new FrameFilter(socket, 'server'),
      maxReservedRemoteStreams: 0,
    });
    session.on('error', onBroken).on('close', onBroken);
    session.once('remoteSettings', () => (brokenAs = 'no-answer'));
    const sentMs = Date.now();
    const stream = session.request({
      ':method': 'POST',
      ':path': DIAGNOSE_PATH,
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    let reply = Buffer.alloc(0);
    stream.on('data', (chunk: Buffer) => {
      if (reply.length + chunk.length > MAX_REPLY_BYTES) resolve('invalid-answer');
      else reply = Buffer.concat([reply, chunk]);
    });
    stream.on('error', onBroken);
    stream.on('end', () => resolve(reply.length === 0 ? brokenAs : decodeAnswer(reply, sentMs, Date.now())));
    stream.end(Buffer.alloc(GRPC_HEADER_BYTES)); // an empty message
  }).finally(() => clearTimeout(timer));
}

// The clock skew is computed as in NTP (RFC 5905, section 8).
function decodeAnswer(frame: Buffer, sentMs: number, returnedMs: number): PeerAnswer | CallFailure {
  const bytes = frame.subarray(GRPC_HEADER_BYTES);
  const decoded = decodeMessage(DIAGNOSE_PATH, 'response', bytes, 'other');
  if ('problem' in decoded) return 'invalid-answer';
  const { version, protocol, receivedMs, repliedMs, returnFailure, users, groups } =
    decoded.message as Diagnosis__Output;
  if (version === '' || repliedMs < receivedMs) return 'invalid-answer';
  const cause = isConnectionFailure(returnFailure) ? returnFailure : 'other';
  return {
    version,
    protocol: Math.max(protocol, 1), // krg 0.1.0 states none
    skewMs: (receivedMs - sentMs + (repliedMs - returnedMs)) / 2,
    uncertaintyMs: Math.max(0, returnedMs - sentMs - (repliedMs - receivedMs)) / 2,
    returnFailure: returnFailure === '' ? undefined : cause,
    users: comparableAccounts(users),
    groups: comparableAccounts(groups),
  };
}
