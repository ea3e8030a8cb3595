// What the kernel reads in the memory of a process: its arguments, environment and mappings. Whoever shares that
// memory can keep it locked, and whoever reads then waits without an end. So krg-user-files reads, and is ended.

/** Files of /proc/PID for which the kernel waits for the process's memory. `shared`: mappings others may have too. */
export type MemoryFile = 'cmdline' | 'environ' | 'io' | 'maps' | 'shared';

const BACKOFF_MS = 10_000; // a user who let somebody wait is not asked about for so long
const MAX_ARGUMENT_BYTES = 4096;
const MIN_ARGUMENT_BYTES = 128;
const MAX_TOTAL_BYTES = 4 << 20;

interface OwnedProcess {
  readonly outerPid: number;
  readonly uid: number;
}

/** Asks krg-user-files; rejects when it does not answer. */
type HelperQuery = (args: readonly string[]) => Promise<readonly string[]>;

export class ProcMemoryReader {
  private readonly backoffUntilMs = new Map<number, number>();

  constructor(private readonly query: HelperQuery) {}

  /**
   * The first `most` bytes of a file of each of these processes, in this order. Undefined: its user lets whoever
   * reads wait. Who has ended has none.
   */
  async read(
    file: MemoryFile,
    processes: readonly OwnedProcess[],
    maxBytes: number,
  ): Promise<readonly (Buffer | undefined)[]> {
    const nowMs = performance.now();
    const eligible = processes.filter(({ uid }) => !((this.backoffUntilMs.get(uid) ?? 0) > nowMs));
    const found = new Map(
      await this.fetchFiles(file, eligible, maxBytes).catch(async () => {
        const users = [...new Set(eligible.map(({ uid }) => uid))];
        return (
          await Promise.all(users.map((uid) => this.fetchFilesOfUser(uid, file, eligible, maxBytes)))
        ).flat();
      }),
    );
    return processes.map(({ outerPid }) => found.get(outerPid));
  }

  private async fetchFilesOfUser(
    uid: number,
    file: MemoryFile,
    processes: readonly OwnedProcess[],
    maxBytes: number,
  ): Promise<[number, Buffer][]> {
    const userProcesses = processes.filter((process) => process.uid === uid);
    return this.fetchFiles(file, userProcesses, maxBytes).catch(() => {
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
    const pids = processes.map(({ outerPid }) => String(outerPid));
    const texts = await this.query(['proc-files', `${file} ${maxBytes}`, ...pids]);
    return processes.map(({ outerPid }, at) => [outerPid, Buffer.from((texts[at] ?? '').slice(1), 'hex')]);
  }

  /** The arguments of each, in this order; of very long ones the beginning. None: they cannot be told. */
  async arguments(processes: readonly OwnedProcess[]): Promise<string[][]> {
    const texts = await this.read('cmdline', processes, argumentBytesLimit(processes.length));
    return texts.map((text) =>
      text === undefined || text.length === 0 ? [] : text.toString().replace(/\0$/, '').split('\0'),
    );
  }
}

/** How many bytes of its arguments are told of each of so many processes, so that one message has room for all. */
export function argumentBytesLimit(count: number): number {
  return Math.max(
    MIN_ARGUMENT_BYTES,
    Math.min(MAX_ARGUMENT_BYTES, Math.floor(MAX_TOTAL_BYTES / Math.max(1, count))),
  );
}

/** The same of arguments that are here. */
export function truncateArguments(args: readonly string[]): string[] {
  return args.join('\0').slice(0, MAX_ARGUMENT_BYTES).split('\0');
}
