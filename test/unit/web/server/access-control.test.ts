// Until when an address opens.
import { AccessControl } from '../../../../web/server/access-control';

function accessControlAt(clock: { ms: number }): AccessControl {
  return new AccessControl(80, [0], () => clock.ms);
}

test('an address opens within a minute', () => {
  const clock = { ms: 0 };
  const access = accessControlAt(clock);
  const token = access.invite();
  clock.ms = 60_000;
  expect(access.redeem(token)).toBeDefined();
});

test('later it does not, and neither does one that was followed by another', () => {
  const clock = { ms: 0 };
  const access = accessControlAt(clock);
  const first = access.invite();
  const second = access.invite();
  expect(access.redeem(first)).toBeUndefined();
  clock.ms = 60_001;
  expect(access.redeem(second)).toBeUndefined();
});

test.each(['localhost:80', 'evil.example:80', '127.0.0.1:81'])('%s may be another server', (host) => {
  const request = { method: 'GET', path: '/', headers: { host }, uid: 0 };
  expect(accessControlAt({ ms: 0 }).check(request)).toMatchObject({ status: 421 });
});
