// Manages the directories in which the file servers of jobs keep their undo logs, on the home node
// (native/sandbox/homefs/home/undo-store.h). A directory is named after the server's number and belongs to the job's
// user. The agent never opens a file in such a directory, and only removes the files.
import { mkdir, readdir, rmdir, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import {
  decodeControl,
  encodeControl,
  type RollbackResult,
  type UndoRequest,
} from '../../platform/wire/control';
import { runHomefsCommand } from './homefs-command';

/** Limits the steps before a rollback: the fence, and the dry run on a dead server's log. */
export const ROLLBACK_TIMEOUT_MS = 60_000;
const CHECK_TIMEOUT = {
  ms: ROLLBACK_TIMEOUT_MS,
  message: "cannot roll back the job's files: a file system did not respond",
};

/**
 * Rolls back from the undo log of a dead server. Rejects if the command fails, or if the checks time out.
 *
 * Only a dry run has a timeout. A rollback that is killed between a change and the record of that change
 * cannot be continued, because the next attempt takes the change for another process's work.
 */
export async function rollBackFromDisk(
  nativeDirectory: string,
  request: UndoRequest,
): Promise<RollbackResult> {
  const undo = async (isDryRun: boolean): Promise<RollbackResult> => {
    const input = encodeControl('UndoRequest', { ...request, rollback: { ...request.rollback, isDryRun } });
    const output = await runHomefsCommand(
      nativeDirectory,
      'undo',
      input,
      isDryRun ? CHECK_TIMEOUT : undefined,
    );
    return decodeControl('RollbackResult', output);
  };
  const checked = await undo(true);
  return request.rollback.isDryRun === true || checked.outcome !== 'ROLLED_BACK' ? checked : undo(false);
}

export class UndoLogs {
  /** The numbers of the servers that may have a directory. */
  private readonly numbers = new Set<number>();

  constructor(private readonly paths: { readonly lib: string }) {}

  get count(): number {
    return this.numbers.size;
  }

  pathOf(number: number): string {
    return join(this.baseDirectory, String(number));
  }

  private get baseDirectory(): string {
    return join(this.paths.lib, 'undo');
  }

  /** Finds the directories of earlier agents and boots. Returns the highest number in use. */
  async adopt(): Promise<number> {
    for (const name of await list(this.baseDirectory)) if (/^\d+$/.test(name)) this.numbers.add(Number(name));
    return Math.max(0, ...this.numbers);
  }

  /** Returns the path of the directory that a new server creates. */
  async reserve(number: number): Promise<string> {
    this.numbers.add(number);
    // On a full disk, the server keeps its log in memory.
    await mkdir(this.baseDirectory, { recursive: true, mode: 0o700 }).catch(() => undefined);
    return this.pathOf(number);
  }

  /** Removes the directories that are not needed. After a failure, the next agent tries again. */
  async removeUnless(isNeeded: (number: number) => boolean): Promise<void> {
    for (const number of [...this.numbers]) {
      if (isNeeded(number) || !this.numbers.delete(number)) continue;
      const directory = this.pathOf(number);
      // Not recursive, because the user could replace a subdirectory with a symbolic link.
      for (const name of await list(directory)) await removeEntry(join(directory, name));
      await removeEntry(directory);
    }
  }
}

function list(directory: string): Promise<string[]> {
  return readdir(directory).catch(() => []);
}

function removeEntry(path: string): Promise<void> {
  return unlink(path)
    .catch(() => rmdir(path))
    .catch(() => undefined);
}
