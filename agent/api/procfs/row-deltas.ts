// Delta encoding for the cluster-wide /proc: a node sends only the rows (one per process) that changed since
// the receiver's last request. Most processes sleep, and sending the same megabyte again would cost more than
// reading it from /proc. No I/O.
import { rowKey } from './row-format';

/** Identifies one snapshot: `series` names the encoder, and `generation` counts that encoder's snapshots. */
export interface SeriesPosition {
  readonly series: number;
  readonly generation: number;
}

export interface RowDelta extends SeriesPosition {
  readonly rows: readonly Buffer[];
  /** The keys of all current rows, in order, 8 bytes each. The receiver drops rows that are not listed. */
  readonly present: Buffer;
}

/** The sending side. A node has one encoder for each set of files that readers request. */
export class RowDeltaEncoder {
  private generation = 0;
  private rows = new Map<bigint, { readonly bytes: Buffer; readonly changedInGeneration: number }>();

  /**
   * `series` must differ from every series that a receiver may have seen, including those of earlier runs of
   * the agent.
   */
  constructor(private readonly series: number) {}

  /**
   * Starts a new generation with `rows`, and returns the rows that changed since `receiverPosition`. A
   * receiver from another series gets all rows.
   */
  encode(rows: readonly Buffer[], receiverPosition: SeriesPosition): RowDelta {
    const previousRows = this.rows;
    this.generation += 1;
    this.rows = new Map(
      rows.map((bytes) => {
        const previous = previousRows.get(rowKey(bytes));
        return [
          rowKey(bytes),
          previous?.bytes.equals(bytes) === true ? previous : { bytes, changedInGeneration: this.generation },
        ];
      }),
    );
    const sinceGeneration = receiverPosition.series === this.series ? receiverPosition.generation : 0;
    const entries = [...this.rows.values()];
    return {
      series: this.series,
      generation: this.generation,
      rows: entries
        .filter(({ changedInGeneration }) => changedInGeneration > sinceGeneration)
        .map(({ bytes }) => bytes),
      present: Buffer.concat(entries.map(({ bytes }) => bytes.subarray(KEY_OFFSET, KEY_OFFSET + KEY_BYTES))),
    };
  }
}

const KEY_OFFSET = 4;
/** The size of one entry of `RowDelta.present`. */
export const KEY_BYTES = 8;
/** The largest message. An honest node's rows fit, because a new receiver gets them all in one message. */
const MAX_TOTAL_BYTES = 16 << 20;
/** What a decoder may keep beyond twice the size of its rows. */
const MAX_SLACK_BYTES = 256 << 10;

// The sender chooses the keys, which as numbers could all collide in a map; see number-set.ts.
const keyAt = (bytes: Buffer, offset: number): string => bytes.toString('base64', offset, offset + KEY_BYTES);

/** The receiving side, which rebuilds a node's full list of rows from deltas. */
export class RowDeltaDecoder implements SeriesPosition {
  series = 0;
  generation = 0;
  private rows = new Map<string, Buffer>();

  /**
   * Applies a delta, unless a later delta of the same series has already been applied. Rows beyond
   * `MAX_TOTAL_BYTES` are dropped, so that a series of deltas cannot fill the memory.
   */
  apply({ series, generation, rows, present }: RowDelta): void {
    if (series === this.series && generation <= this.generation) return;
    let totalBytes = 0;
    const mergedRows = series === this.series ? this.rows : new Map<string, Buffer>();
    for (const row of rows) mergedRows.set(keyAt(row, KEY_OFFSET), row);
    this.rows = new Map();
    for (let offset = 0; offset + KEY_BYTES <= present.length; offset += KEY_BYTES) {
      const key = keyAt(present, offset);
      const row = mergedRows.get(key);
      totalBytes += row?.length ?? 0;
      if (row !== undefined && totalBytes <= MAX_TOTAL_BYTES) this.rows.set(key, row);
    }
    this.series = series;
    this.generation = generation;
    this.compact();
  }

  // A row is a view of the reply that brought the row, so one surviving row per reply would keep all replies.
  private compact(): void {
    const replies = new Set(this.currentRows().map(({ buffer }) => buffer));
    const keptBytes = replies.values().reduce((sum, { byteLength }) => sum + byteLength, 0);
    const rowBytes = this.rows.values().reduce((sum, { length }) => sum + length, 0);
    if (keptBytes <= 2 * rowBytes + MAX_SLACK_BYTES) return;
    const packed = Buffer.concat(this.currentRows());
    let offset = 0;
    for (const [key, { length }] of this.rows)
      this.rows.set(key, packed.subarray(offset, (offset += length)));
  }

  currentRows(): Buffer[] {
    return [...this.rows.values()];
  }
}
