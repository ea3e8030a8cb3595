// Delta encoding of task checkpoints. A migration sends a full checkpoint while the task still runs, so that
// only a delta must be sent during the downtime. A delta consists of a header, a JSON index of runs, and the
// literal bytes. The functions are pure, except that applyDelta() can overwrite its input on request.
const MAGIC = Buffer.from('krgdiff\n');
const HEADER_BYTES = 12;
const BLOCK_BYTES = 4096; // smaller blocks cost more to compare than to send
const LITERAL = -1;
const MAX_GROWTH_FACTOR = 2; // old data may appear twice if a value has moved
const MAX_RUN_BYTES = 24; // in the index: two numbers of ten digits, and punctuation
const MAX_EMPTY_INDEX_BYTES = 256;
// One of these characters precedes each value in JSON. A run has three, and the rest of the index has two.
const VALUE_MARKS: ReadonlySet<number> = new Set(Buffer.from('[{,'));
const MARKS_PER_RUN = 3;

/**
 * A range of the new checkpoint: `bytes` bytes from offset `from` of the previous checkpoint, or from the
 * delta's literal bytes if `from` is LITERAL.
 */
type Run = [from: number, bytes: number];

interface DeltaIndex {
  /** The signature of the previous checkpoint (signed-checkpoint.ts). */
  readonly base: string;
  readonly runs: readonly Run[];
}

// The HMAC at the end of a checkpoint's header, which is unique to each checkpoint.
const checkpointId = (sealed: Buffer): string => sealed.toString('hex', 224, 256);

// Looks for each block at the same offset from the start, and at the same offset from the end. The second
// case matches the data that follows a value that has grown.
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

/** Returns the delta from `before` to `after`, or undefined if more than half of `after` is new. */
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

/** Returns whether the bytes are a delta rather than a full checkpoint. */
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

// A genuine index has at most one run per block. Parsing a much longer index, or one with many more
// values, could exhaust the agent's heap.
function hasPlausibleIndex(before: Buffer, delta: Buffer): boolean {
  const maxRuns = Math.ceil((MAX_GROWTH_FACTOR * before.length + delta.length) / BLOCK_BYTES);
  const indexBytes = delta.readUInt32LE(MAGIC.length);
  if (indexBytes > MAX_EMPTY_INDEX_BYTES + maxRuns * MAX_RUN_BYTES) return false;
  const index = delta.subarray(HEADER_BYTES, HEADER_BYTES + indexBytes);
  return index.reduce((sum, byte) => sum + Number(VALUE_MARKS.has(byte)), 0) <= MARKS_PER_RUN * (maxRuns + 1);
}

/**
 * Returns whether the delta is well formed, applies to `before`, and does not produce a much larger result.
 * The delta may come from a user's program.
 */
export function isDeltaApplicable(before: Buffer | undefined, delta: Buffer): before is Buffer {
  try {
    if (before === undefined || !hasPlausibleIndex(before, delta)) return false;
    const {
      index: { base, runs },
      literals,
    } = parseDelta(delta);
    const isValidRun = ([from, bytes]: Run): boolean =>
      Number.isSafeInteger(from) &&
      Number.isSafeInteger(bytes) &&
      bytes > 0 &&
      (from === LITERAL || (from >= 0 && from + bytes <= before.length));
    if (base !== checkpointId(before) || !runs.every(isValidRun)) return false;
    const literalBytes = runs.reduce((sum, [from, bytes]) => sum + (from === LITERAL ? bytes : 0), 0);
    const totalBytes = totalBytesOf(runs);
    return (
      literalBytes === literals.length && totalBytes <= MAX_GROWTH_FACTOR * before.length + literals.length
    );
  } catch {
    return false; // invalid JSON, or an index of the wrong shape
  }
}

/** Returns the size of the checkpoint that a delta produces. isDeltaApplicable() must have accepted the delta. */
export function resultBytesOf(delta: Buffer): number {
  return totalBytesOf(parseDelta(delta).index.runs);
}

function totalBytesOf(runs: readonly Run[]): number {
  return runs.reduce((sum, [, bytes]) => sum + bytes, 0);
}

/**
 * Applies a delta that isDeltaApplicable() has accepted, and returns the new checkpoint.
 *
 * @param mayOverwrite true if the caller no longer needs `before`, so that the delta may be applied in place
 */
export function applyDelta(before: Buffer, delta: Buffer, mayOverwrite = false): Buffer {
  const {
    index: { runs },
    literals,
  } = parseDelta(delta);
  const length = totalBytesOf(runs);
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
