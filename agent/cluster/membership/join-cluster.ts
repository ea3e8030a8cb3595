// Client side of `krgadm join` with a token: obtains a certificate from the cluster's CA node, and writes
// the files that make this machine a node. The token contains the fingerprint of the cluster's certificate
// authority (CA), so the client authenticates the server before sending any data.
import { credentials } from '@grpc/grpc-js';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, PeerCertificate, TLSSocket } from 'node:tls';
import type { JoinClient, JoinReply__Output } from '../../../proto';
import { createGatedClient } from '../rpc/gate';
import { ok, refuse, refused, type Result } from '../../../proto/errors';
import { createSigningRequest } from '../rpc/certificates';
import type { Config } from '../../platform/config/config';
import { validateNodeOptions, type NodeOptions } from './init-cluster';
import { fingerprintOf, parseMemberCertificate, type Member } from '../rpc/member-certificate';
import {
  checkCanBecomeNode,
  isRootlessAuthority,
  type NodePaths,
  readIfExists,
  writeNode,
  writePrivateFile,
} from './node-files';
import { commonNameIn, memberOf, fullNodeIdOf } from '../rpc/member-names';
import { probe } from '../rpc/probe';
import { agentVersion } from '../../platform/daemon/version';
import { explainConnectionFailure, findClockProblem, type Seed } from './join-diagnosis';
import { Roster } from '../rpc/roster';
import { callWithDeadline, refusalIn } from '../rpc/peer-client';
import { deriveTokenKey, computeProof, parseToken, type Token } from './token-format';

const CONNECT_TIMEOUT_MS = 5000;
const JOIN_TIMEOUT_MS = 15_000;
const AGENT_PORT_TIMEOUT_MS = 1500; // the probe only refines an error message

/** A server whose certificate chain contains the expected CA certificate. */
interface IdentifiedServer {
  readonly caPem: string;
  /** The server's own certificate, which the CA has issued. Its validity period has not been checked. */
  readonly certificate: X509Certificate;
  /** This machine's address on the connection to the server. */
  readonly localAddress: string;
}

/**
 * Joins a cluster with a token, and writes this node's certificate and configuration. The node's address
 * defaults to the local address of the connection to the seed.
 */
export async function joinCluster(
  paths: NodePaths,
  seed: Seed,
  tokenText: string,
  options: Omit<NodeOptions, 'address'> & { readonly address: string | undefined },
): Promise<Result<Config['node']>> {
  const problem =
    checkCanBecomeNode(paths) ?? validateNodeOptions({ ...options, address: options.address ?? 'unknown' });
  if (problem !== undefined) return { ok: false, error: problem };
  const token = parseToken(tokenText);
  if (token === undefined) return refuse('malformed-token');
  const server = await identifyServer(seed, token.authority, 'the token');
  if (!server.ok) return server;
  const clockProblem = findClockProblem(server.value.certificate, seed.host, Date.now());
  if (clockProblem !== undefined) return refused(clockProblem);
  const isRootlessCluster = isRootlessAuthority(server.value.caPem);
  if (isRootlessCluster && paths.isSystemWide) return refuse('cluster-is-rootless');
  const resolved = {
    ...options,
    address: options.address ?? server.value.localAddress,
    tasks: !isRootlessCluster && !paths.isSystemWide,
  };
  const { requestPem, keyPem } = await createSigningRequest(readIfExists(paths.joiningKey));
  writePrivateFile(paths.joiningKey, keyPem);
  const reply = await sendJoinRequest(seed, server.value.caPem, token, { ...resolved, requestPem });
  return reply.ok ? installJoinReply(paths, reply.value, resolved, server.value.caPem, keyPem) : reply;
}

/**
 * Fetches the server's certificate chain, and checks that the server is the join port of a member of the
 * expected cluster. Sends nothing.
 *
 * @param authority the SHA-256 fingerprint of the CA certificate
 * @param authoritySource a phrase for the error message that says where the fingerprint came from
 */
export async function identifyServer(
  seed: Seed,
  authority: Buffer,
  authoritySource: string,
): Promise<Result<IdentifiedServer>> {
  const { socket, failure } = await probe(seed.host, seed.port);
  if (socket === undefined) {
    const node = failure === 'dns' ? undefined : await findAgentBeside(seed, authority);
    return refused(explainConnectionFailure(seed, failure, node));
  }
  const localAddress = (socket.localAddress ?? '').replace(/^::ffff:/, '');
  const { certificate, ca, member } = takeChain(socket, authority);
  if (certificate === undefined || memberOf(commonNameIn(certificate.subject)) === undefined)
    return refuse('join-wrong-service', { ...seed, error: 'another TLS server listens there' });
  if (ca === undefined || member === undefined)
    return refuse('wrong-cluster', { ...seed, source: authoritySource });
  if (member.port === seed.port) return refuse('join-agent-port', { ...seed, node: member.name });
  return ok({ caPem: ca.toString(), certificate, localAddress });
}

// Returns the name of the member whose agent port is just below the join port, if there is one.
async function findAgentBeside({ host, port }: Seed, authority: Buffer): Promise<string | undefined> {
  const { socket } = await probe(host, port - 1, undefined, AGENT_PORT_TIMEOUT_MS);
  return socket && takeChain(socket, authority).member?.name;
}

