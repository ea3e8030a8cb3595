// The format of a task's checkpoint, on the network and on disk: a signed fixed-length header, followed by
// the serialized state. A task is a JavaScript program that migrates by serializing its state. The state is
// never deserialized before both the header and the state have been authenticated.
import { createCipheriv, createHmac, hkdfSync, randomBytes, timingSafeEqual } from 'node:crypto';
import { versions } from 'node:process';
import { serialize } from 'node:v8';
import { ok, refuse, type Refused, type Result } from '../proto/errors';
import type { AnyCodec } from './define';
import { StateFormat } from './state';

const MAGIC = Buffer.from('krgtask\n');
const FORMAT = 1;
const SALT_BYTES = 16;
const MAX_AAD_CHUNK_BYTES = 2 ** 30; // within OpenSSL's limit for one call
const OFFSET = {
  magic: 0,
  format: 8,
  length: 16,
  generation: 24,
  salt: 32,
  tag: 48,
  bundle: 64,
  node: 96,
  v8: 128,
  source: 192,
  hmac: 224,
} as const;
const TEXT_BYTES = { node: 32, v8: 64 } as const;

/** The size of the header that precedes the state. */
export const HEADER_BYTES = 256;

/** The metadata in a checkpoint's header. */
export interface CheckpointHeader {
  /** SHA-256 of the program, in hex. */
  readonly bundleHash: string;
  /** The number of the task's run that wrote the checkpoint, which increases with each migration. */
  readonly generation: number;
}

/** An authenticated checkpoint. `payload` is a view into the checkpoint's bytes, and not a copy. */
export interface VerifiedCheckpoint extends CheckpointHeader {
  readonly payload: Buffer;
  readonly writer: EngineVersions;
}

export interface EngineVersions {
  readonly node: string;
  readonly v8: string;
}

const localVersions: EngineVersions = { node: versions.node, v8: versions.v8 };

/**
 * Derives a signing key for one owner's tasks, or for one task, from the cluster's key. Processes that run a
 * user's code then never need the cluster's key.
 */
export function deriveKey(clusterKey: Buffer, owner: string): Buffer {
  return Buffer.from(hkdfSync('sha256', clusterKey, '', `krg task ${owner}`, 32));
}

/**
 * Writes the signed header into the first HEADER_BYTES of `image`, which the caller has reserved, and returns
 * `image`.
 */
export function signCheckpoint(
  image: Buffer,
  {
    key,
    bundleHash,
    generation,
    writer = localVersions,
  }: CheckpointHeader & { readonly key: Buffer; readonly writer?: EngineVersions },
): Buffer {
  image.fill(0, 0, HEADER_BYTES);
  MAGIC.copy(image, OFFSET.magic);
  image.writeUInt32LE(FORMAT, OFFSET.format);
  image.writeBigUInt64LE(BigInt(image.length - HEADER_BYTES), OFFSET.length);
  image.writeBigUInt64LE(BigInt(generation), OFFSET.generation);
  randomBytes(SALT_BYTES).copy(image, OFFSET.salt);
  computeGmac(image, key).copy(image, OFFSET.tag);
  image.write(bundleHash, OFFSET.bundle, 32, 'hex');
  image.write(writer.node, OFFSET.node, TEXT_BYTES.node - 1);
  image.write(writer.v8, OFFSET.v8, TEXT_BYTES.v8 - 1);
  computeHeaderHmac(image, key).copy(image, OFFSET.hmac);
  return image;
}

/** The hashes by which a checkpoint names its program, in hex. See `Bundle` in bundle.ts. */
export interface ProgramHashes {
  readonly bundleHash: string;
  /** Present only in a checkpoint on disk, and not in those of krg 0.1.0. */
  readonly sourceHash?: string;
}

/** Authenticates only the header of a checkpoint, and returns the hashes in the header. */
export function verifyHeader(bytes: Buffer, key: Buffer): Result<ProgramHashes> {
  if (bytes.length < HEADER_BYTES || !bytes.subarray(0, MAGIC.length).equals(MAGIC))
    return refuse('not-a-task-checkpoint');
  const format = bytes.readUInt32LE(OFFSET.format);
  if (format > FORMAT) return refuse('task-checkpoint-format-unsupported', { format, supported: FORMAT });
  if (!timingSafeEqual(computeHeaderHmac(bytes, key), bytes.subarray(OFFSET.hmac, HEADER_BYTES)))
    return refuse('task-checkpoint-signature-invalid');
  const source = bytes.subarray(OFFSET.source, OFFSET.hmac);
  return ok({
    bundleHash: bytes.toString('hex', OFFSET.bundle, OFFSET.node),
    ...(source.some((byte) => byte !== 0) && { sourceHash: source.toString('hex') }),
  });
}

/** Replaces the hashes in a header that `verifyHeader` has accepted, signs the header again, and returns `bytes`. */
export function relabelCheckpoint(
  bytes: Buffer,
  key: Buffer,
  { bundleHash, sourceHash = '' }: ProgramHashes,
): Buffer {
  bytes.write(bundleHash, OFFSET.bundle, 32, 'hex');
  bytes.fill(0, OFFSET.source, OFFSET.hmac).write(sourceHash, OFFSET.source, 32, 'hex');
  computeHeaderHmac(bytes, key).copy(bytes, OFFSET.hmac);
  return bytes;
}

