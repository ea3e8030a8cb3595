// Tests how `krgadm log` merges, follows, filters and formats the log entries of several nodes.
import { formatEntry, isAbout, LogFollower, mergeEntries } from '../../../../cli/format/log-lines';
import { createNameResolver } from '../../../../cli/format/name-resolver';
import { sampleEntry, sampleNode } from '../standalone/samples';

test('merges entries by time, but keeps the order of a node whose clock was set back', () => {
  const entries = [
    sampleEntry({ node: 1, timeMs: 100, text: 'a' }),
    sampleEntry({ node: 1, timeMs: 40, text: 'b' }),
    sampleEntry({ node: 2, timeMs: 50, text: 'c' }),
    sampleEntry({ node: 2, timeMs: 120, text: 'd' }),
  ];
  expect(mergeEntries(entries).map((entry) => entry.text)).toEqual(['c', 'a', 'b', 'd']);
});

test('returns each entry only once while the window of recent entries slides and nodes come and go', () => {
  const follower = new LogFollower();
  const [a, b, c, d] = ['a', 'b', 'c', 'd'].map((text, index) => sampleEntry({ text, timeMs: index })) as [
    never,
    never,
    never,
    never,
  ];
  const other = sampleEntry({ node: 2, text: 'a', timeMs: 0 });
  expect(follower.takeNew([a, b, other])).toEqual([a, other, b]);
  expect(follower.takeNew([a, b, other])).toEqual([]);
  expect(follower.takeNew([b, c])).toEqual([c]);
  expect(follower.takeNew([])).toEqual([]);
  expect(follower.takeNew([c, d, other])).toEqual([d]);
});

test('treats identical entries written in the same millisecond as separate entries', () => {
  const follower = new LogFollower();
  const entry = sampleEntry();
  follower.takeNew([entry]);
  expect(follower.takeNew([entry, { ...entry }])).toEqual([entry]);
});

test('formats an entry as time, node, kind and text', () => {
  const names = createNameResolver([sampleNode({ id: 1, name: 'alpha' })], () => new Map());
  const line = formatEntry(sampleEntry({ timeMs: 1_000_000_123, kind: 'note', text: 'two\nlines' }), names);
  expect(line).toMatch(/^1970-01-1[123] \d\d:\d\d:40\.123 alpha note two\?lines$/);
  expect(formatEntry(sampleEntry({ node: 9 }), names)).toContain(' 9 note ');
});

test('prints the migration ID at the end of the line, and filters entries by that ID', () => {
  const entry = sampleEntry({ id: 'mk3', text: '65602 (awk) was not moved' });
  expect(
    formatEntry(
      entry,
      createNameResolver([sampleNode({ id: 1 })], () => new Map()),
    ),
  ).toMatch(/ 65602 \(awk\) was not moved \[mk3\]$/);
  expect([isAbout('mk3', entry), isAbout('mk', entry), isAbout('mk3', sampleEntry({ text: 'mk3' }))]).toEqual(
    [true, false, false],
  );
});

test.each([
  ['65602', { text: 'moving 65602 (awk) to n2' }, true],
  ['65602', { text: 'n2 did not take 65602: full' }, true],
  ['65602', { pid: 65602 }, true],
  ['65602', { text: 'used 165602 s' }, false],
  ['65602', { text: 'waited 65602.5 s' }, false],
  ['5602', { text: '65602 ended' }, false],
  ['65602', { text: 'it ends with 65602.' }, true],
])('decides whether PID %s matches the entry %j: %s', (pid, fields, expected) => {
  expect(isAbout(pid, sampleEntry(fields))).toBe(expected);
});
