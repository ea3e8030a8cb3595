// Tests the output formatting that the command-line tools share: table layout, escaping, CPU times, sizes,
// command lines and user names.
import { formatCpuTime } from '../../../../cli/format/time';
import { parsePasswd } from '../../../../cli/format/name-resolver';
import { commandLine } from '../../../../cli/format/process-columns';
import { layoutTable, type TableColumn } from '../../../../cli/format/table';
import { truncate, formatBytes, printable } from '../../../../cli/format/printable';
import { sampleProcess } from '../standalone/samples';

const NUMBER: TableColumn = { header: 'N', align: 'right' };
const REASON: TableColumn = { header: 'REASON', align: 'left', shrinks: true };
const NAME: TableColumn = { header: 'NAME', align: 'left' };

test('sizes columns to their content and does not pad the last column', () => {
  expect(
    layoutTable(
      [NAME, NUMBER, REASON],
      [
        ['long name', '7', 'x'],
        ['s', '100', ''],
      ],
    ),
  ).toEqual(['NAME        N REASON', 'long name   7 x', 's         100']);
});

test('omits the header line and ignores its width when headers are empty or disabled', () => {
  expect(layoutTable([{ ...NUMBER, header: '' }], [['7']])).toEqual(['7']);
  expect(layoutTable([NAME, NUMBER], [['a', '7']], { headers: false })).toEqual(['a 7']);
});

test('narrows shrinkable columns to fit the last column, down to a minimum width', () => {
  const rows = [['1', 'a reason of many many words', 'a command with arguments and more of them']];
  expect(layoutTable([NUMBER, REASON, NAME], rows, { maxWidth: 40 })).toEqual([
    'N REASON        NAME',
    '1 a reason of m a command with arguments',
  ]);
  expect(layoutTable([NUMBER, REASON, NAME], rows, { maxWidth: 20 })).toEqual([
    'N REASON     NAME',
    '1 a reason o a comma',
  ]);
});

test('replaces control characters so that a process name cannot control the terminal', () => {
  expect(printable('a\x1b[2J\nb\u009bc\u202ed\u2028é日')).toBe('a?[2J?b?c?d?é日');
  expect(layoutTable([NAME], [['a\nb']])).toEqual(['NAME', 'a?b']);
});

test('truncates text without splitting a character', () => {
  expect(truncate('a😀b', 2)).toBe('a😀');
  expect(truncate('abc', 5)).toBe('abc');
});

test.each([
  [0, '00:00:00'],
  [999, '00:00:00'],
  [59_999, '00:00:59'],
  [3_661_000, '01:01:01'],
  [86_399_999, '23:59:59'],
  [86_400_000, '1-00:00:00'],
  [100 * 86_400_000, '100-00:00:00'],
  [-5, '00:00:00'],
])('formats %d ms of CPU time as %s', (spanMs, text) => {
  expect(formatCpuTime(spanMs)).toBe(text);
});

test.each([
  [0, '0'],
  [1023, '1023'],
  [1024, '1.0K'],
  [1536, '1.5K'],
  [10_189, '10K'],
  [2 ** 20 - 1, '1.0M'],
  [2 ** 30, '1.0G'],
  [12.4 * 2 ** 30, '12G'],
  [2 ** 53, '8.0P'],
])('formats %d bytes as %s', (sizeBytes, text) => {
  expect(formatBytes(sizeBytes)).toBe(text);
});

test('shows a process without arguments as its name in brackets', () => {
  expect(commandLine(sampleProcess({ args: [], comm: 'kworker/0:1' }))).toBe('[kworker/0:1]');
  expect(commandLine(sampleProcess({ args: [''], comm: 'x' }))).toBe('[x]');
  expect(commandLine(sampleProcess({ args: [], comm: 'sh', state: 'Z+' }))).toBe('[sh] <defunct>');
  expect(commandLine(sampleProcess({ args: ['a', 'b c', ''] }))).toBe('a b c');
});

test('maps each uid to its first name in the passwd file', () => {
  const names = parsePasswd(
    'root:x:0:0::/root:/bin/sh\ntoor:x:0:0::/:/bin/sh\n# no user\nann:x:1000:1000::/:/bin/sh\nbad:x:y:1::\n',
  );
  expect([...names]).toEqual([
    [0, 'root'],
    [1000, 'ann'],
  ]);
});
