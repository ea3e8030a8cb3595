// Tests the credentials of a program that is launched on another node by remote exec. The values that the
// kernel reports override the values that the calling process claims.
import { withKernelCredentials } from '../../../../../agent/platform/native/program-credentials';
import type { ProcessSnapshot } from '../../../../../agent/platform/linux/proc/process-snapshot';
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

const strings = (result: ReturnType<typeof withKernelCredentials>): string[] =>
  result.ok ? result.value.toString('latin1').split('\0').slice(0, -1) : [];
const encodeProgram = (...claimed: string[]): Buffer =>
  Buffer.from(claimed.map((string) => `${string}\0`).join(''), 'latin1');

test("gives a user's program the credentials that the kernel reports, regardless of the claims", () => {
  const claimed = encodeProgram(
    'arg=sh',
    'env=A=users=0:0:0',
    'umask=22',
    'users=0:0:0',
    'groups=0:0:0',
    'group=0',
    'capabilities=ff:ff:ff:ff:ff',
    'secure=0:0',
    'limit=7:1:99999999',
    'nice=-20',
    'schedule=1:99',
    'oom=-1000',
    'cwd=/root',
    'mask=0',
    'leads=none',
  );
  expect(strings(withKernelCredentials(claimed, kernelState(), USER))).toEqual([
    'arg=sh',
    'env=A=users=0:0:0',
    'umask=22',
    'mask=0',
    'leads=none',
    'users=1000:1000:1000',
    'groups=100:100:100',
    'group=4',
    'group=27',
    'group=100',
    `capabilities=${NO_CAPABILITIES}:${NO_CAPABILITIES}:${NO_CAPABILITIES}:000001ffffffffff:${NO_CAPABILITIES}`,
    'secure=0:0',
    'cwd=/home/u',
    'limit=0:18446744073709551615:18446744073709551615',
    'limit=1:7:8',
    'nice=19',
    'schedule=41:40',
    'oom=12',
  ]);
});

test.each([USER, ROOT])('drops claims about files to open on the other node, for user $uid', (caller) => {
  const claimed = encodeProgram('arg=sh', 'open=5:2:0:/etc/shadow', 'as=6:0:2', 'dup=7:5', 'leads=none');
  expect(
    strings(withKernelCredentials(claimed, kernelState(), caller)).filter((string) =>
      /^(open|as|dup)=/.test(string),
    ),
  ).toEqual([]);
});

test("accepts root's claims about limits, priority and directory, but not about the user", () => {
  const claimed = encodeProgram(
    'arg=sh',
    'users=5:5:5',
    'limit=7:1:2',
    'nice=-20',
    'cwd=/root',
    'oom=-1000',
    'schedule=1:99',
    'leads=none',
  );
  expect(strings(withKernelCredentials(claimed, kernelState({ Uid: '0\t0\t0\t0' }), ROOT))).toEqual(
    expect.arrayContaining(['limit=7:1:2', 'nice=-20', 'cwd=/root', 'users=0:0:0']),
  );
});

test.each([
  ['a setuid program', { Uid: '1000\t0\t0\t0' }, refusalLike('mixed-credentials')],
  ['a setgid program', { Gid: '100\t42\t42\t42' }, refusalLike('mixed-credentials')],
  ['a process of another user', { Uid: '0\t0\t0\t0' }, refusalLike('mixed-credentials')],
  ['a program with capabilities', { CapPrm: '0000000000002000' }, refusalLike('extra-linux-capabilities')],
])('refuses the launch if the process that connected has since become %s', (_label, changes, expected) => {
  expect(
    withKernelCredentials(encodeProgram('arg=sh', 'leads=none'), kernelState(changes), USER),
  ).toMatchObject({
    ok: false,
    error: expected,
  });
});

test('accepts CAP_WAKE_ALARM, which systemd gives to local login sessions', () => {
  const wakeAlarm = '0000000800000000';
  expect(
    strings(
      withKernelCredentials(
        encodeProgram('arg=sh', 'leads=none'),
        kernelState({ CapPrm: wakeAlarm, CapAmb: wakeAlarm }),
        USER,
      ),
    ),
  ).toContain(
    `capabilities=${NO_CAPABILITIES}:${wakeAlarm}:${NO_CAPABILITIES}:000001ffffffffff:${wakeAlarm}`,
  );
});

test('accepts claimed securebits only from a process that could have set them', () => {
  expect(
    withKernelCredentials(encodeProgram('arg=sh', 'secure=4:0', 'leads=none'), kernelState(), USER),
  ).toMatchObject({
    ok: false,
    error: refusalLike('securebits-unverifiable'),
  });
  expect(
    strings(
      withKernelCredentials(
        encodeProgram('arg=sh', 'secure=4:0', 'leads=none'),
        kernelState({ Uid: '0\t0\t0\t0', CapPrm: '0000000000000100', NoNewPrivs: '1' }),
        ROOT,
      ),
    ),
  ).toContain('secure=4:1');
});
