// Tests the cluster-wide process tools krgkill, krgpkill, krgrenice and krgwait: signal names, argument
// parsing, process selection and exit statuses.
import { parseKill } from '../../../../cli/in-agent/krgkill';
import { krgpkill } from '../../../../cli/standalone/processes/krgpkill';
import { parseUsers } from '../../../../cli/standalone/arguments/user-names';
import { parseRenice } from '../../../../cli/in-agent/krgrenice';
import { shellStatus } from '../../../../cli/in-agent/krgwait';
import {
  selectProcesses,
  compile,
  type ProcessPattern,
} from '../../../../cli/standalone/processes/process-pattern';
import {
  listSignals,
  parseSignal,
  signalName,
  formatSignalTable,
  translateSignal,
} from '../../../../cli/in-agent/arguments/signal-names';
import { toWaitReply } from '../../../../agent/api/processes/waits';
import type { Process__Output } from '../../../../proto';
import { captureTerminal } from '../standalone/captured-terminal';
import { refusalLike, refusalStderr } from '../../../helpers/refusal-matchers';

test.each([
  ['TERM', 15],
  ['SIGTERM', 15],
  ['sigint', 2],
  ['9', 9],
  ['0', 0],
  ['IO', 29],
  ['POLL', 29],
  ['CLD', 17],
  ['IOT', 6],
  ['RTMIN', 34],
  ['RTMIN+3', 37],
  ['RTMAX-1', 63],
  ['64', 64],
])('parses signal %s as %d', (text, number) => {
  expect(parseSignal(text)).toEqual({ ok: true, value: number });
});

test.each(['', 'TERMINATE', '65', '-1', 'RTMIN-1', 'RTMAX+1', 'RTMIN+31', '1e1'])(
  'rejects %p as a signal',
  (text) => {
    expect(parseSignal(text)).toMatchObject({ ok: false, error: { kind: 'bad-input' } });
  },
);

test('lists and translates signal names like kill(1) from procps', () => {
  expect(listSignals()).toBe(
    'HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT\nCHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH POLL PWR SYS\n',
  );
  expect(formatSignalTable().split('\n')[0]).toBe(
    ' 1 HUP      2 INT      3 QUIT     4 ILL      5 TRAP     6 ABRT     7 BUS',
  );
  expect(
    [translateSignal('15'), translateSignal('TERM'), translateSignal('143')].map((result) =>
      result.ok ? result.value : '',
    ),
  ).toEqual(['TERM', '15', 'TERM']);
  expect([signalName(34), signalName(40), signalName(64)]).toEqual(['RTMIN', 'RTMIN+6', 'RTMAX']);
});

test.each([
  [['65601'], 15, ['65601']],
  [['-9', '65601', '-65602'], 9, ['65601', '-65602']],
  [['-s', 'HUP', '--', '-65602'], 1, ['-65602']],
  [['-sHUP', '7'], 1, ['7']],
  [['-sstop', '7'], 19, ['7']],
  [['-stop', '7'], 19, ['7']],
  [['-segv', '7'], 11, ['7']],
  [['-sigterm', '7'], 15, ['7']],
  [['--signal=USR1', '7'], 10, ['7']],
  [['--', '-7'], 15, ['-7']],
  [['-RTMIN+1', '7'], 35, ['7']],
])('krgkill %p sends %d to %p', (argv, signal, targets) => {
  expect(parseKill(argv)).toEqual({ ok: true, value: { signal, targets } });
});

test.each([
  [['10', '7'], 10, [{ kind: 'process', id: 7 }]],
  [
    ['-n', '-30', '-g', '7', '-p', '8'],
    -20,
    [
      { kind: 'group', id: 7 },
      { kind: 'process', id: 8 },
    ],
  ],
  [
    ['--priority=5', '-u', '0,65534'],
    5,
    [
      { kind: 'user', id: 0 },
      { kind: 'user', id: 65534 },
    ],
  ],
])('krgrenice %p sets the nice value %d', (argv, priority, targets) => {
  expect(parseRenice(argv, parseUsers)).toEqual({ ok: true, value: { priority, targets } });
});

