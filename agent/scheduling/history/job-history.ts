// The finished jobs of this home node. The records are kept in memory, and in an append-only file of JSON lines
// that survives a reboot. See docs/design/job-history.md.
import { appendFile, open, rename } from 'node:fs/promises';
import type { FinishedJob__Output, FinishedJobsRequest__Output } from '../../../proto';
import type { Logger } from '../../platform/daemon/log';
import { tryReadFile } from '../../platform/daemon/replace-file';
import { TimeSlice } from '../../platform/daemon/time-slice';
import type { Usage } from '../../platform/linux/resource-usage';
import { NumberSet } from '../../../proto/number-set';

/** A record takes about 400 bytes on disk, and the file holds up to twice this many records. */
const MAX_RECORDS = 20_000;
const MAX_PAGE_RECORDS = 1000;

export interface JobRecord extends Readonly<FinishedJob__Output> {
  readonly usage: Usage;
  /** The user whose share of the history the record takes: `uid`, or the owner of a subordinate UID. */
  readonly limitsUid: number;
}

export type JobFilter = Omit<FinishedJobsRequest__Output, 'home' | 'reader'>;

export class JobHistory {
  /** By serial number, oldest first. */
  private readonly records = new Map<number, JobRecord>();
  private readonly serialsByUser = new Map<number, number[]>();
  private lastSerial = 0;
  private unwritten: JobRecord[] = [];
  private lineCount = 0;
  /** True if the file may end in a partial line, or lacks records. */
  private isDamaged: boolean;
  private writing = Promise.resolve();

  /** Reads the records of earlier agents. Skips a line that a power loss has damaged. */
  constructor(
    private readonly file: string,
    private readonly log: Pick<Logger, 'error'>,
    private readonly maxRecords = MAX_RECORDS,
  ) {
    const lines = (tryReadFile(file) ?? '').split('\n');
    this.isDamaged = lines.pop() !== '';
    this.lineCount = lines.length;
    for (const record of lines.map(parseRecord)) if (record !== undefined) this.insert(record);
  }

  /** Returns all records, oldest first. */
  all(): JobRecord[] {
    return [...this.records.values()];
  }

  /** Adds a record. Resolves when the record has been written, or the failure has been logged. */
  add(job: Omit<JobRecord, 'serial'>): Promise<void> {
    const record = { ...job, serial: this.lastSerial + 1 };
    this.insert(record);
    // During a write, further records gather into one batch. A stalled disk must not make that batch grow forever.
    if (this.unwritten.length === 0) this.writing = this.writing.then(() => this.write());
    if (this.unwritten.length < this.maxRecords) this.unwritten.push(record);
    else this.isDamaged = true;
    return this.writing;
  }

  // The user with the most records loses one, so that no user can push out the records of a less active user.
  private insert(record: JobRecord): void {
    this.lastSerial = record.serial;
    this.records.set(record.serial, record);
    const own = this.serialsByUser.get(record.limitsUid) ?? [];
    own.push(record.serial);
    this.serialsByUser.set(record.limitsUid, own);
    if (this.records.size <= this.maxRecords) return;
    let longest = own;
    for (const serials of this.serialsByUser.values()) if (serials.length > longest.length) longest = serials;
    this.records.delete(longest.shift() ?? 0);
  }

  private async write(): Promise<void> {
    const batch = this.unwritten;
    this.unwritten = [];
    this.lineCount += batch.length;
    try {
      if (this.isDamaged || this.lineCount > 2 * this.maxRecords) await this.rewrite();
      else await appendFile(this.file, await formatLines(batch), { mode: 0o600, flush: true });
    } catch (error) {
      this.isDamaged = true;
      this.log.error({ error: String(error) }, 'cannot write the job history');
    }
  }

  private async rewrite(): Promise<void> {
    const records = this.all();
    this.isDamaged = false;
    this.lineCount = records.length;
    const temporary = await open(`${this.file}.new`, 'w', 0o600);
    try {
      await temporary.writeFile(await formatLines(records));
      await temporary.sync();
    } finally {
      await temporary.close();
    }
    await rename(`${this.file}.new`, this.file);
  }

  /** Returns the newest records that match, newest first, and whether older records match too. */
  query(filter: JobFilter): { jobs: JobRecord[]; hasMore: boolean } {
    const { beforeSerial, sinceMs, command, node, pid, onlyFailed } = filter;
    const uids = new NumberSet(filter.uids);
    const matches = this.all()
      .filter((job) => job.endedMs >= sinceMs)
      .filter(
        (job) =>
          (beforeSerial === 0 || job.serial < beforeSerial) &&
          (uids.size === 0 || uids.has(job.uid)) &&
          (command === '' || job.command === command) &&
          (node === 0 || job.nodes.includes(node)) &&
          (pid === 0 || job.pid === pid) &&
          (!onlyFailed || job.status > 0),
      );
    const limit = Math.min(filter.limit || MAX_PAGE_RECORDS, MAX_PAGE_RECORDS);
    return { jobs: matches.slice(-limit).reverse(), hasMore: matches.length > limit };
  }
}

function parseRecord(line: string): JobRecord | undefined {
  try {
    const record = JSON.parse(line) as JobRecord;
    return record.serial > 0 ? record : undefined;
  } catch {
    return undefined;
  }
}

async function formatLines(records: readonly JobRecord[]): Promise<string> {
  const timeSlice = new TimeSlice();
  let text = '';
  for (const record of records) {
    text += `${JSON.stringify(record)}\n`;
    await timeSlice.yieldIfExpired();
  }
  return text;
}
