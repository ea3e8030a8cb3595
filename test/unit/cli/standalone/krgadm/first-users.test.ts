// Tests how `krgadm init` chooses the value of `access.users`.
import { chooseUsers } from '../../../../../cli/standalone/krgadm/first-users';

test.each([
  [undefined, { SUDO_USER: 'ann' }, ['ann', '@krg']],
  [undefined, { DOAS_USER: 'ann' }, ['ann', '@krg']],
  [undefined, { SUDO_USER: 'root' }, ['@krg']],
  [undefined, {}, ['@krg']],
  ['bob, 1042,@staff', { SUDO_USER: 'ann' }, ['bob', '1042', '@staff']],
  ['*', {}, ['*']],
])('reads --users %j in the environment %j', (option, environment, users) => {
  expect(chooseUsers(option, environment)).toEqual({ ok: true, value: users });
});

test.each(['', 'ann,', 'ann bob', '%staff', '@', 'a*'])('refuses --users %j', (option) => {
  expect(chooseUsers(option, {})).toMatchObject({ ok: false, error: { code: 'invalid-user-list' } });
});
