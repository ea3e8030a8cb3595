// Tests that an untrusted node's row has only the fields and characters that readers of /proc expect.
import { decodeRow, encodeRow } from '../../../../../agent/api/procfs/row-format';
import { filterUntrustedRows } from '../../../../../agent/api/procfs/untrusted-rows';
import { localRange } from '../../../../../proto';

const HONEST = '18446744073709551615 -1 3 4 5 6 7 8 9 10 11 12 13 14 15 16';

test.each([
  ['keeps honest fields', HONEST, HONEST],
  ['adds missing fields', '7', `7${' 0'.repeat(15)}`],
  ['replaces empty and malformed fields', ` - 1-2 ${'9'.repeat(21)} 5`, `0 0 0 0 5${' 0'.repeat(11)}`],
  ['replaces injected text', '1\n 2) \x1b[2J 4', `0 0 0 4${' 0'.repeat(12)}`],
  ['drops surplus fields', `${HONEST} 17 18`, HONEST],
])('%s', (_title, sent, expected) => {
  const pid = localRange(2).low;
  const row = encodeRow({
    ...{ pid, tgid: pid, uid: 0, gid: 0, startTicks: 1, processor: 0, status: '', cmdline: '' },
    ...{ head: `${pid} (x) S${' 0'.repeat(18)}`, middle: sent, tail: sent, files: new Map() },
  });
  expect(filterUntrustedRows(2, [row], new Map()).map(decodeRow)).toMatchObject([
    { middle: expected, tail: expected.split(' ', 13).join(' ') },
  ]);
});

test('masks terminal controls in the optional files', () => {
  const pid = localRange(2).low;
  const row = encodeRow({
    ...{ pid, tgid: pid, uid: 0, gid: 0, startTicks: 1, processor: 0, status: '', cmdline: '' },
    ...{ head: `${pid} (x) S${' 0'.repeat(18)}`, middle: '', tail: '' },
    files: new Map([['cgroup', '0::/\x1b[2J\n']]),
  });
  expect(filterUntrustedRows(2, [row], new Map()).map(decodeRow)[0]?.files.get('cgroup')).toBe('0::/?[2J\n');
});
