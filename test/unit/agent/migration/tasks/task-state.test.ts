// Tests how the state of a task (a JavaScript program that migrates without CRIU) is sent, either in full or
// as a delta.
import { TaskState } from '../../../../../agent/migration/tasks/task-state';
import { computeDelta } from '../../../../../task/delta';
import { deriveKey, seal } from '../../../../../task/signed-checkpoint';

const signingOptions = {
  key: deriveKey(Buffer.from('secret'), 'one'),
  bundleHash: 'ab'.repeat(32),
  generation: 1,
};
const signState = (first: number): Buffer =>
  seal(
    Float64Array.from({ length: 20_000 }, (_, index) => (index === 0 ? first : index)),
    signingOptions,
  );
const deltaBetween = (before: Buffer, after: Buffer): Buffer =>
  computeDelta(before, after) ?? Buffer.alloc(0);

let state: TaskState;
let precopied: Buffer;
let latest: Buffer;
beforeEach(() => {
  state = new TaskState();
  [precopied, latest] = [signState(1), signState(2)];
  state.update(Buffer.from(precopied));
});

test('sends a delta to a node that has the previous state, and the full state to other nodes', () => {
  const sent = state.materialize();
  const delta = deltaBetween(precopied, latest);
  expect(state.update(delta)).toBe(true);
  expect(state.payloadAfter(sent)).toBe(delta);
  expect(state.payloadAfter(undefined)?.equals(latest)).toBe(true);
  expect(state.payloadAfter(sent)?.equals(latest)).toBe(true);
});

test('rejects a delta against an unknown state, and keeps the current state', () => {
  expect(state.update(deltaBetween(latest, precopied))).toBe(false);
  expect(state.materialize()?.equals(precopied)).toBe(true);
});

test('accepts only one delta for each full state, because a tiny delta costs a copy of the state', () => {
  expect(state.update(deltaBetween(precopied, latest))).toBe(true);
  state.materialize();
  expect(state.update(deltaBetween(latest, precopied))).toBe(false);
  state.update(latest);
  expect(state.update(deltaBetween(latest, precopied))).toBe(true);
});
