// What a kernel is set to forbid is a sentence before anything is frozen.
import { descriptorReason, noLazyReason, tracingReason } from '../../../../agent/criu/kernel-settings';
import { refusalLike } from '../../../helpers/refusal-matchers';

test.each([
  [0, undefined, undefined],
  [1, undefined, undefined],
  [2, undefined, 'ptrace-root-only'],
  [3, 'ptrace-disabled', 'ptrace-disabled'],
] as const)('with ptrace_scope %i programs of root: %s, those of users: %s', (scope, ofRoot, ofUsers) => {
  const expected = (code: typeof ofUsers): object | undefined => code && refusalLike(code, scope);
  expect([tracingReason(false, scope), tracingReason(true, scope)]).toEqual([ofRoot, ofUsers].map(expected));
});

test('memory of a user’s program cannot follow where a userfaultfd is for root alone', () => {
  expect([noLazyReason('n2', false, false), noLazyReason('n2', true, true)]).toEqual(['', '']);
  expect(noLazyReason('n2', true, false)).toBe(
    'n2 has no /dev/userfaultfd, without which memory of users cannot follow',
  );
});

test.each([
  [19_935, 20_000, true],
  [19_936, 20_000, true],
  [19_937, 20_000, false],
  [19_990, 1_048_576, true],
])('descriptor %i below a limit of %i: %s', (highest, most, isFine) => {
  expect(descriptorReason(highest, most)).toEqual(
    isFine ? undefined : refusalLike('descriptor-number-too-high', highest, most),
  );
});
