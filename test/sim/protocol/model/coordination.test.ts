// Tests the order of a migration's steps in the protocol model, with and without failures.
import { isCommitted, nextStep, type MigrationStep } from './coordination';

describe('order of migration steps', () => {
  const walk = (failingStep: MigrationStep | undefined, ageMs = 0): MigrationStep[] => {
    const steps: MigrationStep[] = [];
    for (
      let step: MigrationStep | undefined = 'describe';
      step !== undefined && steps.length < 20;
      step = nextStep(step, { ok: step !== failingStep, ageMs }, 5)
    )
      steps.push(step);
    return steps;
  };

  test("runs all steps, and rechecks the paused copy only if the target's vote is stale", () => {
    expect(walk(undefined)).toEqual([
      'describe',
      'prepare',
      'dump',
      'await-paused',
      'check-home',
      'commit',
      'finish',
    ]);
    expect(walk(undefined, 6)).toEqual([
      'describe',
      'prepare',
      'dump',
      'await-paused',
      'recheck-paused',
      'check-home',
      'commit',
      'finish',
    ]);
  });

  test.each<[MigrationStep, MigrationStep]>([
    ['describe', 'forget'],
    ['prepare', 'forget'],
    ['dump', 'roll-back'],
    ['await-paused', 'roll-back'],
    ['recheck-paused', 'roll-back'],
    ['check-home', 'roll-back'],
    ['commit', 'roll-back'],
  ])('a failure of %s ends the migration with %s', (failingStep, last) => {
    const steps = walk(failingStep, 6);
    expect(steps.slice(-2)).toEqual([failingStep, last]);
    expect(steps.some(isCommitted)).toBe(false);
  });

  test('never rolls back after the commit', () => {
    expect(nextStep('finish', { ok: false }, 5)).toBeUndefined();
  });
});
