// A checkpoint as it travels and lies on disks: a head of fixed length, signed with a key of the cluster, and
// the state behind it. No state is deserialised before both were found to be genuine.
import { createCipheriv, createHmac, hkdfSync, randomBytes, timingSafeEqual } from 'node:crypto';
import { versions } from 'node:process';
import { serialize } from 'node:v8';
import { ok, legacyRefuse, type Refused, type Result } from '../proto/errors';
import type { AnyCodec } from './define';
import { StateFormat } from './state';

const MAGIC = Buffer.from('krgtask\n');
const FORMAT = 1;
const SALT_BYTES = 16;
const MOST_AT_ONCE = 2 ** 30; // which OpenSSL takes
const AT = {
  magic: 0,
  format: 8,
  length: 16,
  incarnation: 24,
  salt: 32,
  tag: 48,
  bundle: 64,
  node: 96,
  v8: 128,
  hmac: 224,
} as const;
const TEXT_BYTES = { node: 32, v8: 64 } as const;

/** Bytes in front of the state. */
export const HEAD_BYTES = 256;

/** What a checkpoint says of itself. */
export interface Seal {
  /** SHA-256 of the program, in hex. */
  readonly bundleHash: string;
  /** How often the task had moved when it was written. */
  readonly incarnation: number;
}

/** A checkpoint found to be genuine; `payload` is a view of its bytes. */
export interface Opened extends Seal {
  readonly payload: Buffer;
  readonly writer: EngineVersions;
}

export interface EngineVersions {
  readonly node: string;
  readonly v8: string;
}

const here: EngineVersions = { node: versions.node, v8: versions.v8 };

/**
 * A key for the tasks of one owner (or one task), made from the cluster's, which then need not be given to
 * processes that run his code.
 */
export function deriveKey(clusterKey: Buffer, owner: string): Buffer {
  return Buffer.from(hkdfSync('sha256', clusterKey, '', `krg task ${owner}`, 32));
}

/**
 * Writes the head into the first HEAD_BYTES of `image`, which were left free for it, and returns the image.
 */
export function sign(
  image: Buffer,
  {
    key,
    bundleHash,
    incarnation,
    writer = here,
  }: Seal & { readonly key: Buffer; readonly writer?: EngineVersions },
): Buffer {
  image.fill(0, 0, HEAD_BYTES);
  MAGIC.copy(image, AT.magic);
  image.writeUInt32LE(FORMAT, AT.format);
  image.writeBigUInt64LE(BigInt(image.length - HEAD_BYTES), AT.length);
  image.writeBigUInt64LE(BigInt(incarnation), AT.incarnation);
  randomBytes(SALT_BYTES).copy(image, AT.salt);
  tagOf(image, key).copy(image, AT.tag);
  image.write(bundleHash, AT.bundle, 32, 'hex');
  image.write(writer.node, AT.node, TEXT_BYTES.node - 1);
  image.write(writer.v8, AT.v8, TEXT_BYTES.v8 - 1);
  hmacOf(image, key).copy(image, AT.hmac);
  return image;
}

