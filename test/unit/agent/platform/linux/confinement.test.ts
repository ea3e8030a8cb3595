// Tests the decisions about confinement and identity that a lab cannot reach: security labels, the owners of
// subordinate UIDs, and groups from a directory service.
import { findSubordinateOwner } from '../../../../../agent/platform/linux/subordinate-ids';
import { parseSubordinateRanges } from '../../../../../agent/platform/linux/subordinate-ranges';
import { groupMismatchReason } from '../../../../../agent/platform/native/account-check';
import { isConfiningLabel } from '../../../../../agent/platform/native/security-labels';

const SERVICE = 'system_u:system_r:unconfined_service_t:s0';

test.each([
  ['unconfined', 'unconfined', false],
  ['vscode (unconfined)', 'unconfined', false],
  ['snap.firefox.firefox (enforce)', 'unconfined', true],
  ['container (enforce)', 'container (enforce)', false],
  ['unconfined_u:unconfined_r:unconfined_t:s0-s0:c0.c1023', SERVICE, false],
  ['unconfined_u:system_r:httpd_t:s0', SERVICE, true],
])('counts the label %s under an agent labeled %s as confinement: %s', (label, agentLabel, isConfined) => {
  expect(isConfiningLabel(label, agentLabel)).toBe(isConfined);
});

test.each([
  [100_005, 1000],
  [165_536, 1001],
  [300_005, 300_000], // root's own UID has no limits
  [500_005, 400_000], // the owner has no local account
  [100_009, undefined], // a real account
  [99_999, undefined],
])('charges UID %d to %s', (uid, owner) => {
  const ranges = parseSubordinateRanges(
    'anna:100000:65536\n1001:165536:9\nroot:300000:9\nldap:400000:9\nldap:500000:9\n',
  );
  const names = new Map([
    [0, 'root'],
    [1000, 'anna'],
    [100_009, 'bob'],
  ]);
  expect(findSubordinateOwner(uid, ranges, names)).toBe(owner);
});

test.each([
  ['the same name', { 50: 'staff' }, false, undefined],
  ['another name, if the account is a member here too', { 50: 'audio' }, true, undefined],
  ['another name', { 50: 'audio' }, false, 'gid-mismatch'],
])('compares groups: %s', (_case, namesAtHome, isMember, code) => {
  const groupNames = new Map([[50, 'staff']]);
  const account = { groupNames, memberships: new Set(isMember ? [50] : []) };
  expect(groupMismatchReason(account, namesAtHome)?.code).toBe(code);
});

test("accepts another node's unnamed GID only for a member of the group", () => {
  const codeFor = (memberships: number[]): string | undefined =>
    groupMismatchReason({ groupNames: new Map([[50, 'staff']]), memberships: new Set(memberships) }, {})
      ?.code;
  expect([codeFor([50]), codeFor([])]).toEqual([undefined, 'gid-mismatch']);
});
