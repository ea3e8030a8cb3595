// Tests how an in-doubt copy of a process tree acts on the home node's reply about the tree's location. A
// copy is in doubt while it does not know whether its migration was committed. See
// docs/design/migration-protocol.md.
import {
  PERMANENT_FAILURE_MS,
  msUntilNodeDead,
  isRetainedMemoryObsolete,
  decideGuest,
  decideFrozen,
  decidePaused,
} from '../../../../../agent/migration/protocol/in-doubt';
import type { HomeAnswer } from '../../../../../agent/migration/protocol/types';

// Builds a reply from the home node; node 0 means that the home node has no record of the tree. In most
// tests, node 2 has the frozen copy of generation 3, and node 3 has the paused copy of generation 4.
const location = (node: number, generation: number, migrating = false): HomeAnswer => ({
  node,
  generation,
  migrating,
});

test.each<[string, HomeAnswer | undefined, string]>([
  ['the home node is unreachable', undefined, 'wait'],
  ['the migration is in progress', location(2, 3, true), 'wait'],
  ['the commit is written but not yet announced', location(3, 4, true), 'wait'],
  ['the migration was not committed', location(2, 3), 'thaw'],
  ['the migration was committed', location(3, 4), 'end'],
  ['two migrations were committed', location(2, 5), 'end'],
  ['the home node has no record of the tree', location(0, 0), 'end'],
])('decides about a frozen guest when %s', (_case, answer, verdict) => {
  expect(decideFrozen({ node: 2, generation: 3 }, answer)).toBe(verdict);
});

test.each<[string, HomeAnswer | undefined, string]>([
  ['the migration is in progress', location(0, 0, true), 'wait'],
  ['the first migration was not committed', location(0, 0), 'thaw'],
  ['the first migration was committed', location(2, 1), 'end'],
])('decides about a frozen original on the home node when %s', (_case, answer, verdict) => {
  expect(decideFrozen({ node: 1, generation: 0 }, answer)).toBe(verdict);
});

test.each<[string, HomeAnswer | undefined, number, string]>([
  ['the home node is unreachable', undefined, 60_001, 'wait'],
  ['the home node has been unreachable for a day', undefined, PERMANENT_FAILURE_MS + 1, 'abort'],
  ['the migration is in progress', location(2, 3, true), 0, 'wait'],
  ['the commit is written but not yet announced', location(3, 4, true), 0, 'resume'],
  ['the migration was committed', location(3, 4), 0, 'resume'],
  ['the migration was not committed', location(2, 3), 0, 'abort'],
  ['the record names a later generation on this node', location(3, 5), 0, 'abort'],
  ['another attempt committed this generation elsewhere', location(1, 4), 0, 'abort'],
  ['the home node has no record of the tree', location(0, 0), 0, 'abort'],
])('decides about a paused guest when %s', (_case, answer, silentMs, verdict) => {
  expect(decidePaused({ node: 3, generation: 4, isPaused: true }, answer, silentMs, 60_000)).toBe(verdict);
});

test('aborts a tree that is not restored yet, because the home node cannot have committed to that copy', () => {
  const arriving = { node: 3, generation: 4, isPaused: false };
  expect(decidePaused(arriving, location(3, 4), 0, 60_000)).toBe('abort');
  expect(decidePaused(arriving, undefined, 59_999, 60_000)).toBe('wait');
  expect(decidePaused(arriving, undefined, 60_001, 60_000)).toBe('abort');
});

test.each<[string, boolean, HomeAnswer | undefined, number, string]>([
  ['runs on the recorded node', false, location(3, 4), 5000, 'run'],
  ['is suspended on the recorded node', false, location(3, 4), 600_000, 'run'],
  ['is suspended and was declared lost at home', false, location(0, 0), 600_000, 'end-unknown'],
  ['is suspended and was restarted and migrated elsewhere', false, location(2, 1), 600_000, 'end-unknown'],
  ['is being migrated', false, location(2, 3, true), 5000, 'wait'],
  ['is not on the recorded node', false, location(2, 5), 5000, 'end-unknown'],
  ['is frozen after a migration and may still serve memory', true, location(2, 5), 5000, 'wait'],
  ['gets no reply', false, undefined, 59_999, 'wait'],
  ['has had no reply within the timeout', false, undefined, 60_001, 'suspend'],
  ['is frozen and has had no reply within the timeout', true, undefined, 60_001, 'wait'],
  ['has had no reply for a day', false, undefined, PERMANENT_FAILURE_MS + 1, 'end-silent'],
  ['is frozen and has had no reply for a day', true, undefined, PERMANENT_FAILURE_MS + 1, 'end-silent'],
])(
  'decides about a guest without a relay connection to its home node that %s',
  (_case, isFrozen, answer, detachedMs, verdict) => {
    expect(decideGuest({ node: 3, generation: 4, isFrozen }, answer, detachedMs, 60_000)).toBe(verdict);
  },
);

test('kills a guest that is frozen for a checkpoint if the home node no longer knows the guest', () => {
  const checkpointing = { node: 3, generation: 4, isFrozen: true, isBeingDumped: true };
  expect(decideGuest(checkpointing, location(0, 0), 5000, 60_000)).toBe('end-unknown');
  expect(decideGuest(checkpointing, location(3, 4), 5000, 60_000)).toBe('wait');
});

test.each<[string, number, number, boolean]>([
  ['replied within the timeout', 59_999, 59_999, false],
  ['is powered off or partitioned', 60_001, 60_001, true],
  ['has a stopped agent but accepts connections', 600_000, 2_000, false],
  ['had a stopped agent and is now powered off', 600_000, 60_001, true],
  ['has had no agent for a day', PERMANENT_FAILURE_MS + 1, 0, true],
])('decides whether a remote node is dead that %s', (_case, silentMs, unreachableMs, expected) => {
  expect(msUntilNodeDead(silentMs, unreachableMs, 60_000) < 0).toBe(expected);
});

test('retains post-copy memory only while the tree is on the target of that migration', () => {
  expect(isRetainedMemoryObsolete({ target: 3, targetGeneration: 4 }, location(3, 4))).toBe(false);
  expect(isRetainedMemoryObsolete({ target: 3, targetGeneration: 4 }, location(2, 5))).toBe(true);
  expect(isRetainedMemoryObsolete({ target: 3, targetGeneration: 4 }, location(0, 0))).toBe(true);
});

test('never lets both copies run, whatever the home node replies', () => {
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
