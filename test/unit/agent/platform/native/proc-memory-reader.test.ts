// Tests reading the arguments of processes when a user makes the read block, and when arguments are very
// long.
import {
  ProcMemoryReader,
  argumentBytesLimit,
} from '../../../../../agent/platform/native/proc-memory-reader';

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
