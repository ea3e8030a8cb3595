// The order of a move's acts: with and without failures, and around the commit.
import { isCommitted, nextStep, type MigrationStep } from './coordination';

describe('the order of a move', () => {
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

  test('without a failure, with a fresh word of the target and with a stale one', () => {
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
  ])('when %s fails, %s is last', (failingStep, last) => {
    const steps = walk(failingStep, 6);
    expect(steps.slice(-2)).toEqual([failingStep, last]);
    expect(steps.some(isCommitted)).toBe(false);
  });

  test('nothing undoes a commit', () => {
    expect(nextStep('finish', { ok: false }, 5)).toBeUndefined();
  });
});
