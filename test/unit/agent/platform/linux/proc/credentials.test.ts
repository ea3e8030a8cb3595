// Tests how the owner of a process tree is determined from /proc/PID/status, and which mixed or extra
// privileges prevent a migration.
import { readFileSync } from 'node:fs';
import { treeUser, rootHomefsRefusalReason } from '../../../../../../agent/platform/linux/proc/credentials';
import { refusalLike } from '../../../../../helpers/refusal-matchers';

const procStatus = ({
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
const MIXED_CREDENTIALS = {
  user: { uid: 65_534, gid: 65_534, groups: [], bounding: 0 },
  reason: refusalLike('mixed-credentials'),
};
const FULL_BOUNDING_SET = 0x1ffffffffff;
const EXTRA_CAPABILITIES_REASON = refusalLike('extra-linux-capabilities');

test('returns the user and groups if all processes have the same credentials', () => {
  expect(treeUser([procStatus(), procStatus()])).toEqual({
    user: { uid: 1000, gid: 100, groups: [27, 100], bounding: FULL_BOUNDING_SET },
  });
  expect(treeUser([procStatus({ groups: '' })])).toEqual({
    user: { uid: 1000, gid: 100, groups: [], bounding: FULL_BOUNDING_SET },
  });
});

test("treats a tree as root's if every process has the real UID 0, and refuses mixed credentials", () => {
  const root = procStatus({ uid: '0 0 0 0', gid: '0 0 0 0', capabilities: 0x1ffffffffffn });
  expect(treeUser([root, procStatus({ uid: '0 1000 0 1000' })])).toEqual({ user: 'root' });
  expect(treeUser([procStatus(), root])).toEqual(MIXED_CREDENTIALS);
  expect(treeUser([procStatus({ uid: '1000 0 0 0' })])).toEqual(MIXED_CREDENTIALS); // a setuid program
  expect(treeUser([procStatus({ gid: '100 43 43 43' })])).toEqual(MIXED_CREDENTIALS);
  expect(treeUser([procStatus(), procStatus({ groups: '100 ' })])).toEqual(MIXED_CREDENTIALS);
});

test("allows homefs for root only with all of root's IDs and file capabilities", () => {
  const root = { uid: '0 0 0 0', gid: '0 0 0 0', capabilities: 0x1ffffffffffn };
  const rootStatus = procStatus(root);
  const mixedReason = 'the process tree mixes root and non-root credentials';
  expect(rootHomefsRefusalReason([rootStatus, rootStatus], rootStatus)).toBeUndefined();
  expect(
    rootHomefsRefusalReason([rootStatus, procStatus({ ...root, uid: '0 1000 0 1000' })], rootStatus),
  ).toBe(mixedReason);
  expect(rootHomefsRefusalReason([procStatus({ ...root, gid: '50 50 50 50' })], rootStatus)).toBe(
    mixedReason,
  );
  // without CAP_DAC_OVERRIDE
  const restrictedRoot = procStatus({ ...root, capabilities: root.capabilities & ~2n });
  expect(rootHomefsRefusalReason([restrictedRoot], rootStatus)).toBe(
    'the process runs as root but has dropped some file capabilities',
  );
  // The second argument is the agent's own status. A capability that the agent lacks too is not required.
  expect(rootHomefsRefusalReason([restrictedRoot], restrictedRoot)).toBeUndefined();
});

test('refuses capabilities, except CAP_WAKE_ALARM, which local login sessions have', () => {
  expect(treeUser([procStatus({ capabilities: 1n << 35n })]).reason).toBeUndefined(); // CAP_WAKE_ALARM
  expect(treeUser([procStatus(), procStatus({ capabilities: 1n << 13n })]).reason).toEqual(
    EXTRA_CAPABILITIES_REASON,
  );
});

test('parses the status file of the running kernel', () => {
  const { user } = treeUser([readFileSync('/proc/self/status', 'latin1')]) as {
    user: { uid: number } | null;
  };
  expect(user?.uid ?? 0).toBe(process.getuid?.());
});

test("does not take a tree whose processes have all exited for root's", () => {
  expect(treeUser([])).toEqual(MIXED_CREDENTIALS);
});
