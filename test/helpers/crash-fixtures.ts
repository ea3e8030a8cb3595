// Programs that count into a journal while something breaks: one shell in n1 is the parent of them all and
// writes down what it hears of each, as any script would.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readJournal, type JournalReading } from './crash-journal';
import type { MigrateReply__Output, Result } from '../../proto';
import type { Lab } from './lab';
import { eventually, tryMigrate } from './migration';

const START_TIMEOUT_MS = 30_000;

export class JournalFixture {
  /** What the last move came to; undefined while it waits. */
  migrationResult: Result<MigrateReply__Output> | undefined;

  private constructor(
    readonly name: string,
    readonly pid: number,
    private readonly path: string,
  ) {}

  /** Starts one program for each name; they share one parent shell. */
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

  /** What its parent has seen: its output, and at the end a line with its status. */
  get parentOutput(): string {
    return readFileOrEmpty(`${this.path}.out`);
  }

  /** Its wait status as a shell says it; undefined while its parent still waits. */
  get status(): number | undefined {
    const match = /status (\d+)\n$/.exec(this.parentOutput);
    return match === null ? undefined : Number(match[1]);
  }

  /** Has its home move it, and returns at once. */
  startMigration(lab: Lab, target: string): void {
    this.migrationResult = undefined;
    void tryMigrate(lab, this.pid, target).then((done) => {
      this.migrationResult = done;
    });
  }

  /** Asks it to end. */
  requestExit(): void {
    if (!existsSync(`${this.path}.stop`)) writeFileSync(`${this.path}.stop`, '');
  }
}

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // not written yet
  }
}
