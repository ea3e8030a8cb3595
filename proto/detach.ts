// Copies parts of received data, so that the parts do not keep the whole data in memory. V8 represents a substring
// as a reference to its parent, and a decoded `bytes` field is a view of the whole message. A peer could otherwise
// attach megabytes to every short value that the agent stores, where no limit counts them. Pure functions.

/** Returns the first `maxLength` characters of a text, as a string that refers to no other string. */
export function detachedPrefix(text: string, maxLength: number): string {
  return JSON.parse(JSON.stringify(text.slice(0, maxLength))) as string;
}

/** Returns the bytes themselves if they fill almost all of their underlying memory, and otherwise a copy. */
export function detachedBytes(bytes: Buffer): Buffer {
  return bytes.buffer.byteLength > 1.0625 * bytes.length + Buffer.poolSize ? Buffer.from(bytes) : bytes;
}
