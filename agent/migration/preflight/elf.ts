// Extracts the GNU build ID from the first bytes of an ELF file; see elf(5). Linkers write the ID to
// distinguish builds, and file-identity.ts uses the ID to compare binaries across nodes. No I/O.

const PT_NOTE = 4;
const NT_GNU_BUILD_ID = 3;
const MAX_HEADERS = 256; // real files have about a dozen
// A user writes the file, in which all headers can name the same notes. The agent caches the IDs.
const MAX_NOTES_PER_SEGMENT = 16;
const MAX_ID_BYTES = 64;
const GNU_NAME = 0x474e5500; // "GNU\0"

interface Layout {
  readonly bits: 32 | 64;
  readonly tableAt: number;
  readonly entryBytes: number;
  readonly count: number;
}

/**
 * Returns the build ID in hexadecimal. Returns undefined if `head` contains no build ID or is not the start
 * of a little-endian ELF file.
 */
export function readBuildId(head: Buffer): string | undefined {
  const layout = readLayout(head);
  if (layout === undefined) return undefined;
  for (let index = 0; index < Math.min(layout.count, MAX_HEADERS); index++) {
    const id = readBuildIdNote(head, layout, layout.tableAt + index * layout.entryBytes);
    if (id !== undefined) return id;
  }
  return undefined;
}

function readLayout(head: Buffer): Layout | undefined {
  if (head.length < 64 || head.readUInt32BE(0) !== 0x7f454c46 || head[5] !== 1) return undefined;
  if (head[4] === 2)
    return {
      bits: 64,
      tableAt: Number(head.readBigUInt64LE(32)),
      entryBytes: head.readUInt16LE(54),
      count: head.readUInt16LE(56),
    };
  return head[4] === 1
    ? {
        bits: 32,
        tableAt: head.readUInt32LE(28),
        entryBytes: head.readUInt16LE(42),
        count: head.readUInt16LE(44),
      }
    : undefined;
}

function readBuildIdNote(head: Buffer, { bits, entryBytes }: Layout, offset: number): string | undefined {
  if (
    entryBytes < (bits === 64 ? 56 : 32) ||
    offset + entryBytes > head.length ||
    head.readUInt32LE(offset) !== PT_NOTE
  )
    return undefined;
  const from = bits === 64 ? Number(head.readBigUInt64LE(offset + 8)) : head.readUInt32LE(offset + 4);
  const size = bits === 64 ? Number(head.readBigUInt64LE(offset + 32)) : head.readUInt32LE(offset + 16);
  return from + size <= head.length ? findBuildId(head.subarray(from, from + size)) : undefined;
}

function findBuildId(notes: Buffer): string | undefined {
  for (let count = 0, offset = 0; count < MAX_NOTES_PER_SEGMENT && offset + 16 <= notes.length; count++) {
    const nameBytes = notes.readUInt32LE(offset);
    const bytes = notes.readUInt32LE(offset + 4);
    const descriptorOffset = offset + 12 + padded(nameBytes);
    const isGnu = nameBytes === 4 && notes.readUInt32BE(offset + 12) === GNU_NAME;
    if (
      isGnu &&
      notes.readUInt32LE(offset + 8) === NT_GNU_BUILD_ID &&
      bytes <= Math.min(MAX_ID_BYTES, notes.length - descriptorOffset)
    )
      return notes.toString('hex', descriptorOffset, descriptorOffset + bytes);
    offset = descriptorOffset + padded(bytes);
  }
  return undefined;
}

function padded(bytes: number): number {
  return Math.ceil(bytes / 4) * 4;
}
