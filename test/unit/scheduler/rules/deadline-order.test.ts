// Tests the choice and order of the process trees that leave a node before a deadline.
import { planForDeadline, type WorkAtRisk } from '../../../../scheduler/rules/deadline-order';

const MIB = 2 ** 20;
/** A tree whose transfer takes `seconds`. */
const tree = (pid: number, cpuMinutes: number, seconds: number): WorkAtRisk => ({
  pid,
  cpuMs: cpuMinutes * 60_000,
  rssBytes: seconds * 100 * MIB,
});

function plan(
  trees: readonly WorkAtRisk[],
  seconds: number,
): { inTime: number[]; late: number[]; isTight: boolean } {
  const estimate = { remainingMs: 1000 * seconds, bytesPerS: 100 * MIB, fixedCostMs: 100 };
  const { inTime, late, isTight } = planForDeadline(trees, estimate);
  return { inTime: inTime.map(({ pid }) => pid), late: late.map(({ pid }) => pid), isTight };
}

test('starts with the most work per second of transfer, and takes the smaller of two idle trees first', () => {
  const trees = [tree(1, 0, 2), tree(2, 0, 1), tree(3, 60, 4), tree(4, 30, 1)];
  expect(plan(trees, 30)).toEqual({ inTime: [4, 3, 2, 1], late: [], isTight: false });
});

test('prefers several small trees to one large tree with less work in total', () => {
  const trees = [tree(1, 100, 29), tree(2, 50, 9), tree(3, 50, 9), tree(4, 50, 9)];
  expect(plan(trees, 30)).toEqual({ inTime: [2, 3, 4], late: [1], isTight: true });
});

test('does not let a small tree displace a large tree with far more work', () => {
  expect(plan([tree(1, 60, 2), tree(2, 600, 29)], 30)).toMatchObject({ inTime: [2], late: [1] });
});

test('spends no time on a tree that cannot arrive in time, whatever its work', () => {
  expect(plan([tree(1, 6000, 31), tree(2, 1, 1)], 30)).toMatchObject({ inTime: [2], late: [1] });
  expect(plan([tree(1, 1, 0)], -1)).toMatchObject({ inTime: [], late: [1] });
});
