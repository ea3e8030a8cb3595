// The agent's log on stderr, for the person at 3 a.m., and the journal of events that `krgadm log` shows.
import { pino, destination, type Logger } from 'pino';
import type { LoggedMigration } from '../../../proto';

export type { Logger };

export interface JournalEntry {
  readonly timeMs: number;
  readonly node: number;
  readonly kind: 'decision' | 'migration' | 'launch' | 'refused' | 'node' | 'note' | 'error';
  readonly text: string;
  readonly migration?: LoggedMigration;
  readonly pid?: number;
  /** Of the attempt to move it. */
  readonly id?: string;
}

/** Whom a line is about, in which attempt to move it. */
export interface LogSubject {
  readonly pid: number;
  readonly migrationId?: number;
}

// about a day of a busy node; the journal is a window, the log on stderr is the archive
const MAX_ENTRIES = 2000;
const MAX_TEXT_LENGTH = 1000; // users have a say in some of it: names, reasons

/**
 * Creates the agent's logger; level from KRG_LOG (default info). Synchronous, so that the last line before a
 * crash is there.
 */
export function createLogger(nodeName: string): Logger {
  return pino(
    { level: process.env.KRG_LOG ?? 'info', base: { node: nodeName } },
    destination({ fd: 2, sync: true }),
  );
}

/** Keeps the newest events of this node in memory and writes each to the log as well. */
export class Journal {
  private readonly entries: JournalEntry[] = [];
  private readonly counts = new Map<JournalEntry['kind'], number>();
  /** How many have been written, those included that are forgotten. */
  totalWritten = 0;

  constructor(
    private readonly node: number,
    private readonly log: Logger,
  ) {}

  /** `move` are the figures behind the text of a migration, for programs that draw it. */
  add(kind: JournalEntry['kind'], fullText: string, subject?: LogSubject, migration?: LoggedMigration): void {
    const text = fullText.slice(0, MAX_TEXT_LENGTH);
    const subjectFields =
      subject === undefined ? {} : { pid: subject.pid, id: formatMigrationId(subject.migrationId ?? 0) };
    this.entries.push({
      timeMs: Date.now(),
      node: this.node,
      kind,
      text,
      ...subjectFields,
      ...(migration === undefined ? {} : { migration }),
    });
    this.totalWritten += 1;
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
    if (this.entries.length > MAX_ENTRIES) this.evictOne();
    this.log.info(
      {
        kind,
        ...(subject === undefined ? {} : { pid: subject.pid }),
        ...((subject?.migrationId ?? 0) > 0
          ? { migration: formatMigrationId(subject?.migrationId ?? 0) }
          : {}),
      },
      text,
    );
  }

  // The oldest of the kind that has most: who has much of one written, as by moves that are refused, does not
  // drive out what else he did.
  private evictOne(): void {
    const [commonestKind, count] = [...this.counts].reduce((one, other) => (other[1] > one[1] ? other : one));
    this.entries.splice(
      this.entries.findIndex(({ kind }) => kind === commonestKind),
      1,
    );
    this.counts.set(commonestKind, count - 1);
  }

  /** The newest `count` entries in order of time; 0 = all that are kept. */
  last(count: number): JournalEntry[] {
    return count > 0 ? this.entries.slice(-count) : [...this.entries];
  }
}

/** How the id of an attempt to move is written; empty for what belongs to none. */
export function formatMigrationId(migrationId: number): string {
  return migrationId > 0 ? `m${migrationId.toString(36)}` : '';
}
