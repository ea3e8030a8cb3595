// Lines of the logs of several nodes merged and printed.
import { formatEntry, isAbout, LogFollower, mergeEntries } from '../../../../cli/format/log-lines';
import { createNameResolver } from '../../../../cli/format/name-resolver';
import { sampleEntry, sampleNode } from '../standalone/samples';

test('merges by time and keeps the order of each node when its clock was set back', () => {
  const entries = [
    sampleEntry({ node: 1, timeMs: 100, text: 'a' }),
    sampleEntry({ node: 1, timeMs: 40, text: 'b' }),
    sampleEntry({ node: 2, timeMs: 50, text: 'c' }),
    sampleEntry({ node: 2, timeMs: 120, text: 'd' }),
  ];
  expect(mergeEntries(entries).map((entry) => entry.text)).toEqual(['c', 'a', 'b', 'd']);
});

test('an entry is fresh once, though the window of newest entries slides and nodes come and go', () => {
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

test('the same entry written twice in one millisecond is two entries', () => {
  const follower = new LogFollower();
  const entry = sampleEntry();
  follower.takeNew([entry]);
  expect(follower.takeNew([entry, { ...entry }])).toEqual([entry]);
});

test('a line says when, where, what kind and what', () => {
  const names = createNameResolver([sampleNode({ id: 1, name: 'alpha' })], () => new Map());
  const line = formatEntry(sampleEntry({ timeMs: 1_000_000_123, kind: 'note', text: 'two\nlines' }), names);
  expect(line).toMatch(/^1970-01-1[123] \d\d:\d\d:40\.123 alpha note two\?lines$/);
  expect(formatEntry(sampleEntry({ node: 9 }), names)).toContain(' 9 note ');
});

test('the id of a move stands at the end, and tells its lines from others', () => {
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
])('of process %s: %j is %s', (pid, fields, expected) => {
  expect(isAbout(pid, sampleEntry(fields))).toBe(expected);
});
