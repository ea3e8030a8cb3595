// Reading the journals of programs that count.
import { expectedOutput, readJournal } from '../../helpers/crash-journal';

test('a journal in order tells the last count and every stay', () => {
  expect(readJournal('1 n1\n2 n1\n3 n2\n4 n1\n')).toEqual({ lastCount: 4, visitedNodes: ['n1', 'n2', 'n1'] });
  expect(readJournal('')).toEqual({ lastCount: 0, visitedNodes: [] });
});

test('a line that is being written does not count yet', () => {
  expect(readJournal('1 n1\n2 n')).toEqual({ lastCount: 1, visitedNodes: ['n1'] });
});

test.each([
  ['a gap', '1 n1\n3 n1\n', 'after 1 comes 3 on n1'],
  ['a first count lost', '2 n1\n', 'after 0 comes 2 on n1'],
  ['two copies', '1 n1\n2 n1\n2 n2\n', 'after 2 comes 2 on n2'],
  ['a copy from an old image', '1 n1\n2 n1\n1 n2\n', 'after 2 comes 1 on n2'],
  ['a torn line', '1 n1\n2 n1\n3n1\n', 'after 2 comes "3n1"'],
])('%s is a fault', (_name, text, fault) => {
  expect(readJournal(text).fault).toBe(fault);
});

test('output: every 50th count, and the end', () => {
  expect(expectedOutput(49)).toBe('end 49\n');
  expect(expectedOutput(100)).toBe('50\n100\nend 100\n');
});