/**
 * Checks that a checkpoint was signed with `key`, is complete, and has a serialization format that this
 * Node.js can read. Does not deserialize the state.
 */
export function verifyCheckpoint(
  bytes: Buffer,
  { key, reader = localVersions }: { readonly key: Buffer; readonly reader?: EngineVersions },
): Result<VerifiedCheckpoint> {
  const header = verifyHeader(bytes, key);
  if (!header.ok) return header;
  const length = Number(bytes.readBigUInt64LE(OFFSET.length));
  if (
    length !== bytes.length - HEADER_BYTES ||
    !timingSafeEqual(computeGmac(bytes, key), bytes.subarray(OFFSET.tag, OFFSET.bundle))
  ) {
    return refuse('task-checkpoint-corrupt', {
      problem:
        length === bytes.length - HEADER_BYTES
          ? 'the state fails authentication'
          : `expected ${length} bytes of state, found ${bytes.length - HEADER_BYTES}`,
    });
  }
  const writer = { node: readTextField(bytes, 'node'), v8: readTextField(bytes, 'v8') };
  const payload = bytes.subarray(HEADER_BYTES);
  return payload[1] !== undefined && payload[1] > wireVersion()
    ? versionRefusal(writer, reader)
    : ok({
        payload,
        writer,
        generation: Number(bytes.readBigUInt64LE(OFFSET.generation)),
        bundleHash: header.value.bundleHash,
      });
}

/**
 * Deserializes the state of a verified checkpoint. On failure, the refusal names both Node.js versions if
 * they differ.
 */
export function readState(
  { payload, writer }: Pick<VerifiedCheckpoint, 'payload' | 'writer'>,
  format: StateFormat,
  reader = localVersions,
): Result<unknown> {
  try {
    return ok(format.read(payload));
  } catch (error) {
    const errorMessage = error instanceof Error ? error.message : String(error);
    return refuse('task-state-unreadable', {
      error:
        writer.node === reader.node
          ? errorMessage
          : `${errorMessage} (written by Node.js ${writer.node}, read by ${reader.node})`,
    });
  }
}

/**
 * Serializes and signs a state.
 *
 * @throws {StateError} with the path of the first value that cannot be serialized
 */
export function seal(
  state: unknown,
  { codecs, ...signing }: CheckpointHeader & { readonly key: Buffer; readonly codecs?: readonly AnyCodec[] },
): Buffer {
  return signCheckpoint(new StateFormat(codecs).write(state, HEADER_BYTES), signing);
}

/**
 * Verifies and deserializes a checkpoint. Returns the state and the metadata, or a refusal if the checkpoint
 * is not authentic or cannot be read.
 */
export function unseal(
  bytes: Buffer,
  { key, codecs }: { readonly key: Buffer; readonly codecs?: readonly AnyCodec[] },
): Result<CheckpointHeader & { readonly state: unknown; readonly writer: EngineVersions }> {
  const opened = verifyCheckpoint(bytes, { key });
  if (!opened.ok) return opened;
  const state = readState(opened.value, new StateFormat(codecs));
  const { bundleHash, generation, writer } = opened.value;
  return state.ok ? ok({ state: state.value, bundleHash, generation, writer }) : state;
}

// Authenticates the state with GMAC, because signing and verifying count as downtime, and a hash takes five
// times as long. GMAC must never reuse a nonce under one key, so the salt gives each checkpoint its own key.
function computeGmac(image: Buffer, key: Buffer): Buffer {
  const derivedKey = createHmac('sha256', key)
    .update('state')
    .update(image.subarray(OFFSET.salt, OFFSET.tag))
    .digest();
  const cipher = createCipheriv('aes-256-gcm', derivedKey, Buffer.alloc(12));
  for (let offset = HEADER_BYTES; offset < image.length; offset += MAX_AAD_CHUNK_BYTES)
    cipher.setAAD(image.subarray(offset, offset + MAX_AAD_CHUNK_BYTES));
  cipher.final();
  return cipher.getAuthTag();
}

const computeHeaderHmac = (image: Buffer, key: Buffer): Buffer =>
  createHmac('sha256', key).update(image.subarray(0, OFFSET.hmac)).digest();
const readTextField = (bytes: Buffer, field: 'node' | 'v8'): string =>
  bytes.toString('latin1', OFFSET[field], OFFSET[field] + TEXT_BYTES[field]).replace(/\0.*$/s, '');

// The second byte of V8's serialized data is the format version. V8 reads its own version and all lower
// versions.
const wireVersion = (): number => serialize(null)[1] ?? 0;

const versionRefusal = (writer: EngineVersions, reader: EngineVersions): Refused =>
  refuse('task-runtime-too-old', {
    writer: `Node.js ${writer.node} (V8 ${writer.v8})`,
    reader: `Node.js ${reader.node} (V8 ${reader.v8})`,
  });
