// Tests the delta encoding between two checkpoints of a task (a JavaScript program that migrates without
// CRIU).
import { applyDelta, computeDelta, isDeltaApplicable, isDelta } from '../../../task/delta';
import { deriveKey, verifyCheckpoint, seal } from '../../../task/signed-checkpoint';
import { mulberry32 } from '../../helpers/random';

const signingOptions = {
  key: deriveKey(Buffer.from('secret'), 'one'),
  bundleHash: 'ab'.repeat(32),
  generation: 1,
};
const random = mulberry32(7);
const cells = Float64Array.from({ length: 40_000 }, random);
const signState = (state: unknown): Buffer => seal(state, signingOptions);
const withZeroAt = (...indices: number[]): Float64Array =>
  cells.map((cell, index) => (indices.includes(index) ? 0 : cell));
const copy = (bytes: Buffer): Buffer => Buffer.from(bytes);

test.each([
  ['a few cells change', { at: 1, cells: withZeroAt(9, 30_000) }, 20_000],
  ['a longer value shifts all other values', { at: 2 ** 40, words: 'more', cells }, 10_000],
  ['nothing changes', { at: 1, cells }, 10_000],
])('reproduces the exact checkpoint from a small delta when %s', (_label, state, maxBytes) => {
  const before = signState({ at: 1, cells });
  const after = signState(state);
  const delta = computeDelta(before, after);
  if (delta === undefined) throw new Error('no change');
  expect(delta.length).toBeLessThan(maxBytes);
  expect([isDelta(delta), isDelta(after), isDeltaApplicable(before, delta)]).toEqual([true, false, true]);
  const original = copy(before);
  expect(applyDelta(before, delta).equals(after)).toBe(true);
  expect(before.equals(original)).toBe(true);
  const inPlace = applyDelta(before, delta, true);
  expect(inPlace.equals(after)).toBe(true);
  expect(verifyCheckpoint(inPlace, signingOptions).ok).toBe(true);
});

test('produces no delta when most of the state has changed', () => {
  expect(
    computeDelta(signState({ cells }), signState({ cells: cells.map((cell) => cell + 1) })),
  ).toBeUndefined();
});

test('accepts a delta only for its own base checkpoint, and rejects malformed deltas', () => {
  const before = signState({ cells });
  const delta = computeDelta(before, signState({ cells: withZeroAt(0) })) ?? Buffer.alloc(0);
  expect([
    isDeltaApplicable(undefined, delta),
    isDeltaApplicable(signState({ cells }), delta),
    isDeltaApplicable(before, delta.subarray(0, -1)),
    isDeltaApplicable(before, delta.subarray(0, 14)),
  ]).toEqual([false, false, false, false]);
  const forgeDelta = (runs: unknown): Buffer => {
    const header = Buffer.from(JSON.stringify({ base: before.toString('hex', 224, 256), runs }));
    const length = Buffer.alloc(4);
    length.writeUInt32LE(header.length);
    return Buffer.concat([Buffer.from('krgdiff\n'), length, header]);
  };
  expect(isDeltaApplicable(before, forgeDelta([[0, before.length]]))).toBe(true);
  const many = new Array(20_000).fill([0, before.length]); // a small delta that would expand to gigabytes
  for (const runs of [
    many,
    [[0, before.length + 1]],
    [[-2, 10]],
    [[0.5, 10]],
    [[0, -10]],
    [[-1, 10]],
    7,
    [[0]],
  ])
    expect(isDeltaApplicable(before, forgeDelta(runs))).toBe(false);
});

test('parses no index that is longer than the size of the checkpoints can explain', () => {
  const before = signState({ cells });
  const runs = new Array(100_000).fill([0, 1]);
  const index = Buffer.from(JSON.stringify({ base: before.toString('hex', 224, 256), runs }));
  const delta = Buffer.concat([Buffer.from('krgdiff\n\0\0\0\0'), index]);
  delta.writeUInt32LE(index.length, 8);
  const parse = jest.spyOn(JSON, 'parse');
  try {
    expect([isDeltaApplicable(before, delta), isDeltaApplicable(undefined, delta)]).toEqual([false, false]);
    expect(parse).not.toHaveBeenCalled();
  } finally {
    parse.mockRestore();
  }
});

test('accepts a delta in which changed and unchanged blocks alternate', () => {
  const before = Buffer.alloc(8 << 20);
  const after = copy(before);
  for (let offset = 4096; offset < after.length; offset += 8192) after[offset] = 1;
  expect(isDeltaApplicable(before, computeDelta(before, after) ?? Buffer.alloc(0))).toBe(true);
});
