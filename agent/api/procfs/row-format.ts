// The binary format of a row: the /proc data of one process, as sent from its node to the programs that show
// the cluster-wide /proc (native/cluster-proc/rows.h). A thousand rows travel in one message, and the agents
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

/**
 * Returns the part number of a /proc file or link, or undefined if the cluster-wide /proc does not show that
 * name.
 */
export function partNumberOf(name: string): number | undefined {
  const index = ([...VIEW_FILES, ...VIEW_LINKS] as readonly string[]).indexOf(name);
  return index < 0 ? undefined : PART.files + index;
}

/** Returns a row's identity: its pid and tgid as one 64-bit number. */
export function rowKey(row: Buffer): bigint {
  return row.readBigUInt64LE(4);
}

/** Splits concatenated rows, without copying. */
export function splitRows(bytes: Buffer): Buffer[] {
  const rows: Buffer[] = [];
  for (let offset = 0; offset + FIXED_BYTES <= bytes.length; offset += bytes.readUInt32LE(offset))
    rows.push(bytes.subarray(offset, offset + bytes.readUInt32LE(offset)));
  return rows;
}

/** Returns a copy of the row without the given parts. */
export function withoutParts(row: Buffer, partNumbers: ReadonlySet<number>): Buffer {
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
