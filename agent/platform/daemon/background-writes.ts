// Writes files in the background, for data that other nodes report. A write to a busy disk can
// take seconds, which must not block the main thread. Only for data that the agent can learn again, because a
// crash or a disk error loses the write.
import { rm } from 'node:fs/promises';
import { replaceFileDurably } from './replace-file';

/** The latest contents of each file, in the order of the first change. An undefined text removes the file. */
const pending = new Map<string, { readonly text: string | undefined }>();
let writing = Promise.resolve();

/** Atomically replaces a file soon, or removes the file if `text` is undefined. A later call supersedes this one. */
export function replaceFileLater(file: string, text: string | undefined): void {
  const isIdle = pending.size === 0;
  pending.set(file, { text });
  if (isIdle) writing = writePending();
}

/** Returns whether a background write may still replace the file. */
export function hasBackgroundWrite(file: string): boolean {
  return pending.has(file);
}

/** Resolves when all background writes have ended. */
export function backgroundWritesDone(): Promise<void> {
  return writing;
}

// Writes one file at a time, so that a slow disk occupies only one thread of the pool.
async function writePending(): Promise<void> {
  for (const [file, contents] of pending) {
    await writeOrRemove(file, contents.text).catch(() => undefined);
    const latest = pending.get(file) ?? contents;
    pending.delete(file);
    if (latest !== contents) pending.set(file, latest); // the loop reaches the new entry too
  }
}

function writeOrRemove(file: string, text: string | undefined): Promise<void> {
  return text === undefined ? rm(file, { force: true }) : replaceFileDurably(file, text);
}
