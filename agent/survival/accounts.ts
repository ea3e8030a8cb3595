// Whether the user of a saved program may still run something by himself, as cron asks before it runs his, and in
// which of his groups.
import { ok, legacyRefuse, type Result, type UserRights__Output } from '../../proto';
import { execFile, ProgramFailure } from '../linux/child-process';
import { userNames } from '../linux/user-names';

const LIMIT_MS = 15_000; // a directory service may have to wake up
const NOBODY_HAS_IT = '-'; // toldName
const UNKNOWN_TO_GETENT = 2;

/** The rights that are left of those a program had; refused where its user is not who he was, or not valid. */
export async function rightsLeft(
  user: UserRights__Output,
  nameThen: string,
): Promise<Result<UserRights__Output>> {
  const { uid, gid } = user;
  const name = await nameOf(uid);
  if (name === undefined && nameThen === NOBODY_HAS_IT) return ok(user); // it never had an account
  if (name === undefined)
    return legacyRefuse('not-permitted', `its user ${nameThen} has no account any more`);
  if (nameThen !== NOBODY_HAS_IT && name !== nameThen)
    return legacyRefuse('not-permitted', `user ${uid} was ${nameThen} and is ${name} now`);
  const invalid = await whyNotValid(name);
  if (invalid !== undefined)
    return legacyRefuse('not-permitted', `the account ${name} is not valid: ${invalid}`);
  const { stdout } = await execFile('id', ['-G', '--', name], { timeout: LIMIT_MS });
  const groups = new Set(stdout.trim().split(' ').map(Number));
  return groups.has(gid)
    ? ok({ ...user, groups: user.groups.filter((group) => groups.has(group)) })
    : legacyRefuse('not-permitted', `${name} has left group ${gid}, which it ran in`);
}

async function nameOf(uid: number): Promise<string | undefined> {
  const own = userNames().get(uid);
  if (own !== undefined) return own;
  const asked = execFile('getent', ['passwd', String(uid)], { timeout: LIMIT_MS });
  return asked.then(
    ({ stdout }) => stdout.split(':')[0],
    (error: { readonly code?: unknown }) => {
      if (error.code === UNKNOWN_TO_GETENT || error.code === 'ENOENT') return undefined;
      throw new Error(`nobody says who user ${uid} is`);
    },
  );
}

// su asks PAM about the account, though root need not say who he is.
async function whyNotValid(name: string): Promise<string | undefined> {
  try {
    await execFile('su', ['--shell', '/bin/sh', '--command', ':', '--', name], { timeout: LIMIT_MS });
    return undefined;
  } catch (error) {
    if (error instanceof ProgramFailure && !error.killed)
      return error.stderr.trim().split('\n')[0]?.replace(/^su: /, '') || 'su refuses it';
    throw error;
  }
}
