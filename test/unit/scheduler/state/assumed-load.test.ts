// What is assumed of a node that was just sent a process.
import {
  assumedRunnable,
  cancelArrival,
  expectArrival,
  withReportedRunnable,
  settleArrival,
  type AssumedLoads,
} from '../../../../scheduler/state/assumed-load';
import type { LoadEntry } from '../../../../scheduler/load-exchange/types';
import { anEntry } from '../fixtures';

const idle = anEntry(2, { upperRunnable: 0, sampledAtMs: 1_000 });
const sent = expectArrival(new Map(), 2, 1);
const assumed = (entry: LoadEntry, expectations: AssumedLoads): number =>
  assumedRunnable(entry, entry.upperRunnable, expectations);

test('a node counts as fuller from the moment of the decision', () => {
  expect(assumed(idle, new Map())).toBe(0);
  expect(assumed(idle, sent)).toBe(1);
  expect(assumed(idle, expectArrival(sent, 2, 3))).toBe(3);
});

test('news from the middle of the move is not added to what was sent', () => {
  expect(assumed({ ...idle, upperRunnable: 0.4, sampledAtMs: 2_000 }, sent)).toBe(1);
  expect(assumed({ ...idle, upperRunnable: 1.8, sampledAtMs: 2_000 }, sent)).toBe(1.8);
});

test('once the arrival has settled, newer news is believed and older is not', () => {
  const settled = settleArrival(sent, 2, 3_000);
  expect(assumed({ ...idle, sampledAtMs: 2_999 }, settled)).toBe(1);
  expect(assumed({ ...idle, sampledAtMs: 3_000 }, settled)).toBe(0);
});

test('a failed move leaves nothing to expect', () => {
  expect(assumed(idle, cancelArrival(sent, 2))).toBe(0);
});

test('what a node says when it declines counts until later news', () => {
  const learned = withReportedRunnable(sent, 2, 5, 2_000);
  expect(assumed(idle, learned)).toBe(5);
  expect(assumed({ ...idle, sampledAtMs: 2_000 }, learned)).toBe(0);
});
