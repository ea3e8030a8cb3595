// Whether the user of a saved program may still run something by himself, as cron asks before it runs his, and in
// which of his groups.
import { ok, refuse, type Result, type UserCredentials__Output } from '../../../proto';
import { execFile, ProgramFailure } from '../../platform/linux/child-process';
import { userNames } from '../../platform/linux/user-names';

const LOOKUP_TIMEOUT_MS = 15_000; // a directory service may have to wake up
const NO_ACCOUNT_NAME = '-'; // toldName
const GETENT_NOT_FOUND = 2;

/** The rights that are left of those a program had; refused where its user is not who he was, or not valid. */
export async function revalidateCredentials(
  user: UserCredentials__Output,
  recordedName: string,
): Promise<Result<UserCredentials__Output>> {
  const { uid, gid } = user;
  const name = await lookUpUserName(uid);
  if (name === undefined && recordedName === NO_ACCOUNT_NAME) return ok(user); // it never had an account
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

// su asks PAM about the account, though root need not say who he is.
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
