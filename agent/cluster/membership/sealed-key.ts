// TPM-based recognition of a diskless machine across reboots. The machine generates an Ed25519 key and seals
// the private key with its TPM, through systemd-creds. Only the same TPM can unseal the key, and only after
// booting the same software.
//
// The CA node, which holds the cluster's certificate authority, stores the sealed key (no secret) and the
// public key. After a reboot, the machine receives the sealed key, unseals the key, and signs a challenge.
import { execFile } from 'node:child_process';
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  sign,
  verify,
  type KeyObject,
} from 'node:crypto';
import { promisify } from 'node:util';
import { attempt } from '../../platform/linux/proc/proc';

export interface SealedKey {
  readonly sealedKey: string;
  /** The Ed25519 public key: 32 bytes in base64url. */
  readonly publicKey: string;
}

/**
 * The CA node's challenge to a remembered machine. The nonce is new for each request, which prevents
 * replay.
 */
export interface Challenge {
  readonly sealedKey: string;
  readonly nonce: string;
}

const MAX_SEALED_LENGTH = 4096; // systemd-creds produces about 1000 characters
const KEY = /^[\w-]{43}$/;
const TPM_TIMEOUT_MS = 30_000; // some TPMs take seconds
const run = promisify(execFile);

/**
 * Generates a key pair and seals the private key with the TPM.
 *
 * @param registers the PCRs that measure the booted software, such as `4+8+9`
 * @returns undefined if sealing fails, for example on a machine without a TPM
 */
export async function sealKey(registers: string): Promise<SealedKey | undefined> {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const text = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const sealedKey = await runSystemdCreds(['encrypt', '--with-key=tpm2', `--tpm2-pcrs=${registers}`], text);
  return sealedKey === undefined
    ? undefined
    : { sealedKey, publicKey: publicKey.export({ format: 'jwk' }).x ?? '' };
}

/**
 * Unseals the key and signs the challenge.
 *
 * @param requestPem the certificate signing request with which this machine is joining
 * @returns undefined if this machine's TPM cannot unseal the key in the current boot
 */
export async function answerChallenge(challenge: Challenge, requestPem: string): Promise<Buffer | undefined> {
  const unsealed = await runSystemdCreds(['decrypt'], challenge.sealedKey);
  return attempt(() => signChallenge(challenge, requestPem, createPrivateKey(unsealed ?? '')));
}

/**
 * Signs the nonce together with the certificate signing request. The signature can therefore obtain only a
 * certificate for the key in that request, which no other machine has.
 */
export function signChallenge({ nonce }: Challenge, requestPem: string, key: KeyObject): Buffer {
  return sign(null, signedPayload(nonce, requestPem), key);
}

/** Verifies a signature from `signChallenge`. `key` is the Ed25519 public key in base64url. */
export function verifyChallengeSignature(
  signature: Buffer,
  nonce: string,
  requestPem: string,
  key: string,
): boolean {
  const publicKey = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x: key } });
  return verify(null, signedPayload(nonce, requestPem), publicKey, signature);
}

/** Returns whether a machine's input has the form of a sealed key and a public key. */
export function isSealedKey({ sealedKey, publicKey }: SealedKey): boolean {
  return sealedKey !== '' && sealedKey.length <= MAX_SEALED_LENGTH && KEY.test(publicKey);
}

function signedPayload(nonce: string, requestPem: string): Buffer {
  return Buffer.from(JSON.stringify(['krg remembered machine', nonce, requestPem]));
}

// Must be asynchronous: the CA node drops a client that misses keepalive pings for a few seconds, and a
// TPM can take that long.
async function runSystemdCreds(args: readonly string[], input: string): Promise<string | undefined> {
  const running = run('systemd-creds', [...args, '--name=krg', '-', '-'], { timeout: TPM_TIMEOUT_MS });
  running.child.stdin?.on('error', () => undefined).end(input); // the exit status reports the failure
  return running.then(
    ({ stdout }) => stdout,
    () => undefined,
  );
}
