// Decides which of an untrusted node's rows appear in the cluster-wide /proc. ps and pgrep take a process's
// PID and owner from the texts inside a row, so those texts must agree with what the home node has confirmed.
// No I/O.
import { homeOf } from '../../../proto/pid';
import type { ConfirmedGuests } from '../../cluster/rpc/process-claims';
import { decodeRow, encodeRow, rowIds, type ViewRow } from './row-format';
import type { NodePart } from './sections';

type Owner = Pick<ViewRow, 'uid' | 'gid'>;

const STAT_HEAD = /^\d+ \((?<name>[^]{0,64})\) (?<fields>[A-Za-z]( -?\d{1,20}){18})$/;
const STAT_FIELD = /^-?\d{1,20}$/;
const [MIDDLE_FIELDS, TAIL_FIELDS] = [16, 13]; // fields 23 to 38 and 40 to 52 in proc(5)
const STATUS_LINE = /^(?<key>\w+):\t/;
const MAX_STATUS_LINES = 200;
const MAX_TEXT_LENGTH = 65_536; // of a command line or a status file
const [SPACE, QUESTION_MARK, DELETE] = [0x20, 0x3f, 0x7f];

// Most rows do not change between two requests. The value is undefined for a rejected row.
const cache = new WeakMap<Buffer, { readonly owner: string; readonly row: Buffer | undefined }>();

/**
 * Keeps the well-formed rows of the node's own processes and of its confirmed guests, and gives each guest
 * the owner that its home node states.
 */
export function filterUntrustedRows(
  node: number,
  rows: readonly Buffer[],
  guests: ConfirmedGuests,
): Buffer[] {
  return rows.flatMap((row) => {
    const { pid, tgid } = rowIds(row);
    const guest = guests.get(tgid);
    // Only a guest can have threads whose IDs another node assigned.
    const isAccepted =
      guest === undefined ? homeOf(tgid) === node && homeOf(pid) === node : homeOf(pid) !== undefined;
    if (!isAccepted) return [];
    const owner = `${guest?.uid}:${guest?.gid}`;
    if (cache.get(row)?.owner !== owner) cache.set(row, { owner, row: rebuildRow(decodeRow(row), guest) });
    return cache.get(row)?.row ?? [];
  });
}

function rebuildRow(row: ViewRow, confirmedOwner: Owner | undefined): Buffer | undefined {
  const { name, fields } = STAT_HEAD.exec(row.head)?.groups ?? {};
  if (name === undefined) return undefined;
  const { uid, gid } = confirmedOwner ?? row;
  return encodeRow({
    ...row,
    uid,
    gid,
    head: `${row.pid} (${maskControls(name, '')}) ${fields}`,
    middle: rebuildFields(row.middle, MIDDLE_FIELDS),
    tail: rebuildFields(row.tail, TAIL_FIELDS),
    status: rebuildStatus(row, confirmedOwner),
    cmdline: maskControls(row.cmdline.slice(0, MAX_TEXT_LENGTH), '\0\t'),
    files: new Map([...row.files].map(([file, text]) => [file, maskControls(text, '\0\t\n')])),
  });
}

// Replaces DEL and the C0 controls that are not in `kept`. Other bytes may be part of a multi-byte character. A
// regular expression would create an object for each match, and a reply can have millions.
function maskControls(latin1: string, kept: string): string {
  const keptBits = Buffer.from(kept).reduce((bits, byte) => bits | (1 << byte), 0);
  const bytes = Buffer.from(latin1, 'latin1');
  for (let index = 0; index < bytes.length; index++) {
    const byte = bytes[index] ?? 0;
    if (byte < SPACE ? (keptBits & (1 << byte)) === 0 : byte === DELETE) bytes[index] = QUESTION_MARK;
  }
  return bytes.toString('latin1');
}

// Returns exactly `count` numbers, because a reader such as htop may not expect a shorter stat line.
function rebuildFields(text: string, count: number): string {
  const fields = text.split(' ', count);
  return Array.from(
    { length: count },
    (_none, index) => STAT_FIELD.exec(fields[index] ?? '')?.[0] ?? '0',
  ).join(' ');
}

// Keeps only lines of the form KEY:<tab>VALUE, and replaces the values that identify the process. Every such
// value is present afterwards, because procps would take a missing UID for root's.
function rebuildStatus({ status, pid, tgid }: ViewRow, owner: Owner | undefined): string {
  const identity = new Map<string, string>([
    ['Tgid', `${tgid}`],
    ['Pid', `${pid}`],
    ['NStgid', `${tgid}`],
    ['NSpid', `${pid}`],
  ]);
  if (owner !== undefined) identity.set('Uid', fourTimes(owner.uid)).set('Gid', fourTimes(owner.gid));
  const values = new Map<string, string>();
  for (const line of maskControls(status.slice(0, MAX_TEXT_LENGTH), '\t\n').split('\n', MAX_STATUS_LINES)) {
    const key = STATUS_LINE.exec(line)?.groups?.['key'];
    if (key !== undefined) values.set(key, line.slice(key.length + 2));
  }
  return [...new Map([...values, ...identity])].map(([key, value]) => `${key}:\t${value}\n`).join('');
}

// The real, effective, saved and file system ID.
const fourTimes = (id: number): string => [id, id, id, id].join('\t');

/**
 * Drops an untrusted node's rows for IDs that a trusted node currently reports. A home node cannot confirm
 * thread IDs, and the last rows of a silent node may describe guests that have left since.
 */
export function dropContradictedRows(
  parts: readonly NodePart[],
  untrustedNodes: ReadonlySet<number>,
): readonly NodePart[] {
  if (untrustedNodes.size === 0) return parts;
  const trustedIds = new Set<number>();
  for (const { id, isStale, rows } of parts)
    if (!isStale && !untrustedNodes.has(id)) for (const row of rows) trustedIds.add(rowIds(row).pid);
  const isUncontested = (row: Buffer): boolean => {
    const { pid, tgid } = rowIds(row);
    return !trustedIds.has(pid) && !trustedIds.has(tgid);
  };
  return parts.map((part) =>
    untrustedNodes.has(part.id) ? { ...part, rows: part.rows.filter(isUncontested) } : part,
  );
}
