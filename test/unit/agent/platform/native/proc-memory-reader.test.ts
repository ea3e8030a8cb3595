// Tests reading the arguments of processes when a user makes the read block, and when arguments are very
// long.
import {
  ProcMemoryReader,
  argumentBytesLimit,
} from '../../../../../agent/platform/native/proc-memory-reader';

// Replaces this machine's /etc/subuid.
jest.mock('../../../../../agent/platform/linux/subordinate-ranges', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/subordinate-ranges'),
  rangesIn: () => [{ owner: '1000', first: 7_000_000, count: 65_536 }],
}));

test('retries and skips all subordinate UIDs of a user together', async () => {
  const calls: (readonly number[])[] = [];
  const reader = new ProcMemoryReader((_file, pids) => {
    calls.push(pids);
    return pids.some((pid) => pid > 1)
      ? Promise.reject(new Error('silent'))
      : Promise.resolve([Buffer.from('init')]);
  });
  const root = { outerPid: 1, uid: 0 };
  const subordinate = (outerPid: number): typeof root => ({ outerPid, uid: 7_000_000 + outerPid });
  expect(await reader.arguments([root, subordinate(2), subordinate(3)])).toEqual([['init'], [], []]);
  expect(await reader.arguments([subordinate(4), root])).toEqual([[], ['init']]);
  expect(calls).toEqual([[1, 2, 3], [1], [2, 3], [1]]);
});

test('stops reading the processes of a user who blocks the read, and still reads those of other users', async () => {
  const calls: string[][] = [];
  const reader = new ProcMemoryReader((_file, pids) => {
    calls.push(pids.map(String));
    if (pids.includes(2)) return Promise.reject(new Error('silent'));
    return Promise.resolve(pids.map((pid) => Buffer.from(`sleep\0${pid}\0`)));
  });
  const processes = [
    { outerPid: 1, uid: 0 },
    { outerPid: 2, uid: 1000 },
    { outerPid: 3, uid: 1000 },
  ];
  for (let attempt = 0; attempt < 2; attempt++)
    expect(await reader.arguments(processes)).toEqual([['sleep', '1'], [], []]);
  expect(calls).toEqual([['1', '2', '3'], ['1'], ['2', '3'], ['1']]);
});

test('limits the argument bytes per process so that all processes fit in one message', () => {
  expect([1, 2000, 100_000].map(argumentBytesLimit)).toEqual([4096, 2097, 128]);
});
