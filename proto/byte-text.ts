// Converts losslessly between byte strings and JavaScript strings. Names of files and cgroups are bytes in
// any encoding. They are decoded as UTF-8, and each invalid byte becomes a lone surrogate from U+DC80 to
// U+DCFF, like Python's surrogateescape. JSON preserves such surrogates. Pure functions.

const REPLACEMENT_CHARACTER = '\ufffd'; // Node.js decodes invalid bytes to this character
const ESCAPED_BYTE = /[\udc80-\udcff]/u;
const ESCAPE_BASE = 0xdc00;
// Holds the UTF-16 form of a short text during one call. A new buffer would cost more than the decoding.
const scratch = allocateUnits(4096);

// Returns two views of the same memory for `count` UTF-16 code units.
function allocateUnits(count: number): { readonly units: Uint16Array; readonly encoded: Buffer } {
  const units = new Uint16Array(count);
  return { units, encoded: Buffer.from(units.buffer) };
}

function sequenceLength(codePoint: number): number {
  if (codePoint < 0x800) return codePoint < 0x80 ? 1 : 2;
  return codePoint < 0x10000 ? 3 : 4;
}

// Decodes the UTF-8 sequence at `offset` (RFC 3629, section 3). Returns -1 if the sequence is invalid.
function codePointAt(bytes: Buffer, offset: number): number {
  const lead = bytes[offset] ?? 0;
  if (lead < 0x80) return lead;
  const length = Math.clz32(~lead << 24); // the number of leading one bits
  if (length < 2 || length > 4) return -1;
  let codePoint = lead & (0x7f >> length);
  for (let index = 1; index < length; index++) {
    const next = bytes[offset + index] ?? 0;
    if (next >> 6 !== 2) return -1;
    codePoint = (codePoint << 6) | (next & 0x3f);
  }
  const isSurrogate = codePoint >> 11 === 0xd800 >> 11;
  return codePoint > 0x10ffff || isSurrogate || sequenceLength(codePoint) !== length ? -1 : codePoint;
}

/**
 * Decodes UTF-8, escaping each invalid byte as a lone surrogate. Creates no object per invalid byte, because
 * another node can send millions of those bytes in one message.
 */
export function textOf(bytes: Buffer): string {
  const text = bytes.toString('utf8');
  if (!text.includes(REPLACEMENT_CHARACTER)) return text;
  const { units, encoded } = bytes.length <= scratch.units.length ? scratch : allocateUnits(bytes.length);
  let count = 0;
  for (let offset = 0; offset < bytes.length;) {
    const codePoint = codePointAt(bytes, offset);
    if (codePoint > 0xffff) {
      units[count++] = 0xd800 + ((codePoint - 0x10000) >> 10);
      units[count++] = 0xdc00 + (codePoint & 0x3ff);
    } else units[count++] = codePoint < 0 ? ESCAPE_BASE + (bytes[offset] ?? 0) : codePoint;
    offset += codePoint < 0 ? 1 : sequenceLength(codePoint);
  }
  return encoded.toString('utf16le', 0, 2 * count);
}

/** Returns true if the text contains no escaped bytes, and so can be passed to any program or message. */
export function isValidUtf8(text: string): boolean {
  return !ESCAPED_BYTE.test(text);
}

/** Encodes a text as UTF-8, turning escaped bytes back into the original bytes. The inverse of `textOf`. */
export function bytesOf(text: string): Buffer {
  const bytes = Buffer.from(text);
  if (isValidUtf8(text)) return bytes;
  // Node.js has encoded each lone surrogate as three bytes. Compacts the buffer in place.
  let [from, to] = [0, 0];
  for (let index = 0; index < text.length; index++) {
    const codePoint = text.codePointAt(index) ?? 0;
    const end = from + sequenceLength(codePoint);
    if (codePoint >> 7 === (ESCAPE_BASE + 0x80) >> 7) bytes[to++] = codePoint - ESCAPE_BASE;
    else while (from < end) bytes[to++] = bytes[from++] ?? 0;
    from = end;
    if (codePoint > 0xffff) index++;
  }
  return bytes.subarray(0, to);
}