test('krgrenice rejects an invalid nice value or a missing target', () => {
  expect(parseRenice(['x', '7'], parseUsers)).toMatchObject({
    ok: false,
    error: refusalLike('invalid-priority', '"x"'),
  });
  expect(parseRenice(['5'], parseUsers)).toMatchObject({
    ok: false,
    error: refusalLike('missing-process-argument'),
  });
});

const processes = [
  { pid: 1, ppid: 9, comm: 'awk', args: ['awk', 'BEGIN{}'], uid: 0, ageMs: 500 },
  { pid: 2, ppid: 9, comm: 'gawk', args: [], uid: 7, ageMs: 3000 },
  { pid: 3, ppid: 2, comm: 'sleep', args: ['sleep', '9'], uid: 7, ageMs: 2000 },
] as unknown as readonly Process__Output[];
const matchAll: ProcessPattern = {
  name: undefined,
  full: false,
  uids: [],
  parents: [],
  inverted: false,
  only: undefined,
  olderMs: 0,
};

test.each([
  [{ name: compile('awk', false, false) }, [1, 2]],
  [{ name: compile('awk', true, false) }, [1]],
  [{ name: compile('AWK', true, true) }, [1]],
  [{ name: compile('BEGIN', false, false) }, []],
  [{ name: compile('BEGIN', false, false), full: true }, [1]],
  [{ name: compile('gawk', true, false), full: true }, [2]],
  [{ uids: [7] }, [2, 3]],
  [{ parents: [9], uids: [7] }, [2]],
  [{ name: compile('awk', false, false), inverted: true }, [3]],
  [{ only: 'newest' as const }, [1]],
  [{ only: 'oldest' as const, uids: [7] }, [2]],
  [{ olderMs: 2000 }, [2, 3]],
])('the pattern %p selects the PIDs %p', (pattern, pids) => {
  expect(selectProcesses(processes, { ...matchAll, ...pattern }, 4).map(({ pid }) => pid)).toEqual(pids);
});

test('never selects the calling process', () => {
  expect(selectProcesses(processes, matchAll, 2).map(({ pid }) => pid)).toEqual([1, 3]);
});

test.each([
  [['-n', '-o', 'x'], refusalStderr('krgpkill', 'exclusive-options', '--newest and --oldest')],
  [['-stop', '('], refusalStderr('krgpkill', 'invalid-pattern', '"("')], // -stop is a signal, not -s -t -o -p
  [['('], refusalStderr('krgpkill', 'invalid-pattern', '"("')],
  [['averyveryverylongname'], refusalStderr('krgpkill', 'pattern-too-long', '"averyveryverylongname"', 15)],
  [['--older', 'x', 'y'], refusalStderr('krgpkill', 'invalid-process-age', ' x ', '--older')],
  [['-u', 'nobodyofthatname'], refusalStderr('krgpkill', 'invalid-user', '"nobodyofthatname"')],
])('krgpkill rejects %p', async (argv, expected) => {
  const terminal = captureTerminal('krgpkill');
  expect(await krgpkill(argv, terminal)).toBe(2);
  expect(terminal.err()).toMatch(expected);
});

test('converts a wait(2) status to a shell exit status', () => {
  expect([0, 5 << 8, 15, 9 | 0x80].map(shellStatus)).toEqual([0, 5, 143, 137]);
});

test('converts the last event of krg-procctl to a wait result', () => {
  expect(toWaitReply(7, { state: 'WAIT_ENDED', status: 1280 })).toEqual({ statusKnown: true, status: 1280 });
  expect(toWaitReply(7, { state: 'WAIT_ENDED' })).toEqual({ statusKnown: false, status: 0 });
  expect(toWaitReply(7, undefined).refusal?.kind).toBe('not-found');
  expect(toWaitReply(7, { state: 'WAIT_STARTED' }).refusal?.kind).toBe('failed');
});
