// Writes the agent's log to stderr. Peers and users can cause any number of lines, so the log must neither fill
// the node's memory nor end the agent when a write fails.
import { fstatSync, ftruncateSync, statfsSync, writeFileSync } from 'node:fs';

const STDERR = 2;
const TMPFS_MAGIC = 0x0102_1994;
const BLOCK_BYTES = 512; // the unit of st_blocks
const MAX_BYTES_IN_MEMORY = 16 << 20;
const TRUNCATION_NOTICE = `krgd: the log has reached ${MAX_BYTES_IN_MEMORY >> 20} MiB, and starts again\n`;

/**
 * Writes synchronously, so that the last line before a crash is not lost. Drops a text that cannot be written.
 * Empties a full log on a tmpfs, such as /run. The administrator's tools rotate any other log.
 */
export function writeLog(text: string): void {
  try {
    const isFull =
      fstatSync(STDERR).blocks * BLOCK_BYTES > MAX_BYTES_IN_MEMORY &&
      statfsSync(`/proc/self/fd/${STDERR}`).type === TMPFS_MAGIC;
    if (isFull) ftruncateSync(STDERR);
    writeFileSync(STDERR, isFull ? TRUNCATION_NOTICE + text : text);
  } catch {
    // There is no other place to report the failure.
  }
}
