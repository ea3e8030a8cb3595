// By what a machine that keeps nothing is known again: a key that its TPM has sealed, and opens on no other machine, nor after
// another start than the one before it was sealed. The first node keeps the sealed text, which is no secret, and the key's public half.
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
  /** The public half: Ed25519, 32 bytes in base64url. */
  readonly publicKey: string;
}

/** What is to be signed with it: it is new each time, so that no answer is of use twice. */
export interface Challenge {
  readonly sealedKey: string;
  readonly nonce: string;
}

const MAX_SEALED_LENGTH = 4096; // systemd needs 1000
const KEY = /^[\w-]{43}$/;
const TPM_TIMEOUT_MS = 30_000; // some take seconds
const run = promisify(execFile);

/** `registers`: those of the TPM that say what was started, such as 4+8+9. Undefined: no TPM does it. */
export async function sealKey(registers: string): Promise<SealedKey | undefined> {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const text = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const sealedKey = await runSystemdCreds(['encrypt', '--with-key=tpm2', `--tpm2-pcrs=${registers}`], text);
  return sealedKey === undefined
    ? undefined
    : { sealedKey, publicKey: publicKey.export({ format: 'jwk' }).x ?? '' };
}

/** Undefined: the TPM of this machine does not open it, after this start. `requestPem`: by which it asks to join. */
export async function answerChallenge(challenge: Challenge, requestPem: string): Promise<Buffer | undefined> {
  const unsealed = await runSystemdCreds(['decrypt'], challenge.sealedKey);
  return attempt(() => signChallenge(challenge, requestPem, createPrivateKey(unsealed ?? '')));
}

/** For the request as well: what it brings is a certificate for the key in that, which nobody else has. */
export function signChallenge({ nonce }: Challenge, requestPem: string, key: KeyObject): Buffer {
  return sign(null, signedPayload(nonce, requestPem), key);
}

export function verifyChallengeSignature(
  signature: Buffer,
  nonce: string,
  requestPem: string,
  key: string,
): boolean {
  const publicKey = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x: key } });
  return verify(null, signedPayload(nonce, requestPem), publicKey, signature);
}

/** Whether a machine has sent one; anybody can send anything. */
export function isSealedKey({ sealedKey, publicKey }: SealedKey): boolean {
  return sealedKey !== '' && sealedKey.length <= MAX_SEALED_LENGTH && KEY.test(publicKey);
}

function signedPayload(nonce: string, requestPem: string): Buffer {
  return Buffer.from(JSON.stringify(['krg remembered machine', nonce, requestPem]));
}

// Not synchronously: the first node takes who is silent for seconds for gone.
async function runSystemdCreds(args: readonly string[], input: string): Promise<string | undefined> {
  const running = run('systemd-creds', [...args, '--name=krg', '-', '-'], { timeout: TPM_TIMEOUT_MS });
  running.child.stdin?.on('error', () => undefined).end(input); // its end says what is wrong
  return running.then(
    ({ stdout }) => stdout,
    () => undefined,
  );
}
