// Names and numbers of terminals. Pure.

const FIRST_PTY_MAJOR = 136;
const LAST_PTY_MAJOR = 143;
const PTYS_PER_MAJOR = 256;

const LOCAL_FLAGS_OFFSET = 24; // hexadecimal digits, in what the kernel calls struct termios
const ICANON = 0x2;

/** Major and minor number of a terminal, as tty_nr in proc(5) has them: minor in bits 31-20 and 7-0. */
function splitDevice(ttyNr: number): { major: number; minor: number } {
  return { major: (ttyNr >>> 8) & 0xfff, minor: (ttyNr & 0xff) | ((ttyNr >>> 12) & 0xfff00) };
}

/** Number N of the pseudo-terminal /dev/pts/N with this device number; -1 when it is none. */
export function terminalIndex(ttyNr: number): number {
  const { major, minor } = splitDevice(ttyNr);
  const isPty = major >= FIRST_PTY_MAJOR && major <= LAST_PTY_MAJOR;
  return isPty ? (major - FIRST_PTY_MAJOR) * PTYS_PER_MAJOR + minor : -1;
}

/** The name that ps prints for a device number: pts/3, tty1, or ? for none. */
export function terminalName(ttyNr: number): string {
  const index = terminalIndex(ttyNr);
  if (ttyNr === 0) return '?';
  if (index >= 0) return `pts/${index}`;
  const { major, minor } = splitDevice(ttyNr);
  return major === 4 && minor < 64 ? `tty${minor}` : `${major}:${minor}`;
}

/** Whether who reads a terminal gets each key at once, as editors want it; `settings` as UserFiles.terminal has them. */
export function isNonCanonical(settings: string): boolean {
  const digits = settings.slice(settings.lastIndexOf(':') + 1);
  const first = Number.parseInt(digits.slice(LOCAL_FLAGS_OFFSET, LOCAL_FLAGS_OFFSET + 2), 16);
  return (first & ICANON) === 0;
}
