// Fuzzes the state of a JavaScript task as the agent receives it: chunks and deltas from another node, signed
// checkpoints, and the messages of a runner. The readers must respect their memory quotas, a delta must not
// expose uninitialized memory, and only an unmodified checkpoint may pass the signature check.
//
// Covers: task/delta.ts task/messages.ts task/signed-checkpoint.ts agent/migration/tasks/task-messages.ts
import assert from 'node:assert/strict';
import { ChunkReader } from '../../../agent/migration/tasks/task-messages';
import { TaskState } from '../../../agent/migration/tasks/task-state';
import type { TaskChunk__Output } from '../../../proto/generated/krg/TaskChunk';
import { computeDelta } from '../../../task/delta';
import { MessageReader } from '../../../task/messages';
import { seal, unseal } from '../../../task/signed-checkpoint';
import { FuzzInput, gatedMessage, ROOTLESS, unlessRejected, type FuzzTarget } from '../input';

const WORDS = [
  '[',
  ']',
  ',',
  '{}',
  '[-1,',
  '[0,',
  '1',
  '1e9',
  '0.5',
  'null',
  '"data"',
  '"__proto__"',
  '[{},[',
  ']]',
];
const QUOTA_BYTES = 200;
const KEY = Buffer.alloc(32);
const CHECKPOINT = seal('state', { key: KEY, bundleHash: '0'.repeat(64), generation: 1 });
const BASE = Buffer.alloc(3 * 4096, 'b');

function withLength(bytes: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32LE(bytes.length);
  return Buffer.concat([length, bytes]);
}

function playChunks(input: FuzzInput): void {
  const reader: ChunkReader = new ChunkReader(
    ({ data }) => assert((data?.length ?? 0) <= QUOTA_BYTES),
    () => QUOTA_BYTES - reader.bufferedBytes,
  );
  while (!input.isEmpty) {
    const chunk = gatedMessage<TaskChunk__Output>(input, 'TaskHost/Host', 'response', ROOTLESS);
    if (chunk !== undefined) unlessRejected(/memory/, () => reader.push(chunk));
    assert(reader.bufferedBytes <= QUOTA_BYTES);
  }
}

function playDelta(input: FuzzInput): void {
  const runs = input.flag()
    ? input.text()
    : JSON.stringify(input.list(() => [input.number(), input.number()]));
  const index = Buffer.from(`{"base":"${BASE.toString('hex', 224, 256)}","runs":${runs}}`);
  const literals = Buffer.alloc(input.byte(), 'l');
  const state = new TaskState(BASE);
  if (!state.update(Buffer.concat([Buffer.from('krgdiff\n'), withLength(index), literals]))) return;
  const result = state.materialize() as Buffer;
  assert(result.length <= 2 * BASE.length + literals.length);
  assert.match(result.toString('latin1'), /^[bl]*$/);
}

function playHonestDelta(input: FuzzInput): void {
  const offset = 64 * input.byte();
  const after = Buffer.concat([
    BASE.subarray(0, offset),
    input.bytes(),
    BASE.subarray(offset + input.byte()),
  ]);
  const state = new TaskState(BASE);
  const delta = computeDelta(BASE, after);
  if (delta !== undefined) assert(state.update(delta) && state.materialize()?.equals(after));
}

function playCheckpoint(input: FuzzInput): void {
  const modified = Buffer.from(CHECKPOINT);
  for (const [offset, mask] of input.list(() => [input.byte() + input.byte(), input.byte()] as const))
    modified[offset] = (modified[offset] ?? 0) ^ mask;
  const bytes = Buffer.concat([modified.subarray(0, modified.length - input.byte()), input.rest()]);
  assert.equal(unseal(bytes, { key: KEY }).ok, bytes.equals(CHECKPOINT));
}

function playRunner(input: FuzzInput): void {
  const reader: MessageReader<object> = new MessageReader(
    () => QUOTA_BYTES - reader.bufferedBytes,
    QUOTA_BYTES,
  );
  // push() documents no error type, and its caller ends the runner after any error.
  unlessRejected(/Error/, () => {
    while (!input.isEmpty) {
      reader.push(input.flag() ? input.bytes() : withLength(input.bytes()));
      assert(reader.bufferedBytes <= QUOTA_BYTES, `${reader.bufferedBytes} bytes are buffered`);
    }
  });
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, WORDS);
  input.pick([playChunks, playDelta, playHonestDelta, playCheckpoint, playRunner])(input);
};
