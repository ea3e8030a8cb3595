// Tests the signed checkpoints of tasks (JavaScript programs that migrate without CRIU), including damaged
// and forged checkpoints and checkpoints from other versions.
import * as fc from 'fast-check';
import {
  HEADER_BYTES,
  deriveKey,
  verifyCheckpoint,
  seal,
  signCheckpoint,
  unseal,
} from '../../../task/signed-checkpoint';
import { mulberry32 } from '../../helpers/random';
import { formatRefusal } from '../../../proto/errors';
import { refusalText } from '../../helpers/refusal-matchers';

const key = deriveKey(Buffer.from('secret of a cluster'), 'uid 1000');
const bundleHash = 'ab'.repeat(32);
const signed = seal({ i: 1, name: 'x'.repeat(300) }, { key, bundleHash, generation: 3 });

test("returns the state and the writer's versions", () => {
  expect(unseal(signed, { key })).toEqual({
    ok: true,
    value: {
      state: { i: 1, name: 'x'.repeat(300) },
      bundleHash,
      generation: 3,
      writer: { node: process.versions.node, v8: process.versions.v8 },
    },
  });
});

test('reports a distinct error for each kind of invalid checkpoint', () => {
  const flipBitAt = (offset: number): Buffer => {
    const bytes = Buffer.from(signed);
    bytes[offset] = (bytes[offset] ?? 0) ^ 1;
    return bytes;
  };
  const errorMessageOf = (bytes: Buffer, verifyKey = key): string | undefined => {
    const opened = verifyCheckpoint(bytes, { key: verifyKey });
    return opened.ok ? undefined : formatRefusal(opened.error);
  };
  expect(errorMessageOf(Buffer.from('{}'))).toMatch(refusalText('not-a-task-checkpoint'));
  expect(errorMessageOf(flipBitAt(8 + 1))).toMatch(refusalText('task-checkpoint-format-unsupported', 257, 1));
  expect(errorMessageOf(signed, deriveKey(Buffer.from('secret of a cluster'), 'uid 1001'))).toMatch(
    refusalText('task-checkpoint-signature-invalid'),
  );
  expect(errorMessageOf(flipBitAt(24))).toMatch(refusalText('task-checkpoint-signature-invalid'));
  expect(errorMessageOf(flipBitAt(HEADER_BYTES + 9))).toMatch(
    refusalText('task-checkpoint-corrupt', 'authentication'),
  );
  expect(errorMessageOf(signed.subarray(0, -1))).toMatch(
    refusalText('task-checkpoint-corrupt', /expected \d+ bytes of state, found \d+/),
  );
});

test('rejects a checkpoint from a newer V8, and names both versions', () => {
  const newer = Buffer.from(signed);
  newer[HEADER_BYTES + 1] = 99; // the version byte of V8's serialization format
  const opened = verifyCheckpoint(
    signCheckpoint(newer, { key, bundleHash, generation: 3, writer: { node: '40.1.0', v8: '20.1' } }),
    { key, reader: { node: '20.0.0', v8: '11.3' } },
  );
  expect(opened).toMatchObject({
    ok: false,
    error: {
      message: expect.stringContaining(
        'written by Node.js 40.1.0 (V8 20.1), and Node.js 20.0.0 (V8 11.3) on this node is too old',
      ) as string,
    },
  });
});

test('accepts none of 100,000 damaged or forged checkpoints', () => {
  const random = mulberry32(1);
  const randomBelow = (limit: number): number => Math.floor(random() * limit);
  const forgerKey = Buffer.alloc(32, 9);
  const corruptions: ReadonlyArray<(bytes: Buffer) => Buffer> = [
    (bytes) => {
      const offset = randomBelow(bytes.length);
      bytes[offset] = (bytes[offset] ?? 0) ^ (1 + randomBelow(255));
      return bytes;
    },
    (bytes) => bytes.subarray(0, randomBelow(bytes.length)),
    (bytes) => Buffer.concat([bytes, Buffer.alloc(1 + randomBelow(9))]),
    (bytes) => {
      bytes.writeUInt32LE(randomBelow(2 ** 32), randomBelow(bytes.length - 4));
      return bytes;
    },
    (bytes) => signCheckpoint(bytes, { key: forgerKey, bundleHash, generation: randomBelow(9) }),
  ];
  let acceptedCount = 0;
  for (let round = 0; round < 100_000; round++) {
    const bytes = corruptions[round % corruptions.length]?.(Buffer.from(signed)) ?? signed;
    if (verifyCheckpoint(bytes, { key }).ok && !bytes.equals(signed)) acceptedCount++;
  }
  expect(acceptedCount).toBe(0);
}, 30_000);

