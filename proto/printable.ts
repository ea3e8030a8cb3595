// Makes untrusted text, such as command lines, names and log entries, safe to show in a terminal.

// Matches control characters, lone surrogates, line and paragraph separators, and bidirectional formatting
// marks. These characters would let the author of a command line manipulate another user's terminal.
const UNPRINTABLE = /[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu;

/** Replaces every character that a terminal could interpret as a command with `?`. */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE, '?');
}
