// Tests the credentials of a program that is launched on another node by remote exec. The values that the
// kernel reports override the values that the calling process claims.
import { withKernelCredentials } from '../../../../../agent/platform/native/program-credentials';
import type { ProcessSnapshot } from '../../../../../agent/platform/linux/proc/process-snapshot';
import { toBits64 } from '../../../../../agent/platform/wire/control';
import { launchClaims, NO_BITS, programState } from '../../../../helpers/launch-claims';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const NO_CAPABILITIES = '0000000000000000';
const USER = { uid: 1000, gid: 100, pid: 9 };
const ROOT = { uid: 0, gid: 0, pid: 9 };

function kernelState(changes: Record<string, string> = {}): ProcessSnapshot {
  const lines = {
    Uid: '1000\t1000\t1000\t1000',
    Gid: '100\t100\t100\t100',
    Groups: '4 27 100 ',
    CapInh: NO_CAPABILITIES,
    CapPrm: NO_CAPABILITIES,
    CapEff: NO_CAPABILITIES,
    CapBnd: '000001ffffffffff',
    CapAmb: NO_CAPABILITIES,
    NoNewPrivs: '0',
    ...changes,
  };
  const row = (name: string, soft: string, hard: string): string =>
    `${name.padEnd(25)} ${soft.padEnd(20)} ${hard.padEnd(20)} bytes     `;
  return {
    status: Object.entries(lines)
      .map(([key, value]) => `${key}:\t${value}\n`)
      .join(''),
    limits: `Limit                     Soft Limit           Hard Limit           Units     \n${row('Max cpu time', 'unlimited', 'unlimited')}\n${row('Max realtime timeout', '7', '8')}\n`,
    stat: `9 (a) b) S ${Array.from({ length: 49 }, (_unused, index) => String(index + 4)).join(' ')}\n`,
    oomScoreAdj: '12',
    cwd: '/home/u',
  };
}

const limit = (soft: bigint, hard: bigint) => ({ soft: toBits64(soft), hard: toBits64(hard) });
const GREEDY = launchClaims({
  program: programState({
    environment: ['A=1'],
    directories: ['/root'],
    descriptors: [{ fd: 5, flags: 2, path: '/etc/shadow' }],
  }),
  resources: { limits: [limit(1n, 99_999_999n)], nice: -20, policy: 1, priority: 99, oomScoreAdj: -1000 },
});

test("gives a user's program the credentials that the kernel reports, regardless of the claims", () => {
  const unlimited = { low: 0xffffffff, high: 0xffffffff };
  const sets = { inheritable: NO_BITS, permitted: NO_BITS, effective: NO_BITS, ambient: NO_BITS };
  expect(withKernelCredentials(GREEDY, kernelState(), USER)).toEqual({
    ok: true,
    value: {
      privileged: {
        credentials: {
          uids: { real: 1000, effective: 1000, saved: 1000 },
          gids: { real: 100, effective: 100, saved: 100 },
          groups: [4, 27, 100],
          capabilities: { ...sets, bounding: { low: 0xffffffff, high: 0x1ff } },
          ...{ securebits: 0, noNewPrivs: false, hasFilter: false },
        },
        resources: {
          limits: [{ soft: unlimited, hard: unlimited }, limit(7n, 8n)],
          ...{ nice: 19, policy: 41, priority: 40, oomScoreAdj: 12 },
        },
        role: 'LEADS_NOTHING',
        isBackground: false,
      },
      state: { ...GREEDY.program, directories: ['/home/u'], descriptors: [] },
    },
  });
});

test("accepts root's claims about limits, priority and directory, but not about files to open", () => {
  expect(withKernelCredentials(GREEDY, kernelState({ Uid: '0\t0\t0\t0' }), ROOT)).toMatchObject({
    value: {
      privileged: { credentials: { uids: { real: 0, effective: 0, saved: 0 } }, resources: GREEDY.resources },
      state: { directories: ['/root'], descriptors: [] },
    },
  });
});

test.each([
  ['a setuid program', { Uid: '1000\t0\t0\t0' }, refusalLike('mixed-credentials')],
  ['a setgid program', { Gid: '100\t42\t42\t42' }, refusalLike('mixed-credentials')],
  ['a process of another user', { Uid: '0\t0\t0\t0' }, refusalLike('mixed-credentials')],
  ['a program with capabilities', { CapPrm: '0000000000002000' }, refusalLike('extra-linux-capabilities')],
])('refuses the launch if the process that connected has since become %s', (_label, changes, expected) => {
  expect(withKernelCredentials(launchClaims(), kernelState(changes), USER)).toMatchObject({
    ok: false,
    error: expected,
  });
});

test('accepts CAP_WAKE_ALARM, which systemd gives to local login sessions', () => {
  const [text, bits] = ['0000000800000000', { low: 0, high: 8 }];
  expect(
    withKernelCredentials(launchClaims(), kernelState({ CapPrm: text, CapAmb: text }), USER),
  ).toMatchObject({
    value: {
      privileged: { credentials: { capabilities: { permitted: bits, effective: NO_BITS, ambient: bits } } },
    },
  });
});

test('accepts claimed securebits only from a process that could have set them', () => {
  const claims = launchClaims({ securebits: 4 });
  expect(withKernelCredentials(claims, kernelState(), USER)).toMatchObject({
    ok: false,
    error: refusalLike('securebits-unverifiable'),
  });
  const privileged = kernelState({ Uid: '0\t0\t0\t0', CapPrm: '0000000000000100', NoNewPrivs: '1' });
  expect(withKernelCredentials(claims, privileged, ROOT)).toMatchObject({
    value: { privileged: { credentials: { securebits: 4, noNewPrivs: true } } },
  });
});
