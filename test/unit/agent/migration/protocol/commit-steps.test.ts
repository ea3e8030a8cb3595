// Tests the order of the steps of the two-phase commit, with and without failures.
import { nextStep, type CommitStep } from '../../../../../agent/migration/protocol/commit-steps';

describe('order of migration steps', () => {
  const walk = (failingStep: CommitStep | undefined, voteAgeMs = 0): CommitStep[] => {
    const steps: CommitStep[] = [];
    for (
      let step: CommitStep | undefined = 'describe';
      step !== undefined && steps.length < 20;
      step = nextStep(step, { ok: step !== failingStep, voteAgeMs }, 5)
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
      'prepare-participants',
      'check-home',
      'commit',
      'finish',
    ]);
    expect(walk(undefined, 6)).toEqual([
      'describe',
      'prepare',
      'dump',
      'await-paused',
      'prepare-participants',
      'recheck-paused',
      'check-home',
      'commit',
      'finish',
    ]);
  });

  test.each<[CommitStep, CommitStep]>([
    ['describe', 'cancel'],
    ['prepare', 'cancel'],
    ['dump', 'roll-back'],
    ['await-paused', 'roll-back'],
    ['prepare-participants', 'roll-back'],
    ['recheck-paused', 'roll-back'],
    ['check-home', 'roll-back'],
    ['commit', 'roll-back'],
  ])('a failure of %s ends the migration with %s', (failingStep, last) => {
    const steps = walk(failingStep, 6);
    expect(steps.slice(-2)).toEqual([failingStep, last]);
    expect(steps).not.toContain('finish');
  });

  test('never rolls back after the commit', () => {
    expect(nextStep('finish', { ok: false }, 5)).toBeUndefined();
  });
});
