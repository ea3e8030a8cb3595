// Tests the parser for the journal of the crash tests' fixture. The fixture counts upward and logs each
// number with the name of the current node, so a skipped or repeated number reveals lost work or a duplicate
// process.
import { expectedOutput, readJournal } from '../../helpers/crash-journal';

test('returns the last count and the sequence of visited nodes', () => {
  expect(readJournal('1 n1\n2 n1\n3 n2\n4 n1\n')).toEqual({ lastCount: 4, visitedNodes: ['n1', 'n2', 'n1'] });
  expect(readJournal('')).toEqual({ lastCount: 0, visitedNodes: [] });
});

test('ignores an incomplete last line', () => {
  expect(readJournal('1 n1\n2 n')).toEqual({ lastCount: 1, visitedNodes: ['n1'] });
});

test.each([
  ['a skipped count', '1 n1\n3 n1\n', 'after 1 comes 3 on n1'],
  ['a missing first count', '2 n1\n', 'after 0 comes 2 on n1'],
  ['two copies', '1 n1\n2 n1\n2 n2\n', 'after 2 comes 2 on n2'],
  ['a copy from an old image', '1 n1\n2 n1\n1 n2\n', 'after 2 comes 1 on n2'],
  ['a torn line', '1 n1\n2 n1\n3n1\n', 'after 2 comes "3n1"'],
])('reports %s as a fault', (_name, text, fault) => {
  expect(readJournal(text).fault).toBe(fault);
});

test('expects every 50th count and the final count in the output', () => {
  expect(expectedOutput(49)).toBe('end 49\n');
  expect(expectedOutput(100)).toBe('50\n100\nend 100\n');
});
