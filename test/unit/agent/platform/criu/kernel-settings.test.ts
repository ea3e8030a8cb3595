// Tests that kernel settings and limits that would break a migration cause a refusal before any process is
// frozen.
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
  'with ptrace_scope %i, the refusal is %s for root and %s for users',
  (scope, rootReason, userReason) => {
    const expected = (code: typeof userReason): object | undefined => code && refusalLike(code, scope);
    expect([ptraceRefusalReason(false, scope), ptraceRefusalReason(true, scope)]).toEqual(
      [rootReason, userReason].map(expected),
    );
  },
);

test("reports post-copy as unavailable for a user's process if only root can create a userfaultfd", () => {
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
])('decides whether descriptor %i is far enough below a limit of %i: %s', (highestFd, fdLimit, isAllowed) => {
  expect(descriptorLimitReason(highestFd, fdLimit)).toEqual(
    isAllowed ? undefined : refusalLike('descriptor-number-too-high', highestFd, fdLimit),
  );
});
