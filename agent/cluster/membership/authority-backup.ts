// The file format of `krgadm ca backup`, which is also the message that moves the cluster's certificate
// authority (CA) to another node. A backup is JSON with a checksum, and contains the CA key unencrypted.
import { createHash, createPrivateKey, X509Certificate } from 'node:crypto';
import * as v from 'valibot';
import { ok, refuse, type Result } from '../../../proto/errors';
import { MAX_NODE } from '../../../proto/pid';
import { attempt } from '../../platform/linux/proc/proc';

const FORMAT_PREFIX = 'krg-ca-backup-';
const FORMAT = 2;

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const id = v.pipe(count, v.maxValue(MAX_NODE));
const text = v.pipe(v.string(), v.maxLength(8192));
const signature = v.pipe(
  text,
  v.transform((base64): Buffer => Buffer.from(base64, 'base64')),
);
const listOf = <Item extends v.GenericSchema>(item: Item) => v.pipe(v.array(item), v.maxLength(MAX_NODE));

const backupSchema = v.object({
  createdMs: count,
  keyPem: text,
  roster: v.object({
    certificates: listOf(text),
    removals: listOf(v.object({ node: id, tenure: count, removedMs: count, signature })),
  }),
  // The records of diskless machines; see join-requests.ts and remembered-machines.ts.
  machines: listOf(v.object({ id, machine: text, tenure: v.optional(count, 0) })),
  remembered: listOf(v.object({ id, sealedKey: text, publicKey: text })),
});
const formatSchema = v.object({
  format: v.pipe(
    v.string(),
    v.startsWith(FORMAT_PREFIX),
    v.transform((name) => Number(name.slice(FORMAT_PREFIX.length))),
    v.safeInteger(),
    v.minValue(1),
  ),
});
const fileSchema = v.object({ ...formatSchema.entries, sha256: v.string(), content: v.unknown() });

/** The state with which another node can run the CA. */
export type AuthorityBackup = v.InferOutput<typeof backupSchema>;

/** Returns the bytes of a backup file. */
export function encodeBackup({ roster: { certificates, removals }, ...rest }: AuthorityBackup): Buffer {
  const encoded = removals.map((removal) => ({
    ...removal,
    signature: removal.signature.toString('base64'),
  }));
  const content = { ...rest, roster: { certificates, removals: encoded } };
  return Buffer.from(
    `${JSON.stringify({ format: FORMAT_PREFIX + FORMAT, sha256: checksumOf(content), content }, null, 1)}\n`,
  );
}

/**
 * Parses a backup file, or a bare key file such as the one that `apt purge` keeps, and verifies that the key
 * belongs to this cluster's CA certificate. Safe to call with arbitrary input.
 */
export function decodeBackup(bytes: Buffer, caPem: Buffer | string): Result<AuthorityBackup> {
  const format = attempt(() => v.parse(formatSchema, JSON.parse(bytes.toString())).format) ?? FORMAT;
  if (format > FORMAT) return refuse('format-too-new', { subject: 'the backup', format, newest: FORMAT });
  const backup = attempt(() => parseBackup(bytes.toString()));
  const key = backup && attempt(() => createPrivateKey(backup.keyPem));
  if (backup === undefined || key === undefined) return refuse('ca-backup-damaged');
  return new X509Certificate(caPem).checkPrivateKey(key) ? ok(backup) : refuse('ca-backup-foreign');
}

function parseBackup(file: string): AuthorityBackup | undefined {
  if (file.startsWith('-----BEGIN '))
    return {
      createdMs: 0,
      keyPem: file,
      roster: { certificates: [], removals: [] },
      machines: [],
      remembered: [],
    };
  const { format, sha256, content } = v.parse(fileSchema, JSON.parse(file));
  if (sha256 !== checksumOf(content)) return undefined;
  const backup = v.parse(backupSchema, content);
  // The approvals in format 1 were given to untrusted nodes, and must not admit a member.
  return format === 1 ? { ...backup, remembered: [] } : backup;
}

function checksumOf(content: unknown): string {
  return createHash('sha256').update(JSON.stringify(content)).digest('hex');
}
