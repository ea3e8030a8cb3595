// Tests the compatibility commands from MOSIX (mosrun, runon, nomig, runhome, mps) and BProc (bpsh, bpstat).
// Most of these commands translate their arguments for krgrun, krgsh or krgps.
import { bpshArguments, bpstatTable } from '../../../../../cli/standalone/shell/bpsh-arguments';
import { CLASSIC_NAMES } from '../../../../../cli/standalone/shell/classic-names';
import {
  homeArguments,
  mosrunArguments,
  runonArguments,
} from '../../../../../cli/standalone/shell/mosrun-arguments';
import { captureTerminal } from '../captured-terminal';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const nodes = [
  { id: 1, name: 'n1', isUp: true },
  { id: 2, name: 'n2', isUp: true },
  { id: 3, name: 'n3', isUp: false },
];
const lowRandom = (): number => 0;
const highRandom = (): number => 0.999;

test.each([
  [['make'], lowRandom, ['--', 'make']],
  [['-h', 'make', '-j4'], lowRandom, ['--home', '--lock', '--', 'make', '-j4']],
  [['-h', '-l', 'make'], lowRandom, ['--home', '--', 'make']],
  [['-b', '-L', 'make'], lowRandom, ['--best', '--lock', '--', 'make']],
  [['-2', 'make'], lowRandom, ['--node', '2', '--lock', '--', 'make']],
  [['-j1-3', 'make'], lowRandom, ['--node', '1', '--lock', '--', 'make']],
  [['-j1-3', 'make'], highRandom, ['--node', '2', '--lock', '--', 'make']],
  [['-j', 'n2,3', '-l', 'make'], highRandom, ['--node', '2', '--', 'make']],
  [['-3', '-F', 'make'], lowRandom, ['--best', '--lock', '--', 'make']],
  [['-c', '-n', '-t', '5', '-d', '900', '-i', '--', '-odd'], lowRandom, ['--', '-odd']],
])('translates mosrun %j to krgrun arguments', (argv, rng, args) => {
  expect(mosrunArguments(argv, nodes, rng)).toEqual({ ok: true, value: args });
});

test.each([
  [['-3', 'make'], refusalLike('requested-nodes-down', 'n3', '-F')],
  [['-h', '-2', 'make'], refusalLike('exclusive-options', '-h, -b and a node')],
  [['-k', 'make'], refusalLike('unsupported-mosrun-feature', '-k', '-l', '-L')],
  [['-m100', 'make'], refusalLike('unsupported-mosrun-feature', '-m', 'memory')],
  [['-Y', 'make'], refusalLike('unsupported-classic-option', '-Y', '-h -NODE -jNODES -F -b -l -L')],
  [
    ['-h'],
    refusalLike('missing-command-argument', 'mosrun [-h | -NODE | -jNODES [-F] | -b] [-l | -L] COMMAND...'),
  ],
])('rejects mosrun %j', (argv, expected) => {
  expect(mosrunArguments(argv, nodes, lowRandom)).toMatchObject({
    ok: false,
    error: expected,
  });
});

test('runon, nomig and runhome lock a program to the node where it starts', () => {
  expect(runonArguments(['n2', 'make'], nodes)).toEqual({
    ok: true,
    value: ['--node', '2', '--files', 'node', '--lock', '--', 'make'],
  });
  expect(homeArguments(['make'])).toEqual({ ok: true, value: ['--home', '--lock', '--', 'make'] });
  expect(runonArguments(['n2'], nodes)).toMatchObject({
    ok: false,
    error: refusalLike('missing-command-argument', 'runon NODE COMMAND...'),
  });
  expect(homeArguments(['-z', 'x'])).toMatchObject({ ok: false });
});

test.each([
  [
    ['1,3', 'uptime'],
    ['1,3', 'uptime'],
  ],
  [
    ['-ap', 'uptime', '-p'],
    ['-p', '-a', 'uptime', '-p'],
  ],
  [
    ['-s', '-n', '-L', '0-3', 'uptime'],
    ['-s', '0-3', 'uptime'],
  ],
])('translates bpsh %j to krgsh %j', (argv, args) => {
  expect(bpshArguments(argv)).toEqual({ ok: true, value: args });
});

test.each([
  [['-1', 'uptime'], refusalLike('no-master-node', '-1')],
  [['-k', '1', 'x'], refusalLike('unsupported-classic-option', '-k', '-a -A -p -s', '-n -N -L -d')],
  [['2'], refusalLike('missing-command-argument', 'bpsh {-a | NODES} COMMAND...')],
])('rejects bpsh %j', (argv, expected) => {
  expect(bpshArguments(argv)).toMatchObject({ ok: false, error: expected });
});

test('bpstat groups nodes that have the same state', () => {
  const nodeStates = [
    [1, 'online'],
    [3, 'online'],
    [2, 'online'],
    [5, 'dead'],
    [7, 'online'],
  ].map(([id, state]) => ({ id: Number(id), state: String(state) }));
  expect(bpstatTable(nodeStates)).toBe(
    [
      'Node(s)                        Status     Mode       User       Group',
      '1-3,7                          up         ---x--x--x root       root',
      '5                              down       ---x--x--x root       root',
      '',
    ].join('\n'),
  );
});

test('mps runs krgps with a NODE column by default, and passes options through', async () => {
  const terminal = captureTerminal('mps');
  expect(await CLASSIC_NAMES['mps']?.([], terminal)).toBe(0);
  expect(await CLASSIC_NAMES['mps']?.(['-p', '7'], terminal)).toBe(0);
  expect(terminal.out()).toMatch(
    /^exec \S+\/bin\/krgps -o pid,tty,node=NODE,stat,time,argsexec \S+\/bin\/krgps -p 7$/,
  );
});
