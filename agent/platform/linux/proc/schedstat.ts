// Whether a process has run since somebody looked, by how often its first thread was given a CPU; part of
// proc.ts. The file is kept open: one read a look, and a PID used again is not taken for the old one.
import { closeSync, openSync } from 'node:fs';
import { attempt } from './proc';
import { readOpenFile, readProcFile } from './read-text';

// of the descriptors an agent may have; of processes beyond that the file is opened each time
const MAX_OPEN_FILES = 1024;

export class SchedstatReader {
  private readonly files = new Map<number, number>();

  /**
   * What the scheduler has counted for the first thread of a process so far, as text; undefined when it has
   * ended.
   */
  read(outerPid: number): string | undefined {
    const openFile = this.files.get(outerPid);
    if (openFile !== undefined) {
      const text = attempt(() => readOpenFile(openFile));
      if (text !== undefined) return text;
      this.close(outerPid); // it has ended; another may have its PID by now
    }
    return this.files.size < MAX_OPEN_FILES
      ? this.open(outerPid)
      : attempt(() => readProcFile(schedstatPath(outerPid)));
  }

  private open(outerPid: number): string | undefined {
    const file = attempt(() => openSync(schedstatPath(outerPid), 'r'));
    if (file === undefined) return undefined;
    this.files.set(outerPid, file);
    return attempt(() => readOpenFile(file));
  }

  /** Lets go of the files of all processes but these. */
  closeAllExcept(outerPids: ReadonlyMap<number, unknown>): void {
    for (const outerPid of this.files.keys()) if (!outerPids.has(outerPid)) this.close(outerPid);
  }

  /** How many files are kept open. */
  get size(): number {
    return this.files.size;
  }

  private close(outerPid: number): void {
    const file = this.files.get(outerPid);
    this.files.delete(outerPid);
    if (file !== undefined) closeSync(file);
  }
}

function schedstatPath(outerPid: number): string {
  return `/proc/${outerPid}/schedstat`;
}
