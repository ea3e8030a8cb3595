// Tests how the scheduler stores and logs rejections by target nodes that had no capacity for a process.
import { RejectionLog } from '../../../../../agent/scheduling/balancing/reservation-rpc';

const journalLines: string[] = [];
const createLog = (): RejectionLog => {
  journalLines.length = 0;
  return new RejectionLog({ add: (kind, text) => void journalLines.push(`${kind} ${text}`) });
};

test('logs a repeated rejection once if only its numbers change, and stores the latest', () => {
  const rejections = createLog();
  rejections.logAndStore(7, { node: 'n2', reason: 'n2 has 2.0 runnable by now', timeMs: 0 });
  rejections.logAndStore(7, { node: 'n2', reason: 'n2 has 3.1 runnable by now', timeMs: 500 });
  rejections.logAndStore(0, { node: 'n2', reason: 'n2 has 3.1 runnable by now', timeMs: 600 });
  expect(journalLines).toEqual([
    'refused n2 rejected 7: n2 has 2.0 runnable by now',
    'refused n2 rejected a launch: n2 has 3.1 runnable by now',
  ]);
  rejections.logAndStore(7, { node: 'n3', reason: 'n3 is draining', timeMs: 700 });
  rejections.logAndStore(7, { node: 'n2', reason: 'n2 has 4.0 runnable by now', timeMs: 20_000 });
  expect(journalLines).toHaveLength(4);
  expect(rejections.get(7)).toEqual([
    { node: 'n3', reason: 'n3 is draining', timeMs: 700 },
    { node: 'n2', reason: 'n2 has 4.0 runnable by now', timeMs: 20_000 },
  ]);
});

test('stores the reason for a failed migration without logging it again', () => {
  const rejections = createLog();
  rejections.store(7, {
    node: 'n2',
    reason: 'n2 cannot take 7: its PID 7 is taken there',
    timeMs: 5,
    wasAttempted: true,
  });
  expect([journalLines, rejections.get(7)]).toEqual([
    [],
    [{ node: 'n2', reason: 'n2 cannot take 7: its PID 7 is taken there', timeMs: 5, wasAttempted: true }],
  ]);
});

test('forgets a process on request, and keeps only a few hundred processes', () => {
  const rejections = createLog();
  for (let pid = 1; pid <= 600; pid += 1)
    rejections.logAndStore(pid, { node: 'n2', reason: 'no', timeMs: pid });
  expect([rejections.get(1).length, rejections.get(600).length]).toEqual([0, 1]);
  rejections.forget(600);
  expect(rejections.get(600)).toEqual([]);
});
