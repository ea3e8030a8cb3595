// Tests that another node cannot stall the agent with keys that collide in a Set or Map. V8 hashes numbers,
// BigInts and strings of digits without a secret, so the tests invert those hash functions. Each test compares
// the CPU time for such keys with the time for ordinary keys. Needs no lab.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writer } from 'protobufjs/light';
import { ProcessListing } from '../../agent/api/processes/listing';
import { RowDeltaDecoder } from '../../agent/api/procfs/row-deltas';
import { renumberExternalLeaders } from '../../agent/checkpoint/restart-images';
import { filterReply } from '../../agent/cluster/rpc/untrusted-filter';
import { requiredCpuFeatures } from '../../agent/migration/source/required-cpu-features';
import { ghostsIn } from '../../agent/platform/criu/image-ghosts';
import { ANSWERS_FILE, takeAnswers } from '../../agent/platform/criu/image-prctl';
import { appendedEnds, sizesOfTerminals, writtenFiles } from '../../agent/platform/criu/images';
import { DISPLAY_PID_LIMIT } from '../../proto/pid';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(120_000);

const KEY_COUNT = 16_384;
const LIST_LENGTH = 65_536;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

/** Inverts a hash whose steps are `x ^= x >> N` (a positive N) or `x *= -N`, after `x = (x << shift) - x - 1`. */
function invert(hash: bigint, bits: number, shift: bigint, steps: readonly bigint[]): bigint {
  const divide = (value: bigint, factor: bigint): bigint => {
    let inverse = factor;
    for (let round = 0; round < 5; round++) inverse = BigInt.asUintN(bits, inverse * (2n - factor * inverse));
    return BigInt.asUintN(bits, value * inverse);
  };
  const unshift = (value: bigint, by: bigint): bigint =>
    value === 0n ? 0n : value ^ unshift(value >> by, by);
  const mixed = steps.reduceRight((at, step) => (step > 0n ? unshift(at, step) : divide(at, -step)), hash);
  return divide(mixed + 1n, (1n << shift) - 1n);
}

const sequence = (length: number): number[] => Array.from({ length }, (_, index) => index + 1);
// The first key is the last one in its bucket's chain.
const repeatFirst = (keys: readonly number[], length = LIST_LENGTH): number[] =>
  Array.from({ length }, (_, index) => keys[index] ?? keys[0] ?? 0);

const ordinaryNumbers = repeatFirst(sequence(KEY_COUNT));
// ComputeUnseededHash and ComputeLongHash of V8's src/utils/utils.h.
const collidingNumbers = repeatFirst(
  sequence(4 * KEY_COUNT)
    .map((index) => Number(invert(BigInt(index) << 14n, 32, 15n, [12n, -5n, 4n, -2057n, 16n])))
    .filter((key) => key < DISPLAY_PID_LIMIT),
);
const collidingBigInts = sequence(KEY_COUNT).map((index) =>
  invert(BigInt(index) << 32n, 64, 18n, [31n, -21n, 11n, -65n, 22n]),
);

/** `prepare` returns the work whose CPU time is measured. */
async function expectNoSlowdown<Keys>(
  ordinary: Keys,
  colliding: Keys,
  prepare: (keys: Keys) => () => unknown,
): Promise<void> {
  const measureMs = async (keys: Keys): Promise<number> => {
    const work = prepare(keys);
    await new Promise(setImmediate); // starts a new budget for parsing images
    const before = process.cpuUsage();
    await work();
    return process.cpuUsage(before).user / 1000;
  };
  // A collection of the Jest worker's heap can add a second to one sample. Collisions slow down every sample.
  const fastestMs = async (keys: Keys): Promise<number> =>
    Math.min(await measureMs(keys), await measureMs(keys), await measureMs(keys), await measureMs(keys));
  const ordinaryMs = await fastestMs(ordinary);
  expect(await fastestMs(colliding)).toBeLessThan(5 * ordinaryMs + 200);
}

function imageWith(messages: readonly Writer[]): Buffer {
  const entries = messages.flatMap((message) => [Uint8Array.of(message.len, 0, 0, 0), message.finish()]);
  return Buffer.concat([Buffer.alloc(8), ...entries]);
}

