// The agent's two logs: a structured log on stderr for troubleshooting, and the journal, an in-memory list of
// recent events that `krgadm log` shows.
import { pino, type Logger } from 'pino';
import type { LoggedMigration } from '../../../proto';
import { detachedPrefix } from '../../../proto/detach';
import { writeLog } from './log-output';

export type { Logger };

export interface JournalEntry {
  readonly timeMs: number;
  readonly node: number;
  readonly kind: 'decision' | 'migration' | 'launch' | 'refused' | 'node' | 'note' | 'error';
  readonly text: string;
  readonly migration?: LoggedMigration;
  readonly pid?: number;
  /** The user of the process concerned, who sees the entry despite `hidepid`. */
  readonly uid?: number;
  /** The ID of the migration attempt, from `formatMigrationId`. */
  readonly id?: string;
}

/** The process, and optionally the migration attempt, that a journal entry concerns. */
export interface LogSubject {
  readonly pid: number;
  readonly migrationId?: number;
}

// About one day of events on a busy node. The journal holds only recent events; the log on stderr is the
// permanent record.
const MAX_ENTRIES = 2000;
const MAX_ROUTINE_ENTRIES = 1000; // in addition to MAX_ENTRIES
const MAX_NAME_LENGTH = 255;
const MAX_TEXT_LENGTH = 1000; // users control parts of the text, such as names and reasons

// Routine entries record the scheduler's ordinary work. A busy node writes many of them every second.
const isRoutine = (kind: JournalEntry['kind']): boolean => kind === 'decision' || kind === 'launch';

/** Creates the agent's logger. KRG_LOG sets the level, which defaults to info. */
export function createLogger(nodeName: string): Logger {
  const write = (line: string): void => writeLog(escapeControls(line));
  return pino({ level: process.env.KRG_LOG ?? 'info', base: { node: nodeName } }, { write });
}

// JSON allows DEL and the C1 control characters unescaped, but a terminal would obey such characters.
function escapeControls(json: string): string {
  return json.replace(/[\u007f-\u009f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}

/** Keeps the newest events of this node in memory, and also writes each event to the log. */
export class Journal {
  private readonly entries: JournalEntry[] = [];
  private readonly counts = new Map<JournalEntry['kind'], number>();
  /** The number of entries ever added, including evicted entries. */
  totalWritten = 0;
  /** Returns the user of a process. The root agent sets the function once the process table exists. */
  ownerOf: (pid: number) => number | undefined = () => undefined;

  constructor(
    private readonly node: number,
    private readonly log: Logger,
  ) {}

  /**
   * Adds an event. `migration` holds the measurements of a migration in structured form, for tools that
   * visualize migrations.
   */
  add(kind: JournalEntry['kind'], fullText: string, subject?: LogSubject, migration?: LoggedMigration): void {
    const text = detachedPrefix(fullText, MAX_TEXT_LENGTH);
    const migrationId = subject?.migrationId ?? 0;
    const subjectFields =
      subject === undefined ? {} : { pid: subject.pid, id: formatMigrationId(migrationId) };
    // By convention, a text about one process starts with the PID.
    const uid = this.ownerOf(subject?.pid ?? (Number.parseInt(text) || 0));
    this.entries.push({
      timeMs: Date.now(),
      node: this.node,
      kind,
      text,
      ...subjectFields,
      ...(uid === undefined ? {} : { uid }),
      ...(migration === undefined ? {} : { migration: boundMigration(migration) }),
    });
    this.totalWritten += 1;
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
    this.evictExcess(isRoutine(kind));
    this.log.info(
      {
        kind,
        ...(subject === undefined ? {} : { pid: subject.pid }),
        ...(migrationId > 0 ? { migration: formatMigrationId(migrationId) } : {}),
      },
      text,
    );
  }

  // Routine entries and the other entries have separate limits, so neither group evicts the other. Within a
  // full group, the oldest entry of the most common kind is evicted. A user who causes many events of one
  // kind, such as refused migrations, therefore cannot push the rarer kinds out of the journal.
  private evictExcess(routine: boolean): void {
    const group = [...this.counts].filter(([kind]) => isRoutine(kind) === routine);
    const size = group.reduce((sum, [, count]) => sum + count, 0);
    if (size <= (routine ? MAX_ROUTINE_ENTRIES : MAX_ENTRIES)) return;
    const [commonestKind, count] = group.reduce((one, other) => (other[1] > one[1] ? other : one));
    this.entries.splice(
      this.entries.findIndex(({ kind }) => kind === commonestKind),
      1,
    );
    this.counts.set(commonestKind, count - 1);
  }

  /**
   * Returns the newest `count` entries in chronological order. A count of 0 returns all retained entries.
   *
   * @param omitRoutine whether to skip scheduler decisions and launches, which then do not count either
   */
  last(count: number, omitRoutine = false): JournalEntry[] {
    const entries = omitRoutine ? this.entries.filter(({ kind }) => !isRoutine(kind)) : this.entries;
    return entries.slice(count > 0 ? -count : 0);
  }
}

/**
 * Formats the ID of a migration attempt for logs. Returns an empty string for 0, which means no migration.
 */
export function formatMigrationId(migrationId: number): string {
  return migrationId > 0 ? `m${migrationId.toString(36)}` : '';
}

// An entry outlives its request, so no quota covers the strings that a user has chosen.
function boundMigration(migration: LoggedMigration): LoggedMigration {
  const { comm = '', reason = '' } = migration;
  return {
    ...migration,
    comm: detachedPrefix(comm, MAX_NAME_LENGTH),
    reason: detachedPrefix(reason, MAX_TEXT_LENGTH),
  };
}
