// Reads small files of /proc with one shared buffer; part of proc.ts. readFileSync makes one of 64 KiB for
// each, which an agent that reads hundreds a second pays for.
import { closeSync, openSync, readSync } from 'node:fs';
import { textOf } from '../../../../proto/byte-text';

/** `names`: as byte-text.ts has them. */
type Encoding = 'latin1' | 'utf8' | 'names';

const BUFFER_BYTES = 65_536;
const sharedBuffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);

/**
 * The text of a file that the kernel hands out whole in one read, as it does all that are one record (stat,
 * status, cgroup...). Throws as openSync does.
 */
export function readProcFile(path: string, encoding: Encoding = 'latin1'): string {
  const file = openSync(path, 'r');
  try {
    return readOpenFile(file, encoding);
  } finally {
    closeSync(file);
  }
}

/**
 * A file of the machine that is read every second: opened once. Throws as openSync does where there is none.
 */
export class OpenProcFile {
  private file: number | undefined;

  constructor(private readonly path: string) {}

  read(): string {
    return readOpenFile((this.file ??= openSync(this.path, 'r')));
  }
}

/** The number behind `name` and a colon where a line begins with it, as in meminfo; 0 without one. */
export function numberAfter(text: string, name: string): number {
  const at = text.startsWith(`${name}:`) ? 0 : text.indexOf(`\n${name}:`) + 1;
  return at === 0 && !text.startsWith(`${name}:`)
    ? 0
    : Number.parseInt(text.slice(at + name.length + 1, at + name.length + 24), 10) || 0;
}

/** The same of a file that is kept open. */
export function readOpenFile(file: number, encoding: Encoding = 'latin1'): string {
  const size = readSync(file, sharedBuffer, 0, BUFFER_BYTES, 0);
  return encoding === 'names'
    ? textOf(sharedBuffer.subarray(0, size))
    : sharedBuffer.toString(encoding, 0, size);
}

/**
 * The text of a file that may need more than one read, as bytes that are characters. Throws as openSync does.
 */
export function readLongProcFile(path: string): string {
  const file = openSync(path, 'r');
  try {
    let text = '';
    for (
      let count = readSync(file, sharedBuffer, 0, BUFFER_BYTES, null);
      count > 0;
      count = readSync(file, sharedBuffer, 0, BUFFER_BYTES, null)
    )
      text += sharedBuffer.toString('latin1', 0, count);
    return text;
  } finally {
    closeSync(file);
  }
}
