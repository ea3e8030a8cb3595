// Reads the /proc files that the kernel generates from a process's memory, such as cmdline, environ and maps.
// Any process that shares the memory can hold the memory lock indefinitely and block the reader. Some other
// files wait for the process's execve(2), which can wait for that lock. A reader of fd or fdinfo can block in the
// last close of a user's file. The agent therefore delegates these reads to the helper krg-user-files, which is
// killed on a timeout.
import type { ProcessRef } from '../linux/proc/process-ref';
import { chargedUidOf } from '../linux/subordinate-ids';

/**
 * The files in /proc/PID whose reads can block on the process. Four are not real files: `shared` selects the
 * mappings that other processes may share, `memory-setting` names a setting in smaps that CRIU drops,
 * `semop-importer` names a mapped file that can use System V semaphores, and
 * `directory-pair` is empty unless the main thread's stack holds the `struct stat` of two directories.
 * `fd` has one line per descriptor, with the number, a tab and the target. `fd`, `maps` and `shared` end with the
 * first line that exceeds the limit on bytes, so a result above the limit may be incomplete.
 */
export type MemoryFile =
  | 'all-maps'
  | 'attr/current'
  | 'cmdline'
  | 'directory-pair'
  | 'environ'
  | 'fd'
  | `fdinfo/${number}`
  | 'io'
  | 'maps'
  | 'memory-setting'
  | 'numa_maps'
  | 'semop-importer'
  | 'shared'
  | 'smaps'
  | 'wchan';

// After a read times out, all processes of the same user are skipped for this long.
const BACKOFF_MS = 10_000;
const MAX_ARGUMENT_BYTES = 4096;
const MIN_ARGUMENT_BYTES = 128;
const MIN_BYTES_PER_ARGUMENT = 16; // on average
const MAX_TOTAL_BYTES = 4 << 20;

/** A process to read from, and its user. */
export interface OwnedProcess {
  readonly outerPid: number;
  readonly uid: number;
  /** If set, the helper reads the file only from this process. Set for all processes of a read, or for none. */
  readonly expected?: ProcessRef;
}

/** Reads a file of each process through krg-user-files. Rejects on a timeout. */
type HelperQuery = (
  file: MemoryFile,
  outerPids: readonly number[],
  maxBytes: number,
  expected: readonly ProcessRef[],
) => Promise<readonly Buffer[]>;

/**
 * Reads such files in batches. If a batch times out, each user's processes are retried separately, so that
 * one user cannot block the results for other users.
 */
export class ProcMemoryReader {
  private readonly backoffUntilMs = new Map<number, number>();

  constructor(private readonly query: HelperQuery) {}

  /**
   * Returns the first `maxBytes` of the file for each process, in order. An entry is undefined if a process
   * of the same user has blocked a read, and empty if the process has exited or is not the expected one.
   */
  async read(
    file: MemoryFile,
    processes: readonly OwnedProcess[],
    maxBytes: number,
  ): Promise<readonly (Buffer | undefined)[]> {
    const eligible = this.withoutBlockedUsers(processes);
    const found = new Map(
      await this.fetchFiles(file, eligible, maxBytes).catch(async () => {
        const retries = [...groupByUser(eligible)].map(([uid, own]) =>
          this.fetchFilesOfUser(uid, file, own, maxBytes),
        );
        return (await Promise.all(retries)).flat();
      }),
    );
    return processes.map(({ outerPid }) => found.get(outerPid));
  }

  private withoutBlockedUsers(processes: readonly OwnedProcess[]): readonly OwnedProcess[] {
    for (const [uid, untilMs] of this.backoffUntilMs)
      if (untilMs <= performance.now()) this.backoffUntilMs.delete(uid);
    if (this.backoffUntilMs.size === 0) return processes;
    return [...groupByUser(processes)].flatMap(([uid, own]) => (this.backoffUntilMs.has(uid) ? [] : own));
  }

  private async fetchFilesOfUser(
    uid: number,
    file: MemoryFile,
    processes: readonly OwnedProcess[],
    maxBytes: number,
  ): Promise<[number, Buffer][]> {
    return this.fetchFiles(file, processes, maxBytes).catch(() => {
      this.backoffUntilMs.set(uid, performance.now() + BACKOFF_MS);
      return [];
    });
  }

  private async fetchFiles(
    file: MemoryFile,
    processes: readonly OwnedProcess[],
    maxBytes: number,
  ): Promise<[number, Buffer][]> {
    if (processes.length === 0) return [];
    const pids = processes.map(({ outerPid }) => outerPid);
    const refs = processes.flatMap(({ expected }) => expected ?? []);
    const texts = await this.query(file, pids, maxBytes, refs);
    return processes.map(({ outerPid }, at) => [outerPid, texts[at] ?? Buffer.alloc(0)]);
  }

  /**
   * Returns the command line of each process, in order. Long command lines are truncated, and unavailable
   * command lines are empty.
   */
  async arguments(processes: readonly OwnedProcess[]): Promise<string[][]> {
    const maxBytes = argumentBytesLimit(processes.length);
    const texts = await this.read('cmdline', processes, maxBytes);
    return texts.map((text) =>
      text === undefined || text.length === 0
        ? []
        : splitArguments(text.toString().replace(/\0$/, ''), maxBytes),
    );
  }
}

// A subordinate UID counts as its owner. Otherwise one user could occupy every helper with a retry for each UID.
function groupByUser(processes: readonly OwnedProcess[]): Map<number, OwnedProcess[]> {
  const owners = new Map(
    [...new Set(processes.map(({ uid }) => uid))].map((uid) => [uid, chargedUidOf(uid)]),
  );
  return Map.groupBy(processes, ({ uid }) => owners.get(uid) ?? uid);
}

/**
 * Returns the limit on the command line bytes per process, such that the command lines of `count` processes
 * fit in one message.
 */
export function argumentBytesLimit(count: number): number {
  return Math.max(
    MIN_ARGUMENT_BYTES,
    Math.min(MAX_ARGUMENT_BYTES, Math.floor(MAX_TOTAL_BYTES / Math.max(1, count))),
  );
}

/** Truncates a command line that the caller already has to the maximum length per process. */
export function truncateArguments(args: readonly string[]): string[] {
  return splitArguments(args.join('\0').slice(0, MAX_ARGUMENT_BYTES), MAX_ARGUMENT_BYTES);
}

// Other nodes limit the number of values in a listing (proto/call-limits.ts), and a user must not be able to
// exceed that limit with thousands of empty arguments. Surplus arguments are therefore joined with spaces.
function splitArguments(commandLine: string, maxBytes: number): string[] {
  const args = commandLine.split('\0');
  const last = Math.floor(maxBytes / MIN_BYTES_PER_ARGUMENT) - 1;
  return args.length <= last ? args : [...args.slice(0, last), args.slice(last).join(' ')];
}
