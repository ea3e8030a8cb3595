// Client side of joining without a token, as netbooted machines do. The machine sends a request to the
// cluster's CA node, displays the approval code from the reply, and waits for root on the CA node to
// approve or deny the request. join-requests.ts is the server side.
import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { cpus, networkInterfaces, totalmem } from 'node:os';
import type { ApprovalReply__Output, ApprovalRequest, JoinClient, JoinReply__Output } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';
import { createSigningRequest } from '../rpc/certificates';
import { fullNodeIdOf } from '../rpc/member-names';
import { callWithDeadline, refusalIn } from '../rpc/peer-client';
import type { Config } from '../../platform/config/config';
import { attempt } from '../../platform/linux/proc/proc';
import { validateNodeOptions, type NodeOptions } from './init-cluster';
import { createJoinClient, identifyServer, installJoinReply } from './join-cluster';
import { CERTIFICATE_BACKDATE_MS, type Seed } from './join-diagnosis';
import { answerChallenge, sealKey } from './sealed-key';
import { checkCanBecomeNode, readIfExists, writePrivateFile, type NodePaths } from './node-files';
import { isIssuedBy } from '../rpc/member-certificate';

const DMI_DIRECTORY = '/sys/class/dmi/id';
const MAX_CLOCK_SKEW_MS = 60_000;
const PROVE_TIMEOUT_MS = 10_000;

/** Hooks and options for the time during which the machine waits for approval. */
export interface JoinCallbacks {
  /** Displays the approval code that root must enter on the CA node. */
  readonly showCode: (number: string) => void;
  /** Sets the system clock if the clock is far off. Undefined leaves the clock unchanged. */
  readonly setTime: ((timeMs: number) => void) | undefined;
  /**
   * The TPM PCRs that measure the booted software, such as `4+8+9`. A key sealed to these PCRs lets the CA
   * node remember the machine. Undefined if no PCRs measure the boot.
   */
  readonly registers?: string | undefined;
}

/**
 * Requests to join, waits for the decision, and writes the node's files if the request is approved.
 *
 * @param authority the base64url SHA-256 fingerprint of the cluster's CA certificate, which authenticates the
 *   server
 */
export async function requestJoin(
  paths: NodePaths,
  seed: Seed,
  authority: string,
  options: Omit<NodeOptions, 'address'> & { readonly address: string | undefined },
  callbacks: JoinCallbacks,
): Promise<Result<Config['node']>> {
  const problem =
    checkCanBecomeNode(paths) ?? validateNodeOptions({ ...options, address: options.address ?? 'unknown' });
  if (problem !== undefined) return { ok: false, error: problem };
  const server = await identifyServer(seed, Buffer.from(authority, 'base64url'), '--authority');
  if (!server.ok) return server;
  const { caPem, certificate, localAddress } = server.value;
  const correctedTimeMs = clockCorrectionMs(certificate, caPem, Date.now());
  if (correctedTimeMs !== undefined && callbacks.setTime === undefined)
    return refuse('clock-outside-certificate', { now: new Date().toISOString(), host: seed.host });
  if (correctedTimeMs !== undefined) callbacks.setTime?.(correctedTimeMs);
  const resolved = { ...options, address: options.address ?? localAddress };
  const { requestPem, keyPem } = await createSigningRequest(readIfExists(paths.joiningKey));
  writePrivateFile(paths.joiningKey, keyPem);
  const { registers } = callbacks;
  const sealedKey = registers === undefined ? {} : await sealKey(registers);
  const request = { csr: requestPem, ...resolved, ...describeMachine(localAddress), ...sealedKey };
  const joined = await awaitApproval(seed, caPem, request, callbacks);
  return joined.ok
    ? installJoinReply(paths, joined.value, { ...resolved, tasks: false }, caPem, keyPem)
    : joined;
}

async function awaitApproval(
  seed: Seed,
  caPem: string,
  request: ApprovalRequest,
  { showCode, setTime }: JoinCallbacks,
): Promise<Result<JoinReply__Output>> {
  const client = createJoinClient(seed, caPem, (_host, { subject }) =>
    fullNodeIdOf(subject.CN) === undefined
      ? new Error('the certificate does not belong to a full node')
      : undefined,
  );
  const replies = client.requestApproval(request);
  let hasReplied = false;
  let error = 'the server closed the connection';
  const joined = await new Promise<JoinReply__Output | undefined>((resolve) => {
    replies.on('data', (reply: ApprovalReply__Output) => {
      hasReplied = true;
      if (Math.abs(reply.timeMs - Date.now()) > MAX_CLOCK_SKEW_MS) setTime?.(reply.timeMs);
      if (reply.joined !== null) return resolve(reply.joined);
      void proveTpmIdentity(client, seed, reply, request.csr ?? '').then(() => showCode(reply.approvalCode));
    });
    replies.on('error', ({ message }: Error) => {
      error = /Last error: (?:Error: )?(.*?)(?:\. Resolution note|$)/.exec(message)?.[1] ?? message;
      resolve(undefined);
    });
    replies.on('end', () => resolve(undefined));
  });
  client.close();
  if (joined === undefined)
    return hasReplied
      ? refuse('join-request-disconnected', { host: seed.host })
      : refuse('join-request-not-sent', { ...seed, error });
  const refusal = refusalIn(joined);
  return refusal === undefined ? ok(joined) : { ok: false, error: refusal };
}

// Answers the TPM challenge if the CA node remembers this machine. A valid answer replaces root's manual
// approval.
async function proveTpmIdentity(
  client: JoinClient,
  { host, port }: Seed,
  reply: ApprovalReply__Output,
  requestPem: string,
): Promise<void> {
  const signature = reply.sealedKey === '' ? undefined : await answerChallenge(reply, requestPem);
  if (signature === undefined) return;
  const { approvalCode } = reply;
  await callWithDeadline(
    (options, done) => client.attest({ approvalCode, signature }, options, done),
    PROVE_TIMEOUT_MS,
    { from: 'this machine', node: 'the CA node', endpoint: `${host}:${port}` },
  );
}

/**
 * Detects a wrong local clock by comparing `nowMs` with the validity period of the CA node's certificate.
 *
 * @returns the certificate's issue time, a lower bound for the real time, if `nowMs` is outside the period;
 *   undefined if the clock is plausible or the CA did not issue the certificate
 */
export function clockCorrectionMs(
  certificate: X509Certificate,
  caPem: string,
  nowMs: number,
): number | undefined {
  const authority = new X509Certificate(caPem);
  const [validFromMs, expiresMs] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
  const isIssued = isIssuedBy(authority, certificate);
  return !isIssued || (nowMs >= validFromMs && nowMs <= expiresMs)
    ? undefined
    : validFromMs + CERTIFICATE_BACKDATE_MS;
}

/** Sets the system clock to a Unix time. Failures are ignored. */
export function setSystemTime(timeMs: number): void {
  spawnSync('date', ['-s', `@${Math.floor(timeMs / 1000)}`], { stdio: 'ignore' });
}

function describeMachine(
  address: string,
): Pick<ApprovalRequest, 'mac' | 'productUuid' | 'model' | 'cpus' | 'memoryBytes'> {
  const interfaces = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const read = (name: string): string =>
    attempt(() => readFileSync(`${DMI_DIRECTORY}/${name}`, 'utf8').trim()) ?? '';
  return {
    mac: interfaces.find((entry) => entry.address === address)?.mac ?? '',
    productUuid: read('product_uuid'),
    model: `${read('sys_vendor')} ${read('product_name')}`.trim(),
    cpus: cpus().length,
    memoryBytes: totalmem(),
  };
}
