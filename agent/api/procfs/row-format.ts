// The bytes in which a node's processes travel to whoever shows them (native/cluster-proc/rows.h): a thousand
// are one message, and nobody on the way looks inside. Pure.
import { VIEW_FILES, VIEW_LINKS } from '../../platform/linux/proc/view-files';

/** Numbers of the parts of a row. Those of other files follow in the order of the lists in view-files.ts. */
const PART = { head: 1, middle: 2, tail: 3, status: 4, cmdline: 5, files: 6 } as const;

/** A process, or a thread of one (`tgid` differs from `pid`). Texts are latin1: a character is a byte. */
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

/** The number a file or link travels under; undefined for one that is not shown. */
export function partNumberOf(name: string): number | undefined {
  const index = ([...VIEW_FILES, ...VIEW_LINKS] as readonly string[]).indexOf(name);
  return index < 0 ? undefined : PART.files + index;
}

/** Who a row is of: pid and tgid in one. */
export function rowKey(row: Buffer): bigint {
  return row.readBigUInt64LE(4);
}

/** Rows that stand one after the other. */
export function splitRows(bytes: Buffer): Buffer[] {
  const rows: Buffer[] = [];
  for (let offset = 0; offset + FIXED_BYTES <= bytes.length; offset += bytes.readUInt32LE(offset))
    rows.push(bytes.subarray(offset, offset + bytes.readUInt32LE(offset)));
  return rows;
}

/** A row without these parts. */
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
 * A row: length, pid, tgid, uid, gid (u32 each), start (f64), processor (u32), parts: number (u8), length
 * (u32), bytes. Little endian.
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
