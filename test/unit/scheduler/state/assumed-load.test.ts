// Tests the load that the scheduler assumes for a node to which it has just sent a process, until that node's
// load reports include the process.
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

test('assumes a higher load on the target from the moment of the decision', () => {
  expect(assumed(idle, new Map())).toBe(0);
  expect(assumed(idle, sent)).toBe(1);
  expect(assumed(idle, expectArrival(sent, 2, 3))).toBe(3);
});

test('takes the maximum, not the sum, of the assumed load and a report sampled during the migration', () => {
  expect(assumed({ ...idle, upperRunnable: 0.4, sampledAtMs: 2_000 }, sent)).toBe(1);
  expect(assumed({ ...idle, upperRunnable: 1.8, sampledAtMs: 2_000 }, sent)).toBe(1.8);
});

test('replaces the assumption only with a report sampled after the arrival has settled', () => {
  const settled = settleArrival(sent, 2, 3_000);
  expect(assumed({ ...idle, sampledAtMs: 2_999 }, settled)).toBe(1);
  expect(assumed({ ...idle, sampledAtMs: 3_000 }, settled)).toBe(0);
});

test('drops the assumption after a failed migration', () => {
  expect(assumed(idle, cancelArrival(sent, 2))).toBe(0);
});

test('uses the load stated in a refusal until a newer report arrives', () => {
  const learned = withReportedRunnable(sent, 2, 5, 2_000);
  expect(assumed(idle, learned)).toBe(5);
  expect(assumed({ ...idle, sampledAtMs: 2_000 }, learned)).toBe(0);
});
