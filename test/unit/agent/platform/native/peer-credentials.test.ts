// Tests the per-user limit on connections to the agent.
import {
  ConnectionCounter,
  MAX_CONNECTIONS_PER_USER,
  MAX_ROOT_CONNECTIONS,
} from '../../../../../agent/platform/native/peer-credentials';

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
