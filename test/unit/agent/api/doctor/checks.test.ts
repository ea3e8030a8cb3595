// Tests the checks of `krgadm doctor` with facts that a lab cannot produce, such as an old kernel or hundreds
// of nodes. test/cluster/membership/doctor.test.ts covers the gathering of real facts.
import { NODE_PROTOCOL } from '../../../../../proto/protocol-versions';
import { runChecks } from '../../../../../agent/api/doctor/checks';
import type { Facts, PeerAnswer, PeerFacts } from '../../../../../agent/api/doctor/facts';
import { findIncompatibility } from '../../../../../agent/cluster/membership/join-diagnosis';
import { findingLines } from '../../../../../cli/format/doctor-lines';
import { healthyFacts } from '../../../../helpers/doctor-facts';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const DAY_MS = 86_400_000;
const HEALTHY = healthyFacts();
const valid = (days: number): { fromMs: number; toMs: number } => ({
  fromMs: 0,
  toMs: HEALTHY.nowMs + days * DAY_MS,
});
const peer = (id: number, answer: Partial<PeerAnswer> = {}): PeerFacts => ({
  ...{ name: `n${id}`, address: `10.0.0.${id}`, port: 7700, certificate: valid(300) },
  answer: {
    ...{
      version: HEALTHY.version,
      protocol: NODE_PROTOCOL,
      skewMs: 0,
      uncertaintyMs: 1,
      returnFailure: undefined,
    },
    ...{ users: [], groups: [], ...answer },
  },
});
const problemsWith = (changes: Partial<Facts>): string[] =>
  runChecks({ ...HEALTHY, ...changes })
    .filter(({ level }) => level === 'warning' || level === 'failure')
    .map(({ level, check, message, fix }) => `${level} ${check}: ${message} | ${fix}`);

test.each<[string, Partial<Facts>]>([
  ['a healthy node', { peers: [peer(2)] }],
  ['the oldest supported kernel', { kernel: { ...HEALTHY.kernel, release: '6.1.0-28-amd64' } }],
  ['a skew that the network delay can explain', { peers: [peer(2, { skewMs: 4000, uncertaintyMs: 3000 })] }],
  ['a user that exists on one node only', { peers: [peer(2, { users: [{ uid: 1001, name: 'bob' }] })] }],
  ['a rootless agent without cgroups', { isRootless: true, cgroups: undefined }],
])('finds no problem with %s', (_, changes) => {
  expect(problemsWith(changes)).toEqual([]);
});

test.each<[RegExp, Partial<Facts>]>([
  [/^failure kernel: Linux 5\.19\.0 is too old.*6\.1/, { kernel: { ...HEALTHY.kernel, release: '5.19.0' } }],
  [/^failure kernel: .*CHECKPOINT_RESTORE/, { kernel: { ...HEALTHY.kernel, canCheckpoint: false } }],
  [/^failure kernel: [^]*modprobe fuse/, { kernel: { ...HEALTHY.kernel, missingDevices: ['/dev/fuse'] } }],
  [/^failure cgroups: .*not mounted/, { cgroups: undefined }],
  [/^failure cgroups: .*read-only/, { cgroups: { mount: '/sys/fs/cgroup', isWritable: false } }],
  [/^failure disk: only 0 free for \/run\/krg/, { disks: [{ path: '/run/krg', freeBytes: 0 }] }],
  [/^warning disk: only 32M free/, { disks: [{ path: '/run/krg', freeBytes: 32 << 20 }] }],
  [
    /^warning certificates: this node's .* in 9d/,
    { certificates: { node: valid(9), authority: valid(999) } },
  ],
  [
    /^failure certificates: this node's .*expired/,
    { certificates: { node: valid(-1), authority: valid(999) } },
  ],
  [/^warning certificates: .*CA .* in 90d/, { certificates: { node: valid(300), authority: valid(90) } }],
  [/^failure outbound: the certificate of n2 .*expired/, { peers: [{ ...peer(2), certificate: valid(-1) }] }],
  [/^warning clock: .* 5s behind the clock of n2/, { peers: [peer(2, { skewMs: 5000 })] }],
  [/^failure clock: .* 5min ahead of the clock of n2/, { peers: [peer(2, { skewMs: -300_000 })] }],
  [/^warning versions: .* 9\.0\.0 on n2/, { peers: [peer(2, { version: '9.0.0' })] }],
  [/^failure inbound: n2 .*refused[^]*nft insert/, { peers: [peer(2, { returnFailure: 'refused' })] }],
  [
    /^warning users: [^]*usermod -u 1000 alice/,
    { peers: [peer(2, { users: [{ uid: 1001, name: 'alice' }] })] },
  ],
])('reports %s', (pattern, changes) => {
  expect(problemsWith(changes)).toEqual([expect.stringMatching(pattern)]);
});

test('merges the nodes that have the same problem, and lists all of them only in `nodes`', () => {
  const peers = Array.from({ length: 250 }, (_, index): PeerFacts => {
    const { name, address, port } = peer(index + 2);
    return index < 200 ? { name, address, port, failure: 'timeout' } : peer(index + 2);
  });
  const findings = runChecks({ ...HEALTHY, peers }).filter(({ check }) => check === 'outbound');
  expect(findings).toMatchObject([
    { level: 'ok', message: 'this machine reaches 50 other nodes' },
    { level: 'failure', message: expect.stringMatching(/ and 195 more: connection timed out$/) as string },
  ]);
  expect(findings[1]?.nodes).toHaveLength(200);
});

test.each([
  ['hook', /^(?!.*directory locks)/],
  ['filter', /directory locks of root's guests do not exclude other nodes/],
  ['none', /guests' directory locks do not exclude other nodes/],
] as const)('names the directory locks that the detection "%s" misses', (flockDetection, pattern) => {
  const findings = runChecks({ ...HEALTHY, kernel: { ...HEALTHY.kernel, flockDetection } });
  expect(findings.find(({ check }) => check === 'kernel')?.message).toMatch(pattern);
});

test('prints no control characters', () => {
  expect(findingLines([{ check: 'ports', level: 'failure', message: 'a\x1b[2Jb' }])).toEqual([
    'FAILED   ports         a?[2Jb',
  ]);
});

test('refuses a join only if the major or minor version differs', () => {
  const joinAs = (version: string): unknown =>
    findIncompatibility({ version, timeMs: 1 }, { version: '0.2.0', timeMs: 1 }, 'n1');
  expect(joinAs('0.1.0')).toEqual(refusalLike('join-version-mismatch', '0.1.0', '0.2.0'));
  expect([joinAs('0.2.7'), joinAs('')]).toEqual([undefined, undefined]);
});
