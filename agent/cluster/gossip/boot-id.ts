// Converts a kernel boot ID between its UUID text form and the 16 bytes that gossip messages carry. Nodes
// compare boot IDs to distinguish a peer's reboot from a restart of the peer's agent.

/** Returns the 16 bytes of a boot ID, or an empty buffer if the text is empty. */
export function encodeBootId(text: string): Buffer {
  return Buffer.from(text.replace(/-/g, ''), 'hex');
}

/** Formats 16 bytes as a UUID. Returns the empty string for any other length. */
export function decodeBootId(bytes: Uint8Array): string {
  if (bytes.length !== 16) return '';
  return Buffer.from(bytes)
    .toString('hex')
    .replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5');
}