// Reads the server's certificates and closes the connection. `member` is set if the expected CA is in the
// chain and has issued the server's certificate.
function takeChain(
  socket: TLSSocket,
  authority: Buffer,
): { certificate: X509Certificate | undefined; ca: X509Certificate | undefined; member: Member | undefined } {
  const chain = chainOf(socket.getPeerCertificate(true)).map((der) => new X509Certificate(der));
  socket.destroy();
  const [certificate] = chain;
  const ca = chain.find((candidate) => fingerprintOf(candidate).equals(authority));
  return { certificate, ca, member: certificate && ca && parseMemberCertificate(certificate.toString(), ca) };
}

function chainOf(leaf: DetailedPeerCertificate): Buffer[] {
  const chain: Buffer[] = [];
  for (
    let next: DetailedPeerCertificate | undefined = leaf;
    next?.raw !== undefined && chain.length < 4;
    next = next.issuerCertificate === next ? undefined : next.issuerCertificate
  )
    chain.push(next.raw);
  return chain;
}

/**
 * Creates a client for the Join service. OpenSSL accepts only a server certificate that the given CA has
 * issued.
 *
 * @param usesKeepalive whether to detect a dead server with pings. A call with a deadline needs no pings, and
 *   they would end the call early when the CA node is merely busy.
 */
export function createJoinClient(
  { host, port }: Seed,
  caPem: string,
  checkServerIdentity: (host: string, certificate: PeerCertificate) => Error | undefined,
  usesKeepalive = true,
): JoinClient {
  return createGatedClient(
    'Join',
    'other',
    `${host}:${port}`,
    credentials.createSsl(Buffer.from(caPem), null, null, { checkServerIdentity }),
    {
      'grpc.ssl_target_name_override': 'krg-node-1',
      'grpc.enable_http_proxy': 0,
      'grpc.service_config_disable_resolution': 1,
      ...(usesKeepalive ? { 'grpc.keepalive_time_ms': 4000, 'grpc.keepalive_timeout_ms': 3000 } : {}),
    },
  );
}

async function sendJoinRequest(
  seed: Seed,
  caPem: string,
  token: Token,
  claim: NodeOptions & { readonly requestPem: string; readonly tasks: boolean },
): Promise<Result<JoinReply__Output>> {
  let serverFingerprint: Buffer = Buffer.alloc(0);
  let rejection: Error | undefined;
  const checkServerIdentity = (_host: string, certificate: PeerCertificate): Error | undefined => {
    serverFingerprint = fingerprintOf(new X509Certificate(certificate.raw));
    if (fullNodeIdOf(certificate.subject.CN) === undefined)
      rejection = new Error('the certificate does not belong to a full node');
    return rejection;
  };
  const client = createJoinClient(seed, caPem, checkServerIdentity, false);
  const endpoint = `${seed.host}:${seed.port}`;
  try {
    // Connect first, because the proof that this machine knows the token covers the fingerprint of the
    // certificate that the server presents.
    await new Promise<void>((resolve, reject) =>
      client.waitForReady(Date.now() + CONNECT_TIMEOUT_MS, (error) =>
        error === undefined ? resolve() : reject(error),
      ),
    );
    const proof = computeProof(deriveTokenKey(token.secret), serverFingerprint, claim);
    const { requestPem, name, address, port: ownPort, tasks: rootless } = claim;
    const machine = { timeMs: Date.now(), version: agentVersion() };
    const reply = await callWithDeadline<JoinReply__Output>(
      (options, done) =>
        client.join(
          { token: token.id, proof, csr: requestPem, name, address, port: ownPort, rootless, ...machine },
          options,
          done,
        ),
      JOIN_TIMEOUT_MS,
      { from: name, node: 'the CA node', endpoint },
    );
    if (!reply.ok) return reply;
    const refusal = refusalIn(reply.value);
    return refusal === undefined ? reply : { ok: false, error: refusal };
  } catch (error) {
    return refuse('join-handshake-failed', { endpoint, error: (rejection ?? (error as Error)).message });
  } finally {
    client.close();
  }
}

/**
 * Validates the reply to a join request, and writes the node's configuration, keys and initial roster.
 * Validation matters because these files give the cluster control of this machine.
 */
export function installJoinReply(
  paths: NodePaths,
  { id, certificate, roster, users }: JoinReply__Output,
  options: NodeOptions & { readonly tasks: boolean },
  caPem: string,
  keyPem: string,
): Result<Config['node']> {
  const authority = new X509Certificate(caPem);
  const member = parseMemberCertificate(certificate, authority);
  if (
    member?.id !== id ||
    options.tasks !== (member.owner !== undefined) ||
    !new X509Certificate(certificate).checkPrivateKey(createPrivateKey(keyPem))
  )
    return refuse('join-certificate-invalid');
  const node = { id, name: options.name, address: options.address, port: options.port };
  const setup = { caPem, certPem: certificate, keyPem, users };
  writeNode(paths, node, setup);
  new Roster(paths.lib, caPem).merge(roster ?? {});
  return ok(node);
}
