// Reads /proc/PID/schedstat, from which the agent cheaply detects whether a process has run since the last
// poll. The file counts how often the main thread was scheduled. Each file stays open, so a poll costs one
// read, and a reused PID is not mistaken for the old process.
import { closeSync, openSync } from 'node:fs';
import { attempt } from './proc';
import { readOpenFile, readProcFile } from './read-text';

// Limits this module's share of the agent's descriptors. For further processes, the file is reopened on each
// poll.
const MAX_OPEN_FILES = 1024;

/** A cache of open schedstat files, indexed by the PID in the agent's namespace. */
export class SchedstatReader {
  private readonly files = new Map<number, number>();

  /** Returns the schedstat text of a process's main thread, or undefined if the process has exited. */
  read(outerPid: number): string | undefined {
    const openFile = this.files.get(outerPid);
    if (openFile !== undefined) {
      const text = attempt(() => readOpenFile(openFile));
      if (text !== undefined) return text;
      this.close(outerPid); // the process exited, and its PID may have been reused
    }
    return this.files.size < MAX_OPEN_FILES
      ? this.open(outerPid)
      : attempt(() => readProcFile(schedstatPath(outerPid)));
  }

  /** Returns whether the process of an earlier `read` still exists. False if that process's file was not kept open. */
  stillExists(outerPid: number): boolean {
    const openFile = this.files.get(outerPid);
    return openFile !== undefined && attempt(() => readOpenFile(openFile)) !== undefined;
  }

  private open(outerPid: number): string | undefined {
    const file = attempt(() => openSync(schedstatPath(outerPid), 'r'));
    if (file === undefined) return undefined;
    this.files.set(outerPid, file);
    return attempt(() => readOpenFile(file));
  }

  /** The number of open files. */
  get size(): number {
    return this.files.size;
  }

  /** Closes the file of a process, if the file is open. */
  close(outerPid: number): void {
    const file = this.files.get(outerPid);
    this.files.delete(outerPid);
    if (file !== undefined) closeSync(file);
  }
}

function schedstatPath(outerPid: number): string {
  return `/proc/${outerPid}/schedstat`;
}
