// The rows of a node that have changed since somebody heard them. Most processes sleep, and carrying the same
// megabyte again costs more than reading it. Pure.
import { rowKey } from './row-format';

/** A part of a series that somebody has heard, or is told. */
export interface SeriesPosition {
  readonly series: number;
  readonly generation: number;
}

export interface RowDelta extends SeriesPosition {
  readonly rows: readonly Buffer[];
  /** Keys of all rows, in their order. */
  readonly present: Buffer;
}

/** The side that tells. One for each set of kinds. */
export class RowDeltaEncoder {
  private generation = 0;
  private rows = new Map<bigint, { readonly bytes: Buffer; readonly changedInGeneration: number }>();

  /** `series` must be unique among all that anybody may have heard of. */
  constructor(private readonly series: number) {}

  /** The rows of now, less those that who has heard `before` knows. */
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
const KEY_BYTES = 8;

/** The side that listens. */
export class RowDeltaDecoder implements SeriesPosition {
  series = 0;
  generation = 0;
  private rows = new Map<bigint, Buffer>();

  /** Takes an answer in, unless a later one has come before it. */
  apply({ series, generation, rows, present }: RowDelta): void {
    if (series === this.series && generation <= this.generation) return;
    const mergedRows = series === this.series ? this.rows : new Map<bigint, Buffer>();
    for (const row of rows) mergedRows.set(rowKey(row), row);
    this.rows = new Map();
    for (let offset = 0; offset + KEY_BYTES <= present.length; offset += KEY_BYTES) {
      const key = present.readBigUInt64LE(offset);
      const row = mergedRows.get(key);
      if (row !== undefined) this.rows.set(key, row);
    }
    this.series = series;
    this.generation = generation;
  }

  currentRows(): Buffer[] {
    return [...this.rows.values()];
  }
}
