// Tests the per-user limit on connections to the agent, and the ID maps for a caller's user namespace.
import {
  ConnectionCounter,
  MAX_CONNECTIONS_PER_USER,
  MAX_ROOT_CONNECTIONS,
} from '../../../../../agent/platform/native/peer-credentials';
import { buildIdMap } from '../../../../../agent/api/procfs/user-namespace';

test('accepts connections up to the limit, rejects a few more with a message, drops the rest, and frees released slots', () => {
  const callers = new ConnectionCounter();
  const decisions = Array.from({ length: MAX_CONNECTIONS_PER_USER + 17 }, () => callers.acquire({ uid: 7 }));
  expect(decisions.slice(0, MAX_CONNECTIONS_PER_USER).every((decision) => decision === 'accept')).toBe(true);
  expect(decisions.slice(MAX_CONNECTIONS_PER_USER)).toEqual([
    ...Array.from({ length: 16 }, () => 'reject'),
    'drop',
  ]);
  expect(callers.acquire({ uid: 8 })).toBe('accept');
  for (let remaining = 18; remaining > 0; remaining--) callers.release({ uid: 7 });
  expect(callers.acquire({ uid: 7 })).toBe('accept');
  expect(MAX_ROOT_CONNECTIONS).toBeGreaterThan(MAX_CONNECTIONS_PER_USER);
  expect(ConnectionCounter.limitMessage({ uid: 7 })).toMatch(/^user 7 has 64 connections/);
});

describe('user namespace ID maps', () => {
  const ranges = (id: number): number[][] =>
    (buildIdMap(id) ?? '')
      .trim()
      .split('\n')
      .map((line) => line.split(' ').map(Number));

  test.each([1, 1000, 65_534, 2 ** 31 - 3])('map %d to itself, and every other ID to an unused ID', (id) => {
    let next = 0;
    for (const [inside = -1, outside = -1, count = 0] of ranges(id)) {
      expect(inside).toBe(next);
      next += count;
      if (count === 1 && inside === id) expect(outside).toBe(id);
      else expect(outside).toBe(2 ** 31 + inside);
      expect(outside + count - 1).toBeLessThan(2 ** 32 - 1);
    }
    expect(next).toBe(2 ** 31 - 1);
  });

  test('are not built for an ID that is too large', () => {
    expect(buildIdMap(2 ** 31 - 1)).toBeUndefined();
    expect(buildIdMap(4_000_000_000)).toBeUndefined();
  });
});
