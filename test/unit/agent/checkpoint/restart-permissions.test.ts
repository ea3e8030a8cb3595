// Tests who may restart a checkpoint. A user may restart their own checkpoint if they have all the privileges
// that the checkpointed process had.
import { checkStatusMayRestart } from '../../../../agent/checkpoint/restart-permissions';
import { refusalLike } from '../../../helpers/refusal-matchers';

const CHECKPOINT = {
  pid: 65_602,
  comm: 'sim',
  user: { uid: 1000, gid: 1000, groups: [4], bounding: 0x3 },
};
const procStatus = (changes: Readonly<Record<string, string>> = {}): string =>
  Object.entries({
    Uid: '1000\t1000\t1000\t1000',
    Gid: '1000\t1000\t1000\t1000',
    Groups: '4 27 ',
    CapInh: '0',
    CapPrm: '0',
    CapEff: '0',
    CapBnd: '7',
    CapAmb: '0',
    NoNewPrivs: '0',
    Seccomp: '0',
    ...changes,
  })
    .map(([key, value]) => `${key}:\t${value}\n`)
    .join('');

test('allows the owner, whose groups and bounding set include those of the process', () => {
  expect(checkStatusMayRestart(CHECKPOINT, procStatus())).toBeUndefined();
});

test.each([
  [{ Uid: '1001\t1001\t1001\t1001' }, refusalLike('checkpoint-not-owned')],
  [{ Uid: '1000\t0\t0\t0' }, refusalLike('checkpoint-not-owned')],
  [{ Groups: '27 ' }, refusalLike('restart-needs-privilege', 'group 4')],
  [{ CapBnd: '1' }, refusalLike('restart-needs-privilege', 'capability bounding set')],
  [{ NoNewPrivs: '1' }, refusalLike('restart-caller-confined')],
  [{ Seccomp: '2' }, refusalLike('restart-caller-confined')],
])('refuses a caller whose status has %p', (changes, expectedReason) => {
  expect(checkStatusMayRestart(CHECKPOINT, procStatus(changes))).toEqual(expectedReason);
});

test('refuses a checkpoint that needs root to open a file, and a checkpoint that belongs to root', () => {
  expect(
    checkStatusMayRestart({ ...CHECKPOINT, rootOpened: [{ path: '/var/log/x' } as never] }, procStatus()),
  ).toEqual(refusalLike('restart-restricted-file', '/var/log/x'));
  expect(checkStatusMayRestart({ ...CHECKPOINT, user: null }, procStatus())).toEqual(
    refusalLike('checkpoint-not-owned'),
  );
});
