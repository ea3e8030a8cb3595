// Makes other people's text, such as command lines, names and log entries, safe to show in a terminal.

// Matches control characters, lone surrogates, line and paragraph separators, and bidirectional formatting
// marks. These characters would let the author of a command line manipulate another user's terminal.
const UNPRINTABLE = /[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu;
const QUESTION_MARK = 0x3f;

/** Replaces every character that a terminal could interpret as a command with `?`. */
export function printable(text: string): string {
  return maskCharacters(text, UNPRINTABLE);
}

/**
 * Replaces each match of the global `pattern` with `?`. A match must be one UTF-16 code unit.
 *
 * Use this function for text that a user or another node chooses. `String.replace` builds its result as a tree
 * of pieces, which occupies up to 32 bytes of the heap per character for as long as the result is kept.
 */
export function maskCharacters(text: string, pattern: RegExp): string {
  if (text.search(pattern) < 0) return text;
  const units = Buffer.from(text, 'utf16le');
  // Unlike `matchAll`, `test` allocates no object for each match.
  while (pattern.test(text)) units.writeUInt16LE(QUESTION_MARK, 2 * (pattern.lastIndex - 1));
  return units.toString('utf16le');
}
