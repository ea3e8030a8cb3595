// What has changed in a checkpoint since the one before, so that only this travels while a task stands still.
// Pure, but for what it is told to write over.
const MAGIC = Buffer.from('krgdiff\n');
const HEADER_BYTES = 12;
const BLOCK_BYTES = 4096; // less costs more to look at than to send
const LITERAL = -1;
const MAX_GROWTH_FACTOR = 2; // what was there may be there twice, where a value has moved

/** So many bytes are those from `from` on of the checkpoint before, or NEW ones. */
type Run = [from: number, bytes: number];

interface DeltaIndex {
  /** The signature of the checkpoint before (sealed.ts). */
  readonly base: string;
  readonly runs: readonly Run[];
}

// The last bytes of a checkpoint's head, which no two have in common.
const checkpointId = (sealed: Buffer): string => sealed.toString('hex', 224, 256);

// The same bytes are where they were, or as far from the end as they were: a value in front of them has
// grown.
function computeRuns(before: Buffer, after: Buffer): Run[] | undefined {
  const shifts = [0, before.length - after.length];
  const runs: Run[] = [];
  let literalBytes = 0;
  for (let offset = 0; offset < after.length; offset += BLOCK_BYTES) {
    const end = Math.min(offset + BLOCK_BYTES, after.length);
    const shift = shifts.find(
      (candidateShift) =>
        offset + candidateShift >= 0 &&
        end + candidateShift <= before.length &&
        before.compare(after, offset, end, offset + candidateShift, end + candidateShift) === 0,
    );
    if (shift === undefined) literalBytes += end - offset;
    if (literalBytes > after.length / 2) return undefined;
    const from = shift === undefined ? LITERAL : offset + shift;
    const last = runs.at(-1);
    if (
      last !== undefined &&
      (from === LITERAL ? last[0] === LITERAL : last[0] !== LITERAL && last[0] + last[1] === from)
    )
      last[1] += end - offset;
    else runs.push([from, end - offset]);
  }
  return runs;
}

/** What whoever has `before` must be told of `after`; undefined when that is most of it. */
export function computeDelta(before: Buffer, after: Buffer): Buffer | undefined {
  const runs = computeRuns(before, after);
  if (runs === undefined) return undefined;
  const index = Buffer.from(JSON.stringify({ base: checkpointId(before), runs } satisfies DeltaIndex));
  const header = Buffer.alloc(HEADER_BYTES);
  MAGIC.copy(header);
  header.writeUInt32LE(index.length, MAGIC.length);
  let offset = 0;
  const parts = runs.flatMap(([from, bytes]) => {
    offset += bytes;
    return from === LITERAL ? [after.subarray(offset - bytes, offset)] : [];
  });
  return Buffer.concat([header, index, ...parts]);
}

/** Whether these bytes are a change, and not a checkpoint. */
export function isDelta(bytes: Buffer): boolean {
  return bytes.length >= HEADER_BYTES && bytes.subarray(0, MAGIC.length).equals(MAGIC);
}

function parseDelta(delta: Buffer): { readonly index: DeltaIndex; readonly literals: Buffer } {
  const end = HEADER_BYTES + delta.readUInt32LE(MAGIC.length);
  return {
    index: JSON.parse(delta.toString('utf8', HEADER_BYTES, end)) as DeltaIndex,
    literals: delta.subarray(end),
  };
}

/** Whether the change can be made to this checkpoint, and makes nothing much larger. It may be from anybody. */
export function isDeltaApplicable(before: Buffer | undefined, delta: Buffer): before is Buffer {
  try {
    const {
      index: { base, runs },
      literals,
    } = parseDelta(delta);
    const isValidRun = ([from, bytes]: Run): boolean =>
      Number.isSafeInteger(from) &&
      Number.isSafeInteger(bytes) &&
      bytes > 0 &&
      (from === LITERAL || (from >= 0 && before !== undefined && from + bytes <= before.length));
    if (before === undefined || base !== checkpointId(before) || !runs.every(isValidRun)) return false;
    const literalBytes = runs.reduce((sum, [from, bytes]) => sum + (from === LITERAL ? bytes : 0), 0);
    const totalBytes = runs.reduce((sum, [, bytes]) => sum + bytes, 0);
    return (
      literalBytes === literals.length && totalBytes <= MAX_GROWTH_FACTOR * before.length + literals.length
    );
  } catch {
    return false; // no JSON, or not what we write
  }
}

/**
 * The checkpoint after a change that fits. With `isOver` nobody needs `before` any more, and it is written
 * over where that will do.
 */
export function applyDelta(before: Buffer, delta: Buffer, mayOverwrite = false): Buffer {
  const {
    index: { runs },
    literals,
  } = parseDelta(delta);
  const length = runs.reduce((sum, [, bytes]) => sum + bytes, 0);
  let offset = 0;
  const isInPlace =
    mayOverwrite &&
    length === before.length &&
    runs.every(([from, bytes]) => (offset += bytes) - bytes === from || from === LITERAL);
  const after = isInPlace ? before : Buffer.allocUnsafeSlow(length);
  let [writeOffset, literalOffset] = [0, 0];
  for (const [from, bytes] of runs) {
    if (from === LITERAL)
      literalOffset += literals.copy(after, writeOffset, literalOffset, literalOffset + bytes);
    else if (!isInPlace) before.copy(after, writeOffset, from, from + bytes);
    writeOffset += bytes;
  }
  return after;
}
