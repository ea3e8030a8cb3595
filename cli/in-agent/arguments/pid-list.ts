// Parses PIDs given on the command line.
import { ok, refuse, type Result } from '../../../proto/errors';

/**
 * The largest PID that the protocol can carry. The limit exceeds Linux's 2^22 because processes that started
 * before krg get alias PIDs above that value.
 */
const MAX_PID = 2 ** 32 - 1;

/** Parses one cluster-wide PID. Invalid text yields an `invalid-pid` refusal. */
export function parsePid(text: string): Result<number> {
  const pid = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
  if (pid >= 1 && pid <= MAX_PID) return ok(pid);
  const shown = text.length > 40 ? `${text.slice(0, 40)}...` : text;
  return refuse('invalid-pid', { value: JSON.stringify(shown) });
}

/** Parses lists of PIDs separated by commas or whitespace, such as `1,2 3`, and removes duplicates. */
export function parsePidList(lists: readonly string[]): Result<readonly number[]> {
  const pids = new Set<number>();
  for (const item of lists.flatMap((list) => list.split(/[,\s]+/))) {
    const pid = parsePid(item);
    if (!pid.ok) return pid;
    pids.add(pid.value);
  }
  return ok([...pids]);
}
