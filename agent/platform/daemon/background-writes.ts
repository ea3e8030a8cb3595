// Writes files in the background, for data that other nodes report. A write to a busy disk can
// take seconds, which must not block the main thread. Only for data that the agent can learn again, because a
// crash or a disk error loses the write.
import { replaceFileDurably } from './replace-file';

/** The latest contents of each file, in the order of the first change. */
const pending = new Map<string, { readonly text: string }>();
let writing = Promise.resolve();

/** Atomically replaces a file soon. A later call supersedes this one. */
export function replaceFileLater(file: string, text: string): void {
  const isIdle = pending.size === 0;
  pending.set(file, { text });
  if (isIdle) writing = writePending();
}

/** Resolves when all background writes have ended. */
export function backgroundWritesDone(): Promise<void> {
  return writing;
}

// Writes one file at a time, so that a slow disk occupies only one thread of the pool.
async function writePending(): Promise<void> {
  for (const [file, contents] of pending) {
    await replaceFileDurably(file, contents.text).catch(() => undefined);
    const latest = pending.get(file) ?? contents;
    pending.delete(file);
    if (latest !== contents) pending.set(file, latest); // the loop reaches the new entry too
  }
}
