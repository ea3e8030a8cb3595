// Decodes terminal device numbers and terminal settings. Does no I/O.

const FIRST_PTY_MAJOR = 136;
const LAST_PTY_MAJOR = 143;
const PTYS_PER_MAJOR = 256;

const LOCAL_FLAGS_OFFSET = 24; // of c_lflag in the kernel's struct termios, in hex digits
const ICANON = 0x2;

/** Splits tty_nr (see proc(5)) into major and minor numbers. The minor number is in bits 31-20 and 7-0. */
function splitDevice(ttyNr: number): { major: number; minor: number } {
  return { major: (ttyNr >>> 8) & 0xfff, minor: (ttyNr & 0xff) | ((ttyNr >>> 12) & 0xfff00) };
}

/** Returns N if the device number is that of /dev/pts/N, and otherwise -1. */
export function terminalIndex(ttyNr: number): number {
  const { major, minor } = splitDevice(ttyNr);
  const isPty = major >= FIRST_PTY_MAJOR && major <= LAST_PTY_MAJOR;
  return isPty ? (major - FIRST_PTY_MAJOR) * PTYS_PER_MAJOR + minor : -1;
}

/** Returns the name that ps prints for a device number: pts/3, tty1, or ? for no terminal. */
export function terminalName(ttyNr: number): string {
  const index = terminalIndex(ttyNr);
  if (ttyNr === 0) return '?';
  if (index >= 0) return `pts/${index}`;
  const { major, minor } = splitDevice(ttyNr);
  return major === 4 && minor < 64 ? `tty${minor}` : `${major}:${minor}`;
}

/**
 * Whether a terminal is in noncanonical mode, in which a reader such as an editor gets each key immediately.
 * `settings` is the result of `UserFiles.terminal`, whose last field is the struct termios in hex.
 */
export function isNonCanonical(settings: string): boolean {
  const digits = settings.slice(settings.lastIndexOf(':') + 1);
  const first = Number.parseInt(digits.slice(LOCAL_FLAGS_OFFSET, LOCAL_FLAGS_OFFSET + 2), 16);
  return (first & ICANON) === 0;
}
