// Makes this machine a node of a cluster without a token: it asks the first node, shows the number that it is given,
// and waits until root there has decided.
import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { cpus, networkInterfaces, totalmem } from 'node:os';
import type { AskReply__Output, AskRequest, JoinClient, JoinReply__Output } from '../../proto';
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import { requestCertificate } from '../cluster/certificates';
import { nodeIdOf } from '../cluster/member-names';
import { call, refusalIn } from '../cluster/peer-client';
import type { Config } from '../config/config';
import { attempt } from '../linux/proc/proc';
import { obstacleIn, type NodeWish } from './init-cluster';
import { dial, recognise, settle, type Seed } from './join-cluster';
import { answer, sealKey } from './sealed-key';
import { alreadyNode, readIfThere, writePrivately, type NodePlaces } from './node-files';

const FIRMWARE = '/sys/class/dmi/id';
const FAR_OFF_MS = 60_000;
const PROVE_LIMIT_MS = 10_000;
const ISSUED_AFTER_MS = 3_600_000; // its certificate holds from an hour before it was made

/** What is done here while the machine waits. */
export interface Meanwhile {
  /** Is told the number by which root lets this machine in. */
  readonly show: (number: string) => void;
  /** Sets the clock where it is far off; undefined: it stays as it is. */
  readonly setTime: ((timeMs: number) => void) | undefined;
  /** Registers of its TPM that say what was started: by them it can be remembered. Undefined: nothing says it. */
  readonly registers?: string | undefined;
}

/** `authority`: the SHA-256 of its certificate in base64url, by which this machine knows the cluster. */
export async function askCluster(
  places: NodePlaces,
  seed: Seed,
  authority: string,
  wish: Omit<NodeWish, 'address'> & { readonly address: string | undefined },
  meanwhile: Meanwhile,
): Promise<Result<Config['node']>> {
  const obstacle = alreadyNode(places) ?? obstacleIn({ ...wish, address: wish.address ?? 'unknown' });
  if (obstacle !== undefined) return { ok: false, error: obstacle };
  const server = await recognise(seed, Buffer.from(authority, 'base64url'), '--authority names');
  if (!server.ok) return server;
  const { caPem, certificate, localAddress } = server.value;
  const then = timeWithin(certificate, caPem, Date.now());
  if (then !== undefined && meanwhile.setTime === undefined)
    return legacyRefuse(
      'failed',
      `the clock of this machine says ${new Date().toISOString()}, when the certificate of ${seed.host} does not hold: set it, or let --set-clock do it`,
    );
  if (then !== undefined) meanwhile.setTime?.(then);
  const asked = { ...wish, address: wish.address ?? localAddress };
  const { requestPem, keyPem } = await requestCertificate(readIfThere(places.joiningKey));
  writePrivately(places.joiningKey, keyPem);
  const { registers } = meanwhile;
  const sealedKey = registers === undefined ? {} : await sealKey(registers);
  const said = { request: requestPem, ...asked, ...describeMachine(localAddress), ...sealedKey };
  const joined = await waitFor(seed, caPem, said, meanwhile);
  return joined.ok ? settle(places, joined.value, { ...asked, tasks: false }, caPem, keyPem) : joined;
}

async function waitFor(
  seed: Seed,
  caPem: string,
  said: AskRequest,
  { show, setTime }: Meanwhile,
): Promise<Result<JoinReply__Output>> {
  const client = dial(seed, caPem, (_host, { subject }) =>
    nodeIdOf(subject.CN) === 1 ? undefined : new Error('that is not the first node'),
  );
  const replies = client.ask(said);
  let isThere = false;
  const joined = await new Promise<JoinReply__Output | undefined>((resolve) => {
    replies.on('data', (reply: AskReply__Output) => {
      isThere = true;
      if (Math.abs(reply.timeMs - Date.now()) > FAR_OFF_MS) setTime?.(reply.timeMs);
      if (reply.joined !== null) return resolve(reply.joined);
      void prove(client, reply, said.request ?? '').then(() => show(reply.number));
    });
    replies.on('error', () => resolve(undefined)).on('end', () => resolve(undefined));
  });
  client.close();
  if (joined === undefined)
    return legacyRefuse(
      'unreachable',
      isThere
        ? `the first node at ${seed.host} has gone before it answered: ask again`
        : `${seed.host}:${seed.port} cannot be spoken to: it is not the first node of the cluster that --authority names, or it is gone`,
    );
  const refusal = refusalIn(joined);
  return refusal === undefined ? ok(joined) : { ok: false, error: refusal };
}

// Where the machine is remembered the first node lets it in by that, before anybody is shown a number.
async function prove(client: JoinClient, reply: AskReply__Output, requestPem: string): Promise<void> {
  const signature = reply.sealed === '' ? undefined : await answer(reply, requestPem);
  if (signature === undefined) return;
  const { number } = reply;
  await call((options, done) => client.prove({ number, signature }, options, done), PROVE_LIMIT_MS, 'node 1');
}

/**
 * When it is at least, where the clock (`nowMs`) is outside the time in which the first node's certificate holds;
 * undefined: it may be right, or that is no certificate to go by.
 */
export function timeWithin(certificate: X509Certificate, caPem: string, nowMs: number): number | undefined {
  const authority = new X509Certificate(caPem);
  const [sinceMs, untilMs] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
  const isIssued = certificate.checkIssued(authority) && certificate.verify(authority.publicKey);
  return !isIssued || (nowMs >= sinceMs && nowMs <= untilMs) ? undefined : sinceMs + ISSUED_AFTER_MS;
}

/** Sets the clock of this machine. */
export function setSystemTime(timeMs: number): void {
  spawnSync('date', ['-s', `@${Math.floor(timeMs / 1000)}`], { stdio: 'ignore' });
}

function describeMachine(address: string): Pick<AskRequest, 'mac' | 'product' | 'model' | 'cpus' | 'memory'> {
  const cards = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  const read = (name: string): string =>
    attempt(() => readFileSync(`${FIRMWARE}/${name}`, 'utf8').trim()) ?? '';
  return {
    mac: cards.find((card) => card.address === address)?.mac ?? '',
    product: read('product_uuid'),
    model: `${read('sys_vendor')} ${read('product_name')}`.trim(),
    cpus: cpus().length,
    memory: totalmem(),
  };
}
