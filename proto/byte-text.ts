// Converts losslessly between byte strings and JavaScript strings. Names of files and cgroups are bytes in
// any encoding. They are decoded as UTF-8, and each invalid byte becomes a lone surrogate from U+DC80 to
// U+DCFF, like Python's surrogateescape. JSON preserves such surrogates. Pure functions.

const REPLACEMENT_CHARACTER = '\ufffd'; // Node.js decodes invalid bytes to this character
const ESCAPED_BYTE = /[\udc80-\udcff]/u;
const ESCAPED_BYTE_CAPTURE = /([\udc80-\udcff])/u;
const CONTINUATION_BYTE = '[\\x80-\\xbf]';
// Matches a run of valid multi-byte UTF-8 sequences (RFC 3629, section 4), or else a single invalid byte.
const NON_ASCII_RUN = new RegExp(
  [
    `(?:[\\xc2-\\xdf]${CONTINUATION_BYTE}|\\xe0[\\xa0-\\xbf]${CONTINUATION_BYTE}|[\\xe1-\\xec\\xee\\xef]${CONTINUATION_BYTE}{2}|\\xed[\\x80-\\x9f]${CONTINUATION_BYTE}`,
    `\\xf0[\\x90-\\xbf]${CONTINUATION_BYTE}{2}|[\\xf1-\\xf3]${CONTINUATION_BYTE}{3}|\\xf4[\\x80-\\x8f]${CONTINUATION_BYTE}{2})+`,
    '[\\x80-\\xff]',
  ].join('|'),
  'g',
);

/** Decodes UTF-8, escaping each invalid byte as a lone surrogate. */
export function textOf(bytes: Buffer): string {
  const text = bytes.toString('utf8');
  if (!text.includes(REPLACEMENT_CHARACTER)) return text;
  return bytes
    .toString('latin1')
    .replace(NON_ASCII_RUN, (part) =>
      part.length > 1
        ? Buffer.from(part, 'latin1').toString('utf8')
        : String.fromCharCode(0xdc00 + part.charCodeAt(0)),
    );
}

/** Returns true if the text contains no escaped bytes, and so can be passed to any program or message. */
export function isValidUtf8(text: string): boolean {
  return !ESCAPED_BYTE.test(text);
}

/** Encodes a text as UTF-8, turning escaped bytes back into the original bytes. The inverse of `textOf`. */
export function bytesOf(text: string): Buffer {
  if (isValidUtf8(text)) return Buffer.from(text);
  const parts = text.split(ESCAPED_BYTE_CAPTURE);
  return Buffer.concat(
    parts.map((part, index) =>
      index % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - 0xdc00),
    ),
  );
}
