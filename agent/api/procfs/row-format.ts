// The binary format of a row: the /proc data of one process, as sent from its node to the programs that show
// the cluster-wide /proc (native/commands/cluster-proc/rows.h). A thousand rows travel in one message, and the agents
// in between do not decode the texts. Pure functions.
import { VIEW_FILES, VIEW_LINKS } from '../../platform/linux/proc/view-files';

/**
 * The part numbers of a row. Optional files are numbered from `files` upward, in the order of the lists in
 * view-files.ts. `head`, `middle` and `tail` are the pieces of the stat line around the start time and the
 * processor, which are sent as numbers.
 */
const PART = { head: 1, middle: 2, tail: 3, status: 4, cmdline: 5, files: 6 } as const;

/**
 * A process, or a thread if `tgid` differs from `pid`. The texts are latin1, so one character is one byte.
 */
export interface ViewRow {
  readonly pid: number;
  readonly tgid: number;
  readonly uid: number;
  readonly gid: number;
  readonly startTicks: number;
  readonly processor: number;
  readonly head: string;
  readonly middle: string;
  readonly tail: string;
  readonly status: string;
  readonly cmdline: string;
  readonly files: ReadonlyMap<string, string>;
}

const FIXED_BYTES = 32;
const PART_HEADER_BYTES = 5;
const MAX_STAT_PART_BYTES = 640; // a name of 64 bytes and 20 numbers of 20 digits fit
const FILE_NAMES: readonly string[] = [...VIEW_FILES, ...VIEW_LINKS];

/**
 * Returns the part number of a /proc file or link, or undefined if the cluster-wide /proc does not show that
 * name.
 */
export function partNumberOf(name: string): number | undefined {
  const index = FILE_NAMES.indexOf(name);
  return index < 0 ? undefined : PART.files + index;
}

/** Returns a row's identity: its pid and tgid as one 64-bit number. */
export function rowKey(row: Buffer): bigint {
  return row.readBigUInt64LE(4);
}

/**
 * Splits concatenated rows from another node. Each row is a copy, so that keeping one row does not keep the
 * whole message in memory.
 *
 * @returns undefined if any row is malformed, or if there are more than `maxRows` rows
 */
export function splitRows(bytes: Buffer, maxRows: number): Buffer[] | undefined {
  const rows: Buffer[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const length = offset + FIXED_BYTES <= bytes.length ? bytes.readUInt32LE(offset) : 0;
    const row = bytes.subarray(offset, offset + length);
    if (length < FIXED_BYTES || row.length < length || rows.length === maxRows || !isWellFormed(row))
      return undefined;
    const copy = Buffer.allocUnsafeSlow(length); // a pooled buffer would keep its whole pool in memory
    row.copy(copy);
    rows.push(copy);
    offset += length;
  }
  return rows;
}

// The parts must fill the row exactly, and each must be known and occur once.
function isWellFormed(row: Buffer): boolean {
  let [offset, seenParts] = [FIXED_BYTES, 0];
  while (offset + PART_HEADER_BYTES <= row.length) {
    const [part, length] = [row.readUInt8(offset), row.readUInt32LE(offset + 1)];
    if (part < PART.head || part >= PART.files + FILE_NAMES.length || (seenParts & (1 << part)) !== 0)
      return false;
    if (part <= PART.tail && length > MAX_STAT_PART_BYTES) return false;
    seenParts |= 1 << part;
    offset += PART_HEADER_BYTES + length;
  }
  return offset === row.length && Math.abs(row.readDoubleLE(20)) <= Number.MAX_SAFE_INTEGER;
}

/** Returns the PID of a row's process or thread, and the PID of the process that contains the thread. */
export function rowIds(row: Buffer): Pick<ViewRow, 'pid' | 'tgid'> {
  return { pid: row.readUInt32LE(4), tgid: row.readUInt32LE(8) };
}

/** Decodes a row that `splitRows` has accepted. A missing text is empty. */
export function decodeRow(row: Buffer): ViewRow {
  const texts = new Map<number, string>();
  for (let offset = FIXED_BYTES; offset < row.length;) {
    const end = offset + PART_HEADER_BYTES + row.readUInt32LE(offset + 1);
    texts.set(row.readUInt8(offset), row.toString('latin1', offset + PART_HEADER_BYTES, end));
    offset = end;
  }
  const textOf = (part: number): string => texts.get(part) ?? '';
  return {
    ...rowIds(row),
    uid: row.readUInt32LE(12),
    gid: row.readUInt32LE(16),
    startTicks: row.readDoubleLE(20),
    processor: row.readUInt32LE(28),
    head: textOf(PART.head),
    middle: textOf(PART.middle),
    tail: textOf(PART.tail),
    status: textOf(PART.status),
    cmdline: textOf(PART.cmdline),
    files: new Map(
      [...texts]
        .filter(([part]) => part >= PART.files)
        .map(([part, text]) => [FILE_NAMES[part - PART.files] ?? '', text]),
    ),
  };
}

/** Returns a copy of the row without the given parts. */
export function withoutParts(row: Buffer, partNumbers: ReadonlySet<number>): Buffer {
  if (!hasAnyPart(row, partNumbers)) return row;
  const retained = [row.subarray(0, FIXED_BYTES)];
  for (let offset = FIXED_BYTES; offset < row.length;) {
    const end = offset + PART_HEADER_BYTES + row.readUInt32LE(offset + 1);
    if (!partNumbers.has(row.readUInt8(offset))) retained.push(row.subarray(offset, end));
    offset = end;
  }
  const filtered = Buffer.concat(retained);
  filtered.writeUInt32LE(filtered.length, 0);
  return filtered;
}

function hasAnyPart(row: Buffer, partNumbers: ReadonlySet<number>): boolean {
  for (
    let offset = FIXED_BYTES;
    offset < row.length;
    offset += PART_HEADER_BYTES + row.readUInt32LE(offset + 1)
  )
    if (partNumbers.has(row.readUInt8(offset))) return true;
  return false;
}

/**
 * Encodes a row, little-endian: length, pid, tgid, uid and gid (u32 each), start time (f64), processor (u32),
 * and then the parts. Each part is a part number (u8), a length (u32) and the bytes.
 */
export function encodeRow(row: ViewRow): Buffer {
  const parts: [number, string][] = [
    [PART.head, row.head],
    [PART.middle, row.middle],
    [PART.tail, row.tail],
    [PART.status, row.status],
    [PART.cmdline, row.cmdline],
  ];
  for (const [name, text] of row.files) parts.push([partNumberOf(name) ?? 0, text]);
  const size = FIXED_BYTES + parts.reduce((sum, [, text]) => sum + PART_HEADER_BYTES + text.length, 0);
  const bytes = Buffer.allocUnsafe(size);
  bytes.writeUInt32LE(size, 0);
  [row.pid, row.tgid, row.uid, row.gid].forEach((value, index) => bytes.writeUInt32LE(value, 4 + 4 * index));
  bytes.writeDoubleLE(row.startTicks, 20);
  bytes.writeUInt32LE(row.processor, 28);
  let offset = FIXED_BYTES;
  for (const [part, text] of parts) {
    offset = bytes.writeUInt8(part, offset);
    offset = bytes.writeUInt32LE(text.length, offset);
    offset += bytes.write(text, offset, 'latin1');
  }
  return bytes;
}