const shortLength = { maxLength: 4 };
const leaf = fc.oneof(
  fc.string(),
  fc.double(),
  fc.bigInt(),
  fc.boolean(),
  fc.constant(undefined),
  fc.constant(null),
  fc.date(),
  fc.constant(/a+b/giu),
  fc.uint8Array(shortLength),
  fc.float64Array(shortLength),
  fc.uint8Array(shortLength).map((bytes) => Buffer.from(bytes)),
  fc.uint8Array(shortLength).map((bytes) => bytes.buffer),
);
const { state: anyState } = fc.letrec<{ state: unknown }>((tie) => ({
  state: fc.oneof(
    { maxDepth: 3 },
    leaf,
    fc.array(tie('state'), shortLength),
    fc.sparseArray(tie('state'), { maxNumElements: 4 }),
    fc.dictionary(fc.string(shortLength), tie('state'), { maxKeys: 4 }),
    fc.array(fc.tuple(tie('state'), tie('state')), shortLength).map((entries) => new Map(entries)),
    fc.array(tie('state'), shortLength).map((values) => new Set(values)),
  ),
}));

/**
 * Converts a value to a form in which toEqual also compares object identity. Each object is expanded on its
 * first visit, and later references become the index of that visit.
 */
function shapeOf(value: unknown, visited = new Map<object, number>()): unknown {
  if (typeof value !== 'object' || value === null) return value;
  const visitIndex = visited.get(value);
  if (visitIndex !== undefined) return { again: visitIndex };
  visited.set(value, visited.size);
  const name =
    Object.prototype.toString.call(value) +
    String(Object.getPrototypeOf(value) === null) +
    String(Buffer.isBuffer(value));
  if (ArrayBuffer.isView(value))
    return [name, Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('hex')];
  if (name.startsWith('[object ArrayBuffer]'))
    return [name, Buffer.from(value as ArrayBuffer).toString('hex')];
  if (name.startsWith('[object Map]'))
    return [
      name,
      [...(value as Map<unknown, unknown>)].map(([key, inner]) => [
        shapeOf(key, visited),
        shapeOf(inner, visited),
      ]),
    ];
  if (name.startsWith('[object Set]'))
    return [name, [...(value as Set<unknown>)].map((inner) => shapeOf(inner, visited))];
  if (name.startsWith('[object Date]')) return [name, (value as Date).getTime()];
  if (name.startsWith('[object RegExp]')) return [name, (value as RegExp).source];
  return [name, Object.entries(value).map(([key, inner]) => [key, shapeOf(inner, visited)])];
}

test('round-trips any state, including shared references and cycles', async () => {
  await fc.assert(
    fc.property(
      fc.array(anyState, { minLength: 1, maxLength: 6 }),
      fc.array(fc.tuple(fc.nat(), fc.nat()), shortLength),
      (parts, ties) => {
        const state: { parts: unknown[]; ties: unknown[]; self?: unknown } = {
          parts,
          ties: ties.map(([left, right]) => [parts[left % parts.length], parts[right % parts.length]]),
        };
        state.self = new Map([[state, parts]]);
        const restored = unseal(seal(state, { key, bundleHash, generation: 0 }), { key });
        expect(restored.ok && shapeOf(restored.value.state)).toEqual(shapeOf(state));
      },
    ),
    { numRuns: 100 },
  );
}, 30_000);
