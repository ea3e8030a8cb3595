// Tests the agent's journal, a bounded list of recent events that one kind of entry must not be able to
// flood.
import { createLogger, Journal, type Logger } from '../../../../../agent/platform/daemon/log';
import { writeLog } from '../../../../../agent/platform/daemon/log-output';

jest.mock('../../../../../agent/platform/daemon/log-output');

test('does not let repeated refusals evict other entries', () => {
  const journal = new Journal(1, { info: () => undefined } as unknown as Logger);
  journal.add('node', 'n3 was removed from the cluster');
  for (let count = 0; count < 5000; count += 1) journal.add('refused', `refused ${count}`);
  journal.add('note', 'the last');
  const texts = journal.last(0).map(({ text }) => text);
  expect(texts).toHaveLength(2000);
  expect(texts[0]).toBe('n3 was removed from the cluster');
  expect(texts.slice(-2)).toEqual(['refused 4999', 'the last']);
});

test('does not let scheduler decisions and launches evict any other entry', () => {
  const journal = new Journal(1, { info: () => undefined } as unknown as Logger);
  for (let count = 0; count < 2000; count += 1) journal.add('migration', `migration ${count}`);
  for (let count = 0; count < 5000; count += 1)
    journal.add(count % 2 === 0 ? 'decision' : 'launch', `${count}`);
  expect(journal.last(0).filter(({ kind }) => kind === 'migration')).toHaveLength(2000);
  expect(journal.last(0)).toHaveLength(3000);
  expect(journal.last(1).map(({ text }) => text)).toEqual(['4999']);
  expect(journal.last(1, true).map(({ text }) => text)).toEqual(['migration 1999']);
});

test('keeps only the start of the names and reasons that a user has chosen', () => {
  const journal = new Journal(1, { info: () => undefined } as unknown as Logger);
  const long = 'x'.repeat(100_000);
  journal.add('migration', long, undefined, { pid: 65_601, comm: long, reason: long });
  expect(JSON.stringify(journal.last(0)).length).toBeLessThan(3000);
});

test('escapes the control characters that JSON allows, and keeps the value', () => {
  const name = 'a\u009b2J\u007f\\\u0085é';
  createLogger('n1').error(name);
  const line = jest.mocked(writeLog).mock.lastCall?.[0] ?? '';
  expect(line).toMatch(/^[ -~é]*\n$/);
  expect(JSON.parse(line)).toMatchObject({ msg: name });
});