test("the IDs of a checkpoint's deleted files", () =>
  expectNoSlowdown(ordinaryNumbers, collidingNumbers, (ids) => {
    writeFileSync(join(scratch.path, 'files.img'), imageWith([]));
    const remaps = imageWith(ids.map((id) => Writer.create().uint32(0x08).uint32(id)));
    writeFileSync(join(scratch.path, 'remap-fpath.img'), remaps);
    return () => writtenFiles(scratch.path);
  }));

test("the IDs of a dump's ghosts", () =>
  expectNoSlowdown(ordinaryNumbers, collidingNumbers, (ids) => {
    const remaps = imageWith(ids.map((id) => Writer.create().uint32(0x08).uint32(id).uint32(0x18).uint32(1)));
    return () => expect(ghostsIn(remaps).size).toBeGreaterThan(1000);
  }));

test("a dump's answers about threads that the tree lacks are dropped", () => {
  writeFileSync(
    join(scratch.path, ANSWERS_FILE),
    Int32Array.from([7, 8, 9].flatMap((tid) => [tid, 0, 0, 0])),
  );
  expect([...takeAnswers(scratch.path, new Set([8])).keys()]).toEqual([8]);
});

test("the PIDs in a checkpoint's process tree", () =>
  expectNoSlowdown(ordinaryNumbers, collidingNumbers, (pids) => {
    const image = imageWith(
      pids.slice(0, KEY_COUNT).map((pid) =>
        Writer.create()
          .uint32(0x08)
          .uint32(pid)
          .uint32(0x18)
          .uint32(pids[0] ?? 0)
          .uint32(0x20)
          .uint32(pids[0] ?? 0),
      ),
    );
    return () => renumberExternalLeaders(image);
  }));

test("the numbers of a dump's terminals", () =>
  expectNoSlowdown(ordinaryNumbers, collidingNumbers, (indexes) => {
    const withSize = (): Writer => Writer.create().uint32(0x5a).fork().ldelim();
    const image = imageWith(
      indexes.map((index) => withSize().uint32(0x62).fork().uint32(0x08).uint32(index).ldelim()),
    );
    return () => expect(sizesOfTerminals(image).size).toBeGreaterThan(1000);
  }));

test("names that consist of digits are not among a checkpoint's appended files", () => {
  const file = Writer.create().uint32(0x1a).fork().uint32(0x10).uint32(0o2001).uint32(0x32).string('4096');
  expect(appendedEnds(imageWith([file.ldelim()])).size).toBe(0);
});

test('the keys of the rows for /proc', () =>
  expectNoSlowdown(sequence(KEY_COUNT).map(BigInt), collidingBigInts, (keys) => {
    const rows = keys.map((key) =>
      Buffer.concat([Buffer.alloc(4), Buffer.from(BigUint64Array.of(key).buffer)]),
    );
    const present = Buffer.from(BigUint64Array.from(keys).buffer);
    return () => new RowDeltaDecoder().apply({ series: 1, generation: 1, rows, present });
  }));

test('the PIDs in a request for a listing', () =>
  expectNoSlowdown(ordinaryNumbers, collidingNumbers, (pids) => {
    const agent = {
      table: { refresh: () => undefined, all: () => [] },
      remoteTrees: { all: () => [] },
      files: { procMemory: { arguments: () => [] } },
    };
    const listing = new ProcessListing(agent as never, {} as never, {} as never, () => 0, {} as never);
    return () => listing.list({ pids, withReasons: false, withRelatives: false, node: 0 });
  }));

test("the PIDs in a request for a listing, while an untrusted node's reply is filtered", () =>
  expectNoSlowdown(ordinaryNumbers, collidingNumbers, (pids) => {
    const context = { sender: { id: 2, isUntrusted: true }, request: { pids }, guests: new Map() };
    return () => filterReply('ListProcesses', { processes: [], unreachable: [] }, context as never);
  }));

test("the code addresses in a returned tree's description do not collide", () =>
  expectNoSlowdown(
    ordinaryNumbers,
    collidingNumbers,
    (codeAddresses) => () =>
      requiredCpuFeatures({ processes: [], code: [] }, { cpuFeatures: [], codeAddresses }, []),
  ));
