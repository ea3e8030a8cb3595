// Before a job is restarted automatically from a checkpoint, checks that the job's user may still run
// unattended programs, as cron does, and finds out which groups the user still has.
import { ok, refuse, type Result, type UserCredentials__Output } from '../../../proto';
import { lookUpAccount } from '../../platform/native/account-check';
import { UNKNOWN_USER_NAME } from '../../platform/linux/user-names';

/**
 * Returns the checkpoint's credentials without the groups that the user has since left. Refuses if the
 * account was deleted, renamed or disabled, or if the user has left the primary group. Rejects if the lookup
 * itself fails.
 */
export async function revalidateCredentials(
  nativeDirectory: string,
  user: UserCredentials__Output,
  recordedName: string,
): Promise<Result<UserCredentials__Output>> {
  const { uid, gid } = user;
  const { name, denial, memberships: groups } = await lookUpAccount(nativeDirectory, uid);
  if (name === undefined && recordedName === UNKNOWN_USER_NAME) return ok(user); // no name then or now
  if (name === undefined) return refuse('job-account-removed', { name: recordedName });
  if (name !== recordedName) return refuse('job-account-changed', { uid, recordedName, name });
  if (denial !== undefined) return refuse('job-account-invalid', { name, error: denial });
  return groups.has(gid)
    ? ok({ ...user, groups: user.groups.filter((group) => groups.has(group)) })
    : refuse('job-group-removed', { name, gid });
}
