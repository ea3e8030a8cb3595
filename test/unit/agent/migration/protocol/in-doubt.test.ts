// What a copy in doubt does with the answer of its home.
import {
  PERMANENT_FAILURE_MS,
  isRemoteNodeDead,
  isRetainedMemoryObsolete,
  decideGuest,
  decideFrozen,
  decidePaused,
} from '../../../../../agent/migration/protocol/in-doubt';
import type { HomeAnswer } from '../../../../../agent/migration/protocol/types';

// Node 2 holds the frozen copy of incarnation 3, node 3 the held copy of incarnation 4.
const location = (node: number, generation: number, migrating = false): HomeAnswer => ({
  node,
  generation,
  migrating,
});

test.each<[string, HomeAnswer | undefined, string]>([
  ['the home cannot be asked', undefined, 'wait'],
  ['it is being decided', location(2, 3, true), 'wait'],
  ['it was decided, and the coordinator is about to say so', location(3, 4, true), 'wait'],
  ['the move was not made', location(2, 3), 'thaw'],
  ['the move was made', location(3, 4), 'end'],
  ['two moves were made', location(2, 5), 'end'],
  ['the home knows no such unit (any more)', location(0, 0), 'end'],
])('a frozen body: %s', (_case, answer, verdict) => {
  expect(decideFrozen({ node: 2, generation: 3 }, answer)).toBe(verdict);
});

test.each<[string, HomeAnswer | undefined, string]>([
  ['it is being decided', location(0, 0, true), 'wait'],
  ['the first move was not made', location(0, 0), 'thaw'],
  ['the first move was made', location(2, 1), 'end'],
])('a frozen original at home: %s', (_case, answer, verdict) => {
  expect(decideFrozen({ node: 1, generation: 0 }, answer)).toBe(verdict);
});

test.each<[string, HomeAnswer | undefined, number, string]>([
  ['the home cannot be asked', undefined, 60_001, 'wait'],
  ['the home cannot be asked for a day', undefined, PERMANENT_FAILURE_MS + 1, 'abort'],
  ['it is being decided', location(2, 3, true), 0, 'wait'],
  ['it was decided, and the coordinator is about to say so', location(3, 4, true), 0, 'resume'],
  ['the move was made', location(3, 4), 0, 'resume'],
  ['the move was not made', location(2, 3), 0, 'abort'],
  ['it has been here since, in a later incarnation', location(3, 5), 0, 'abort'],
  ['an earlier attempt of the same number went elsewhere', location(1, 4), 0, 'abort'],
  ['the home knows no such unit (any more)', location(0, 0), 0, 'abort'],
])('a held body: %s', (_case, answer, silentMs, verdict) => {
  expect(decidePaused({ node: 3, generation: 4, isPaused: true }, answer, silentMs, 60_000)).toBe(verdict);
});

test('a unit that is announced or arriving is not what the home has committed to: it is given up, not waited for', () => {
  const arriving = { node: 3, generation: 4, isPaused: false };
  expect(decidePaused(arriving, location(3, 4), 0, 60_000)).toBe('abort');
  expect(decidePaused(arriving, undefined, 59_999, 60_000)).toBe('wait');
  expect(decidePaused(arriving, undefined, 60_001, 60_000)).toBe('abort');
});

test.each<[string, boolean, HomeAnswer | undefined, number, string]>([
  ['runs where its home says', false, location(3, 4), 5000, 'run'],
  ['stands still where its home says', false, location(3, 4), 600_000, 'run'],
  ['stands still, and was given up at home', false, location(0, 0), 600_000, 'end-unknown'],
  ['stands still, and was begun anew and moved on', false, location(2, 1), 600_000, 'end-unknown'],
  ['is being moved', false, location(2, 3, true), 5000, 'wait'],
  ['is not where its home says', false, location(2, 5), 5000, 'end-unknown'],
  ['is frozen and has been moved: others may still need its memory', true, location(2, 5), 5000, 'wait'],
  ['has a silent home', false, undefined, 59_999, 'wait'],
  ['has had a silent home for too long', false, undefined, 60_001, 'suspend'],
  ['is frozen and has had a silent home for too long', true, undefined, 60_001, 'wait'],
  ['has had a silent home for a day', false, undefined, PERMANENT_FAILURE_MS + 1, 'end-silent'],
  ['is frozen and has had a silent home for a day', true, undefined, PERMANENT_FAILURE_MS + 1, 'end-silent'],
])('a body that nobody joins to its home and that %s', (_case, isFrozen, answer, detachedMs, verdict) => {
  expect(decideGuest({ node: 3, generation: 4, isFrozen }, answer, detachedMs, 60_000)).toBe(verdict);
});

test('one that is frozen to be saved ends with the home that wanted it', () => {
  const checkpointing = { node: 3, generation: 4, isFrozen: true, isCheckpointing: true };
  expect(decideGuest(checkpointing, location(0, 0), 5000, 60_000)).toBe('end-unknown');
  expect(decideGuest(checkpointing, location(3, 4), 5000, 60_000)).toBe('wait');
});

test.each<[string, number, number, boolean]>([
  ['answered a moment ago', 59_999, 59_999, false],
  ['is off, or cut off', 60_001, 60_001, true],
  ['has a stopped agent, and takes connections', 600_000, 2_000, false],
  ['had a stopped agent, and is off by now', 600_000, 60_001, true],
  ['has had no agent for a day', PERMANENT_FAILURE_MS + 1, 0, true],
])('a host that %s', (_case, silentMs, unreachableMs, expected) => {
  expect(isRemoteNodeDead(silentMs, unreachableMs, 60_000)).toBe(expected);
});

test('memory that is left is of use as long as the program is where it was needed', () => {
  expect(isRetainedMemoryObsolete({ target: 3, generation: 3 }, location(3, 4))).toBe(false);
  expect(isRetainedMemoryObsolete({ target: 3, generation: 3 }, location(2, 5))).toBe(true);
  expect(isRetainedMemoryObsolete({ target: 3, generation: 3 }, location(0, 0))).toBe(true);
});

test('no answer lets both copies run', () => {
  const answers = [
    undefined,
    ...[0, 1, 2, 3].flatMap((node) =>
      [0, 2, 3, 4, 5].flatMap((generation) => [location(node, generation), location(node, generation, true)]),
    ),
  ];
  for (const answer of answers) {
    const runs = [
      decideFrozen({ node: 2, generation: 3 }, answer) === 'thaw',
      decidePaused({ node: 3, generation: 4, isPaused: true }, answer, 0, 1) === 'resume',
    ];
    expect(runs).not.toEqual([true, true]);
  }
});
