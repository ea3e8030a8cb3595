// Tests the timer that measures the consecutive steps of a migration.
import { msBefore, StepTimer } from '../../../../../agent/platform/daemon/step-timer';

const clock =
  (...timesMs: number[]) =>
  (): number =>
    timesMs.shift() ?? NaN;

test('starts each step at the end of the previous step', () => {
  const stepTimer = new StepTimer(1, clock(100, 103, 110, 130));
  stepTimer.end('freeze');
  stepTimer.end('dump');
  stepTimer.end('send', 2);
  expect(stepTimer.steps.map(({ name, node, ms }) => [name, node, ms])).toEqual([
    ['freeze', 1, 3],
    ['dump', 1, 7],
    ['send', 2, 20],
  ]);
});

test('includes the steps measured by another node, and charges the network time to no step', () => {
  const stepTimer = new StepTimer(1, clock(100, 105, 106));
  stepTimer.addRemoteSteps([{ name: 'restore', node: 2, ms: 3, overlapMs: 0 }]);
  stepTimer.end('commit');
  expect(stepTimer.steps.map(({ name, ms }) => [name, ms])).toEqual([
    ['restore', 3],
    ['commit', 1],
  ]);
});

test('records an overlap if another node began its steps before the previous step ended', () => {
  const stepTimer = new StepTimer(1, clock(100, 150, 160));
  stepTimer.end('send');
  stepTimer.addRemoteSteps([
    { name: 'shim', node: 2, ms: 4, overlapMs: 0 },
    { name: 'restore', node: 2, ms: 30, overlapMs: 0 },
  ]);
  expect(stepTimer.steps.map(({ overlapMs }) => overlapMs)).toEqual([0, 4, 20]);
});

test.each([
  [10, 4, 4],
  [4, 10, 4],
])('for concurrent steps of %d and %d ms, records an overlap of %d ms', (firstMs, secondMs, overlapMs) => {
  const stepTimer = new StepTimer(1, clock(100, 110, 112));
  stepTimer.endConcurrent({ name: 'go', node: 2, ms: firstMs }, { name: 'deputies', node: 1, ms: secondMs });
  stepTimer.end('join');
  expect(stepTimer.steps.map(({ overlapMs }) => overlapMs)).toEqual([0, overlapMs, 0]);
  expect(stepTimer.steps[2]?.ms).toBe(2);
});

test('sums the time before the freeze, which does not count as downtime', () => {
  const [firstRound, secondRound, freeze] = [
    { name: 'round 1', node: 1, ms: 300, overlapMs: 0 },
    { name: 'round 2', node: 1, ms: 40, overlapMs: 10 },
    { name: 'freeze', node: 1, ms: 2, overlapMs: 0 },
  ];
  expect(msBefore('freeze', [firstRound, secondRound, freeze])).toBe(330);
  expect(msBefore('freeze', [freeze, firstRound])).toBe(0);
  expect(msBefore('freeze', [])).toBe(0);
});
