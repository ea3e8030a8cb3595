// Boot ids as the kernel writes them, and as 16 bytes on the wire. Pure.

/** Bytes of a boot id; none for the empty one and for what is no boot id. */
export function encodeBootId(text: string): Buffer {
  return Buffer.from(text.replace(/-/g, ''), 'hex');
}

/** The text of 16 bytes; empty for anything else. */
export function decodeBootId(bytes: Uint8Array): string {
  if (bytes.length !== 16) return '';
  return Buffer.from(bytes)
    .toString('hex')
    .replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5');
}
