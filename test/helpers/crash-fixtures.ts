// The processes that the crash tests migrate. Each runs test/fixtures/journal.c, which appends a counter and
// the current node name to a journal file. A shell on n1 starts the processes and records the output and exit
// status of each, so a test sees exactly what an ordinary parent script would see.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readJournal, type JournalReading } from './crash-journal';
import type { MigrateReply__Output, Result } from '../../proto';
import type { Lab } from './lab';
import { eventually, tryMigrate } from './migration';

const START_TIMEOUT_MS = 30_000;

/** A handle for one running journal process. */
export class JournalFixture {
  /** The result of the most recent migration; undefined while the migration is in progress. */
  migrationResult: Result<MigrateReply__Output> | undefined;

  private constructor(
    readonly name: string,
    readonly pid: number,
    private readonly path: string,
  ) {}

  /**
   * Starts one process per name from a single shell on n1, and waits until each has written a journal entry.
   */
  static async startAll(
    lab: Lab,
    program: string,
    directory: string,
    names: readonly string[],
  ): Promise<JournalFixture[]> {
    const script =
      'program=$1 directory=$2; shift 2; for name in "$@"; do path=$directory/$name; ' +
      '{ { sh -c \'echo $$ >"$1.pid"; exec "$0" "$1.journal" "$1.stop"\' "$program" "$path"; echo "status $?"; } | cat >"$path.out"; } & done; wait';
    lab.spawn('n1', ['bash', '-c', script, 'bash', program, directory, ...names], { stdin: '' });
    return Promise.all(
      names.map(async (name) => {
        const path = join(directory, name);
        const pid = await eventually(
          () => Promise.resolve(Number(readFileOrEmpty(`${path}.pid`))),
          (value) => value > 0,
          START_TIMEOUT_MS,
        );
        await eventually(
          () => Promise.resolve(readJournal(readFileOrEmpty(`${path}.journal`)).lastCount),
          (last) => last > 0,
          START_TIMEOUT_MS,
        );
        return new JournalFixture(name, pid, path);
      }),
    );
  }

  get journal(): JournalReading {
    return readJournal(readFileOrEmpty(`${this.path}.journal`));
  }

  /**
   * What the parent shell has recorded: the process's stdout, followed by a `status N` line after the process
   * has exited.
   */
  get parentOutput(): string {
    return readFileOrEmpty(`${this.path}.out`);
  }

  /**
   * The exit status as the shell reports it (128 + N for signal N); undefined while the parent is still
   * waiting.
   */
  get status(): number | undefined {
    const match = /status (\d+)\n$/.exec(this.parentOutput);
    return match === null ? undefined : Number(match[1]);
  }

  /** Asks the home node for a migration, without waiting. The result appears in `migrationResult`. */
  startMigration(lab: Lab, target: string): void {
    this.migrationResult = undefined;
    void tryMigrate(lab, this.pid, target).then((done) => {
      this.migrationResult = done;
    });
  }

  /** Creates the stop file, which makes the process exit normally. */
  requestExit(): void {
    if (!existsSync(`${this.path}.stop`)) writeFileSync(`${this.path}.stop`, '');
  }
}

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // the file does not exist yet
  }
}
