// Directories that are the agent's own, in places where nobody but root can exchange a name.
import { chmodSync, existsSync, mkdirSync, rmSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { formatBytes } from '../../../scheduler/state/format';
import { replaceFile } from './replace-file';

const BYTES_PER_PROGRAM = 1 << 20; // the records and images of most, without their memory
const MIN_FREE_BYTES = 64 << 20;
const MIN_FREE_DIVISOR = 16;
const RESERVE_FILE = 'reserve';
const RESERVE_BYTES = 256 << 10; // an agent writes some KiB when it begins

/** Makes it, with what is missing above it; nobody else can enter it. */
export function makePrivateDirectory(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
}

/** Whoever can come to it, or has it open, may go there; what is in it he cannot see. */
export function makeTraversable(path: string): void {
  chmodSync(path, 0o711);
}

/** Removes it with all that is in it, if it is there. */
export function removePrivateDirectory(path: string): void {
  rmSync(path, { recursive: true, force: true });
}

/**
 * Why a node has no room for what must be written down of one more program, in a sentence that follows its name;
 * undefined: it has. `memoryBytes`: what of its memory lies there for a while.
 */
export function diskFullReason(
  { run, state }: { readonly run: string; readonly state: string },
  memoryBytes = 0,
): string | undefined {
  const needed = BYTES_PER_PROGRAM + memoryBytes;
  for (const directory of [run, state]) {
    const freeBytes = freeBytesIn(directory);
    if (freeBytes < needed)
      return `has only ${formatBytes(freeBytes)} free in ${directory}, but up to ${formatBytes(needed)} is needed`;
  }
  return undefined;
}

/** Whether others have some of its disk left: images that arrive may be anybody's (as in native/pages/images.c). */
export function hasFreeSpaceMargin(directory: string): boolean {
  const { bavail, blocks, bsize } = statfsSync(directory);
  return bavail * bsize >= Math.min((blocks * bsize) / MIN_FREE_DIVISOR, MIN_FREE_BYTES);
}

/** Keeps some room of a disk for an agent that begins when it is full, as far as there is room. */
export function ensureReserveFile(directory: string): void {
  const file = join(directory, RESERVE_FILE);
  if (existsSync(file) || freeBytesIn(directory) < BYTES_PER_PROGRAM) return;
  replaceFile(file, '0'.repeat(RESERVE_BYTES)); // a file with holes would take none
}

/** Gives that room to an agent that begins, if it needs it. */
export function releaseReserveIfFull(directory: string): void {
  if (freeBytesIn(directory) < RESERVE_BYTES) rmSync(join(directory, RESERVE_FILE), { force: true });
}

function freeBytesIn(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}
