// Tests when the one-time token in krgview's URL expires, and the check of the Host header.
import { AccessControl } from '../../../../web/server/access-control';

function accessControlAt(clock: { ms: number }): AccessControl {
  return new AccessControl(80, [0], () => clock.ms);
}

test('accepts a token within one minute', () => {
  const clock = { ms: 0 };
  const access = accessControlAt(clock);
  const token = access.invite();
  clock.ms = 60_000;
  expect(access.redeem(token)).toBeDefined();
});

test('rejects an expired token, and a token that a newer token has replaced', () => {
  const clock = { ms: 0 };
  const access = accessControlAt(clock);
  const first = access.invite();
  const second = access.invite();
  expect(access.redeem(first)).toBeUndefined();
  clock.ms = 60_001;
  expect(access.redeem(second)).toBeUndefined();
});

test.each(['localhost:80', 'earlier.localhost:80', 'evil.example:80', '127.0.0.1:81'])(
  'rejects the Host header %s, which could name another server',
  (host) => {
    const request = { method: 'GET', path: '/', headers: { host }, uid: 0 };
    expect(accessControlAt({ ms: 0 }).check(request)).toMatchObject({ status: 421 });
  },
);

// A service worker that an earlier holder of the port has registered controls only that holder's origin.
test('each run has its own origin on the same port', () => {
  const [first, second] = [accessControlAt({ ms: 0 }), accessControlAt({ ms: 0 })];
  expect(first.host).toMatch(/^[0-9a-f]{16}\.localhost:80$/);
  expect(first.host).not.toBe(second.host);
  expect(first.check({ method: 'GET', path: '/', headers: { host: first.host }, uid: 0 })).toBeUndefined();
});
