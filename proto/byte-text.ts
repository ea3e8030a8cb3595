// Names of files and cgroups are bytes, in any encoding or none. As text they are UTF-8; a byte that is none of it is
// a surrogate by itself, U+DC80 to U+DCFF, as Python has it, which JSON keeps. Pure.

const REPLACEMENT_CHARACTER = '\ufffd'; // what Node.js makes of such bytes
const ESCAPED_BYTE = /[\udc80-\udcff]/u;
const ESCAPED_BYTE_CAPTURE = /([\udc80-\udcff])/u;
const CONTINUATION_BYTE = '[\\x80-\\xbf]';
// RFC 3629, section 4, or one byte
const NON_ASCII_RUN = new RegExp(
  [
    `(?:[\\xc2-\\xdf]${CONTINUATION_BYTE}|\\xe0[\\xa0-\\xbf]${CONTINUATION_BYTE}|[\\xe1-\\xec\\xee\\xef]${CONTINUATION_BYTE}{2}|\\xed[\\x80-\\x9f]${CONTINUATION_BYTE}`,
    `\\xf0[\\x90-\\xbf]${CONTINUATION_BYTE}{2}|[\\xf1-\\xf3]${CONTINUATION_BYTE}{3}|\\xf4[\\x80-\\x8f]${CONTINUATION_BYTE}{2})+`,
    '[\\x80-\\xff]',
  ].join('|'),
  'g',
);

/** The text of bytes. */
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

/** Whether every program and message can be given this text: it is all UTF-8. */
export function isValidUtf8(text: string): boolean {
  return !ESCAPED_BYTE.test(text);
}

/** The bytes of such a text. */
export function bytesOf(text: string): Buffer {
  if (isValidUtf8(text)) return Buffer.from(text);
  const parts = text.split(ESCAPED_BYTE_CAPTURE);
  return Buffer.concat(
    parts.map((part, index) =>
      index % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - 0xdc00),
    ),
  );
}
