// Checks the public key of a peer's certificate or signing request before a library sees the key. OpenSSL takes
// up to a fifth of a second to decode a key with explicit curve parameters, before any signature is verified.
// krg issues only P-256 keys, whose encoding is fixed (RFC 5480). Pure.

/** A SubjectPublicKeyInfo up to the coordinates: id-ecPublicKey, secp256r1 and an uncompressed point. */
const P256_PREFIX = Buffer.from('3059301306072a8648ce3d020106082a8648ce3d03010703420004', 'hex');
const [INTEGER, SEQUENCE, VERSION] = [0x02, 0x30, 0xa0];

/** The tags of the fields before the key: RFC 5280, section 4.1, and RFC 2986, section 4.1. */
const FIELDS_BEFORE_KEY = {
  CERTIFICATE: [VERSION, INTEGER, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE],
  'CERTIFICATE REQUEST': [INTEGER, SEQUENCE],
} as const;

/** Returns whether `pem` is exactly one PEM block with this label, and has a P-256 public key. */
export function hasP256Key(pem: string, label: keyof typeof FIELDS_BEFORE_KEY): boolean {
  const pattern = new RegExp(
    `^-----BEGIN ${label}-----\\n([A-Za-z0-9+/\\n]+={0,2})\\n-----END ${label}-----\\n?$`,
  );
  const der = Buffer.from(pattern.exec(pem)?.[1] ?? '', 'base64');
  const signedPart = readElement(der, 0, SEQUENCE).start;
  const keyOffset = FIELDS_BEFORE_KEY[label].reduce<number>(
    (offset, tag) => readElement(der, offset, tag).end,
    readElement(der, signedPart, SEQUENCE).start,
  );
  return isP256Key(der.subarray(keyOffset));
}

/** Returns whether the bytes start with the SubjectPublicKeyInfo of a P-256 key. */
export function isP256Key(spki: Buffer): boolean {
  return spki.subarray(0, P256_PREFIX.length).equals(P256_PREFIX);
}

// Returns the offsets of the contents of the DER element at `offset`. Both offsets are the end of the input if
// the element has another tag, or a length that is indefinite or above 65,535.
function readElement(der: Buffer, offset: number, tag: number): { start: number; end: number } {
  const first = der[offset + 1] ?? 0;
  const lengthBytes = first < 0x80 ? 0 : first - 0x80;
  const start = offset + 2 + lengthBytes;
  if (der[offset] !== tag || first === 0x80 || lengthBytes > 2 || start > der.length)
    return { start: der.length, end: der.length };
  return { start, end: start + (lengthBytes === 0 ? first : der.readUIntBE(offset + 2, lengthBytes)) };
}
