// Before a job is restarted automatically from a checkpoint, checks that the job's user may still run
// unattended programs, as cron does, and finds out which groups the user still has.
import { ok, refuse, type Result, type UserCredentials__Output } from '../../../proto';
import { execFile, ProgramFailure } from '../../platform/linux/child-process';
import { userNames } from '../../platform/linux/user-names';

const LOOKUP_TIMEOUT_MS = 15_000; // a directory service may be slow to respond
const NO_ACCOUNT_NAME = '-'; // a checkpoint's user name if the UID had no local account
const GETENT_NOT_FOUND = 2;

/**
 * Returns the checkpoint's credentials without the groups that the user has since left. Refuses if the
 * account was deleted, renamed or disabled, or if the user has left the primary group. Rejects if the lookup
 * itself fails.
 */
export async function revalidateCredentials(
  user: UserCredentials__Output,
  recordedName: string,
): Promise<Result<UserCredentials__Output>> {
  const { uid, gid } = user;
  const name = await lookUpUserName(uid);
  if (name === undefined && recordedName === NO_ACCOUNT_NAME) return ok(user); // no name then or now
  if (name === undefined) return refuse('job-account-removed', { name: recordedName });
  if (recordedName !== NO_ACCOUNT_NAME && name !== recordedName)
    return refuse('job-account-changed', { uid, recordedName, name });
  const invalidReason = await checkAccountWithPam(name);
  if (invalidReason !== undefined) return refuse('job-account-invalid', { name, error: invalidReason });
  const { stdout } = await execFile('id', ['-G', '--', name], { timeout: LOOKUP_TIMEOUT_MS });
  const groups = new Set(stdout.trim().split(' ').map(Number));
  return groups.has(gid)
    ? ok({ ...user, groups: user.groups.filter((group) => groups.has(group)) })
    : refuse('job-group-removed', { name, gid });
}

async function lookUpUserName(uid: number): Promise<string | undefined> {
  const localName = userNames().get(uid);
  if (localName !== undefined) return localName;
  const lookup = execFile('getent', ['passwd', String(uid)], { timeout: LOOKUP_TIMEOUT_MS });
  return lookup.then(
    ({ stdout }) => stdout.split(':')[0],
    (error: { readonly code?: unknown }) => {
      if (error.code === GETENT_NOT_FOUND || error.code === 'ENOENT') return undefined;
      throw new Error(`cannot look up UID ${uid}: getent failed or timed out`);
    },
  );
}

// Runs su, which performs PAM's account check even though root needs no password. Returns the reason if the
// account is invalid.
async function checkAccountWithPam(name: string): Promise<string | undefined> {
  try {
    await execFile('su', ['--shell', '/bin/sh', '--command', ':', '--', name], {
      timeout: LOOKUP_TIMEOUT_MS,
    });
    return undefined;
  } catch (error) {
    if (error instanceof ProgramFailure && !error.killed)
      return error.stderr.trim().split('\n')[0]?.replace(/^su: /, '') || 'rejected by su';
    throw error;
  }
}
