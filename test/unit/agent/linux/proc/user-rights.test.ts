// Whose a unit is, and which units are nobody's alone.
import { readFileSync } from 'node:fs';
import { unitUser, unservedReason } from '../../../../../agent/linux/proc/user-rights';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const status = ({
  uid = '1000 1000 1000 1000',
  gid = '100 100 100 100',
  groups = '27 100 ',
  capabilities = 0n,
} = {}): string => {
  const hexadecimal = capabilities.toString(16).padStart(16, '0');
  const sets = ['CapInh', 'CapPrm', 'CapEff', 'CapBnd', 'CapAmb'].map((set) =>
    set === 'CapBnd' ? 'CapBnd:\t000001ffffffffff' : `${set}:\t${hexadecimal}`,
  );
  return [
    'Name:\tx',
    `Uid:\t${uid.replaceAll(' ', '\t')}`,
    `Gid:\t${gid.replaceAll(' ', '\t')}`,
    `Groups:\t${groups}`,
    ...sets,
    '',
  ].join('\n');
};
const SEVERAL = { user: null, reason: refusalLike('mixed-credentials') };
const ALL = 0x1ffffffffff;
const CAPABLE = refusalLike('extra-linux-capabilities');

test("a unit is a user's when all its processes are, with all their groups", () => {
  expect(unitUser([status(), status()])).toEqual({
    user: { uid: 1000, gid: 100, groups: [27, 100], bounding: ALL },
  });
  expect(unitUser([status({ groups: '' })])).toEqual({
    user: { uid: 1000, gid: 100, groups: [], bounding: ALL },
  });
});

test('root is who may be anybody; what is a user’s in part is nobody’s', () => {
  const root = status({ uid: '0 0 0 0', gid: '0 0 0 0', capabilities: 0x1ffffffffffn });
  expect(unitUser([root, status({ uid: '0 1000 0 1000' })])).toEqual({ user: null });
  expect(unitUser([status(), root])).toEqual(SEVERAL);
  expect(unitUser([status({ uid: '1000 0 0 0' })])).toEqual(SEVERAL); // a setuid program
  expect(unitUser([status({ gid: '100 43 43 43' })])).toEqual(SEVERAL);
  expect(unitUser([status(), status({ groups: '100 ' })])).toEqual(SEVERAL);
});

test('root is served its files where it is root alone, with all rights of root to files', () => {
  const root = { uid: '0 0 0 0', gid: '0 0 0 0', capabilities: 0x1ffffffffffn };
  const own = status(root);
  const others = 'it has the rights of root and of others';
  expect(unservedReason([own, own], own)).toBeUndefined();
  expect(unservedReason([own, status({ ...root, uid: '0 1000 0 1000' })], own)).toBe(others);
  expect(unservedReason([status({ ...root, gid: '50 50 50 50' })], own)).toBe(others);
  const weak = status({ ...root, capabilities: root.capabilities & ~2n }); // CAP_DAC_OVERRIDE
  expect(unservedReason([weak], own)).toBe('it is root and has not all rights of root');
  expect(unservedReason([weak], weak)).toBeUndefined(); // nor has who would serve it
});

test('capabilities are refused, but for the one that everybody at a machine has', () => {
  expect(unitUser([status({ capabilities: 1n << 35n })]).reason).toBeUndefined(); // CAP_WAKE_ALARM
  expect(unitUser([status(), status({ capabilities: 1n << 13n })]).reason).toEqual(CAPABLE);
});

test('it reads what this kernel writes', () => {
  const { user } = unitUser([readFileSync('/proc/self/status', 'latin1')]) as {
    user: { uid: number } | null;
  };
  expect(user?.uid ?? 0).toBe(process.getuid?.());
});