/** Looks whether somebody with the key wrote this, whole, for a Node.js like ours. Deserialises nothing. */
export function open(
  bytes: Buffer,
  { key, reader = here }: { readonly key: Buffer; readonly reader?: EngineVersions },
): Result<Opened> {
  if (bytes.length < HEAD_BYTES || !bytes.subarray(0, MAGIC.length).equals(MAGIC))
    return legacyRefuse('bad-input', 'this is no checkpoint of a task');
  const format = bytes.readUInt32LE(AT.format);
  if (format > FORMAT)
    return legacyRefuse(
      'failed',
      `the checkpoint has format ${format}, and this krg reads formats up to ${FORMAT}: upgrade it`,
    );
  if (!timingSafeEqual(hmacOf(bytes, key), bytes.subarray(AT.hmac, HEAD_BYTES))) {
    return legacyRefuse(
      'not-permitted',
      'the checkpoint was not written by this cluster, or was changed since',
    );
  }
  const length = Number(bytes.readBigUInt64LE(AT.length));
  if (
    length !== bytes.length - HEAD_BYTES ||
    !timingSafeEqual(tagOf(bytes, key), bytes.subarray(AT.tag, AT.bundle))
  ) {
    return legacyRefuse(
      'failed',
      `the checkpoint is damaged: it should have ${length} bytes of state, and has ${bytes.length - HEAD_BYTES}${length === bytes.length - HEAD_BYTES ? ' others' : ''}`,
    );
  }
  const writer = { node: textAt(bytes, 'node'), v8: textAt(bytes, 'v8') };
  const payload = bytes.subarray(HEAD_BYTES);
  return payload[1] !== undefined && payload[1] > wireVersion()
    ? tooNew(writer, reader)
    : ok({
        payload,
        writer,
        incarnation: Number(bytes.readBigUInt64LE(AT.incarnation)),
        bundleHash: bytes.toString('hex', AT.bundle, AT.bundle + 32),
      });
}

/** The state of a checkpoint that was opened. A refusal names both versions of Node.js where they differ. */
export function readState(
  { payload, writer }: Pick<Opened, 'payload' | 'writer'>,
  format: StateFormat,
  reader = here,
): Result<unknown> {
  try {
    return ok(format.read(payload));
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    return legacyRefuse(
      'failed',
      writer.node === reader.node
        ? why
        : `${why} (written by Node.js ${writer.node}, read by ${reader.node})`,
    );
  }
}

/** A state as a checkpoint. Throws a StateError with the path of what cannot travel. */
export function seal(
  state: unknown,
  { codecs, ...signing }: Seal & { readonly key: Buffer; readonly codecs?: readonly AnyCodec[] },
): Buffer {
  return sign(new StateFormat(codecs).write(state, HEAD_BYTES), signing);
}

/** The state of a checkpoint and what it says of itself, or why it is not to be trusted or cannot be read. */
export function unseal(
  bytes: Buffer,
  { key, codecs }: { readonly key: Buffer; readonly codecs?: readonly AnyCodec[] },
): Result<Seal & { readonly state: unknown; readonly writer: EngineVersions }> {
  const opened = open(bytes, { key });
  if (!opened.ok) return opened;
  const state = readState(opened.value, new StateFormat(codecs));
  const { bundleHash, incarnation, writer } = opened.value;
  return state.ok ? ok({ state: state.value, bundleHash, incarnation, writer }) : state;
}

// GMAC, for a task stands still while its state is signed or checked, and a hash takes five times as long. It
// must not meet one nonce twice under one key: the salt gives each checkpoint a key of its own.
function tagOf(image: Buffer, key: Buffer): Buffer {
  const own = createHmac('sha256', key).update('state').update(image.subarray(AT.salt, AT.tag)).digest();
  const cipher = createCipheriv('aes-256-gcm', own, Buffer.alloc(12));
  for (let at = HEAD_BYTES; at < image.length; at += MOST_AT_ONCE)
    cipher.setAAD(image.subarray(at, at + MOST_AT_ONCE));
  cipher.final();
  return cipher.getAuthTag();
}

const hmacOf = (image: Buffer, key: Buffer): Buffer =>
  createHmac('sha256', key).update(image.subarray(0, AT.hmac)).digest();
const textAt = (bytes: Buffer, field: 'node' | 'v8'): string =>
  bytes.toString('latin1', AT[field], AT[field] + TEXT_BYTES[field]).replace(/\0.*$/s, '');

// The second byte of everything v8 serialises: it reads what has its own number or a lower one.
const wireVersion = (): number => serialize(null)[1] ?? 0;

const tooNew = (writer: EngineVersions, reader: EngineVersions): Refused =>
  legacyRefuse(
    'failed',
    `the checkpoint was written by Node.js ${writer.node} (V8 ${writer.v8}), and Node.js ${reader.node} (V8 ${reader.v8}) here is too old to read it: go on where there is one as new`,
  );
