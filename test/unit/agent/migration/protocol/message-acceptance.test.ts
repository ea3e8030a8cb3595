// Tests which messages the source, the target and the home node accept in the migration protocol. See
// docs/design/migration-protocol.md.
import {
  sourceCleanupKind,
  locate,
  mayCommit,
  nextMigrationId,
  planMigration,
  previousSourceNode,
} from '../../../../../agent/migration/protocol/home-record';
import {
  acceptsDiscard,
  acceptsThaw,
  decideDump,
  type FrozenRef,
} from '../../../../../agent/migration/protocol/source-copy';
import {
  matchesPending,
  decideResume,
  decideJoin,
  decidePrepare,
  type PendingRef,
} from '../../../../../agent/migration/protocol/target-copy';

const frozen: FrozenRef = { pid: 7, generation: 3, migrationId: 40, isOriginal: false, isInDoubt: true };
const pending: PendingRef = { pid: 7, generation: 4, migrationId: 40, isPaused: true, isRolledBack: false };
const ref = (
  generation: number,
  migrationId: number,
): { pid: number; generation: number; migrationId: number } => ({
  pid: 7,
  generation,
  migrationId,
});

describe('the source', () => {
  test('thaws a tree only for the attempt that froze the tree', () => {
    expect(acceptsThaw(frozen, ref(3, 40))).toBe(true);
    expect(acceptsThaw(frozen, ref(3, 39))).toBe(false);
    expect(acceptsThaw(frozen, ref(2, 40))).toBe(false);
    expect(acceptsThaw({ ...frozen, isInDoubt: false }, ref(3, 40))).toBe(false);
    expect(acceptsThaw(undefined, ref(3, 40))).toBe(false);
  });

  test('discards a guest of the matching generation, but never an original', () => {
    expect(acceptsDiscard(frozen, 3)).toBe(true);
    expect(acceptsDiscard(frozen, 2)).toBe(false);
    expect(acceptsDiscard({ ...frozen, isOriginal: true }, 3)).toBe(false);
    expect(acceptsDiscard({ ...frozen, isInDoubt: false }, 3)).toBe(false);
  });

  test('dumps only the generation that runs on this node, and not twice', () => {
    expect(decideDump(3, undefined, ref(3, 41))).toBe('dump');
    expect(decideDump(3, frozen, ref(3, 41))).toBe('busy');
    expect(decideDump(5, undefined, ref(3, 39))).toBe('not-found');
    expect(decideDump(undefined, undefined, ref(3, 41))).toBe('not-found');
  });
});

describe('the target', () => {
  test('accepts a Prepare, and replaces the pending copy when the home node starts a new attempt', () => {
    expect(decidePrepare(undefined, ref(4, 40))).toBe('take');
    expect(decidePrepare(pending, ref(4, 41))).toBe('replace');
    expect(decidePrepare(pending, ref(3, 41))).toBe('replace');
  });

  test('ignores a delayed Prepare, because the pending copy may already be committed', () => {
    expect(decidePrepare(pending, ref(4, 39))).toBe('stale');
    expect(decidePrepare(pending, ref(4, 40))).toBe('stale');
    expect(decidePrepare(pending, ref(5, 39))).toBe('stale');
  });

  test('accepts only messages for the pending attempt', () => {
    expect(matchesPending(pending, ref(4, 40))).toBe(true);
    expect(matchesPending(pending, ref(4, 0))).toBe(true);
    expect(matchesPending(pending, ref(4, 41))).toBe(false);
    expect(matchesPending(pending, ref(3, 40))).toBe(false);
    expect(matchesPending({ ...pending, isRolledBack: true }, ref(4, 40))).toBe(false);
  });

  test('resumes a paused copy, and acknowledges a repeated Resume for a running copy', () => {
    expect(decideResume(undefined, pending, ref(4, 0))).toBe('resume');
    expect(decideResume(4, undefined, ref(4, 40))).toBe('runs');
    expect(decideResume(undefined, { ...pending, isPaused: false }, ref(4, 40))).toBe('not-paused');
    expect(decideResume(3, undefined, ref(4, 40))).toBe('not-paused');
  });

  test('reports the state of its copy when the home node connects the relay', () => {
    expect(decideJoin(3, 'runs', ref(3, 0))).toBe('frozen');
    expect(decideJoin(3, 'resume', ref(4, 0))).toBe('join');
    expect(decideJoin(undefined, 'runs', ref(4, 0))).toBe('join');
    expect(decideJoin(undefined, 'not-paused', ref(4, 0))).toBe('gone');
  });
});

describe('the home node', () => {
  const record = { node: 2, generation: 3 };

  test('reports the location of a tree', () => {
    expect(locate(record, true)).toEqual({ node: 2, generation: 3, migrating: true });
    expect(locate(undefined, false)).toEqual({ node: 0, generation: 0, migrating: false });
  });

  test('plans a first migration from the home node, and a later migration from the current node', () => {
    expect(planMigration(1, undefined, { pid: 7, target: 2, migrationId: 40 }, 900)).toEqual({
      source: 1,
      target: 2,
      before: ref(0, 40),
      after: ref(900, 40),
    });
    expect(planMigration(1, record, { pid: 7, target: 4, migrationId: 41 }, 1)).toEqual({
      source: 2,
      target: 4,
      before: ref(3, 41),
      after: ref(4, 41),
    });
  });

  test('commits only if the record is unchanged since the migration started', () => {
    const first = planMigration(1, undefined, { pid: 7, target: 2, migrationId: 40 }, 1);
    const onward = planMigration(1, record, { pid: 7, target: 4, migrationId: 41 }, 1);
    expect([mayCommit(undefined, first), mayCommit(record, first)]).toEqual([true, false]);
    expect([
      mayCommit(record, onward),
      mayCommit(undefined, onward),
      mayCommit({ node: 4, generation: 4 }, onward),
      mayCommit({ node: 5, generation: 3 }, onward),
    ]).toEqual([true, false, false, false]);
    expect([sourceCleanupKind(first), sourceCleanupKind(onward)]).toEqual(['deputies', 'discard']);
  });

  test('generates increasing migration IDs, even after a restart within the same second', () => {
    const now = Date.UTC(2026, 0, 1);
    const numbers = [nextMigrationId(0, now, 0.5)];
    for (let count = 0; count < 3000; count++) numbers.push(nextMigrationId(numbers.at(-1) ?? 0, now, 0));
    expect(new Set(numbers).size).toBe(numbers.length);
    expect(numbers).toEqual([...numbers].sort((left, right) => left - right));
    expect(nextMigrationId(0, now + 100, 0)).toBeGreaterThan(numbers.at(-1) ?? 0);
    expect(Number.isSafeInteger(nextMigrationId(0, Date.UTC(2200, 0, 1), 0.99))).toBe(true);
  });

  test('finds the previous source, unless the tree now runs on that node', () => {
    expect(previousSourceNode(4, [1, 2, 4])).toBe(2);
    expect(previousSourceNode(1, [1])).toBeUndefined();
    expect(previousSourceNode(2, [2, 2])).toBeUndefined();
  });
});
