// What a kernel is set to forbid is a sentence before anything is frozen.
import {
  descriptorLimitReason,
  postcopyUnavailableReason,
  ptraceRefusalReason,
} from '../../../../../agent/platform/criu/kernel-settings';
import { refusalLike } from '../../../../helpers/refusal-matchers';

test.each([
  [0, undefined, undefined],
  [1, undefined, undefined],
  [2, undefined, 'ptrace-root-only'],
  [3, 'ptrace-disabled', 'ptrace-disabled'],
] as const)(
  'with ptrace_scope %i programs of root: %s, those of users: %s',
  (scope, rootReason, userReason) => {
    const expected = (code: typeof userReason): object | undefined => code && refusalLike(code, scope);
    expect([ptraceRefusalReason(false, scope), ptraceRefusalReason(true, scope)]).toEqual(
      [rootReason, userReason].map(expected),
    );
  },
);

test('memory of a user’s program cannot follow where a userfaultfd is for root alone', () => {
  expect([
    postcopyUnavailableReason('n2', false, false),
    postcopyUnavailableReason('n2', true, true),
  ]).toEqual(['', '']);
  expect(postcopyUnavailableReason('n2', true, false)).toBe(
    'n2 has no /dev/userfaultfd, which postcopy requires for non-root processes',
  );
});

test.each([
  [19_935, 20_000, true],
  [19_936, 20_000, true],
  [19_937, 20_000, false],
  [19_990, 1_048_576, true],
])('descriptor %i below a limit of %i: %s', (highestFd, fdLimit, isAllowed) => {
  expect(descriptorLimitReason(highestFd, fdLimit)).toEqual(
    isAllowed ? undefined : refusalLike('descriptor-number-too-high', highestFd, fdLimit),
  );
});
