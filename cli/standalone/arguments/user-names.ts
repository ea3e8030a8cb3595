// Resolves users given on the command line by name or UID.
import { execFileSync } from 'node:child_process';
import { ok, refuse, type Result } from '../../../proto/errors';

/** Resolves a list such as `ann,1001` to UIDs. An unknown name yields an `invalid-user` refusal. */
export function parseUsers(list: string): Result<readonly number[]> {
  const uids: number[] = [];
  for (const user of list.split(',')) {
    const uid = /^\d{1,10}$/.test(user) ? Number(user) : uidOf(user);
    if (uid === undefined) return refuse('invalid-user', { value: JSON.stringify(user) });
    uids.push(uid);
  }
  return ok(uids);
}

// Uses id(1), which consults every name service configured on this machine (NSS).
function uidOf(name: string): number | undefined {
  return runId('-u', name);
}

/** Returns the primary GID of a user, or undefined if this machine has no user with that UID. */
export function groupOf(uid: number): number | undefined {
  return runId('-g', String(uid));
}

function runId(option: '-u' | '-g', user: string): number | undefined {
  try {
    return Number(
      execFileSync('id', [option, '--', user], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }),
    );
  } catch {
    return undefined; // unknown user
  }
}
