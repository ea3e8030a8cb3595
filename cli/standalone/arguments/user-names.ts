// Users as people type them, by name or number.
import { execFileSync } from 'node:child_process';
import { ok, refuse, type Result } from '../../../proto/errors';

/** The uids of a list `ann,1001`. */
export function parseUsers(list: string): Result<readonly number[]> {
  const uids: number[] = [];
  for (const user of list.split(',')) {
    const uid = /^\d{1,10}$/.test(user) ? Number(user) : uidOf(user);
    if (uid === undefined) return refuse('invalid-user', { value: JSON.stringify(user) });
    uids.push(uid);
  }
  return ok(uids);
}

// id(1) asks whatever service knows the users of this machine.
function uidOf(name: string): number | undefined {
  return runId('-u', name);
}

/** The group of a user of this machine; undefined when it has none of that number. */
export function groupOf(uid: number): number | undefined {
  return runId('-g', String(uid));
}

function runId(option: '-u' | '-g', user: string): number | undefined {
  try {
    return Number(
      execFileSync('id', [option, '--', user], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }),
    );
  } catch {
    return undefined; // it does not know him
  }
}
