// Selects the processes that krgpkill signals from a process list: by name or command line, user, parent and
// age. This module does no I/O.
import type { Process__Output } from '../../../proto';

export interface ProcessPattern {
  /** Undefined matches any name. */
  readonly name: RegExp | undefined;
  /** Match `name` against the whole command line. */
  readonly full: boolean;
  readonly uids: readonly number[];
  readonly parents: readonly number[];
  readonly inverted: boolean;
  readonly only: 'newest' | 'oldest' | undefined;
  /** The minimum age of a process, in milliseconds. */
  readonly olderMs: number;
}

const NAME_LENGTH = 15; // the kernel truncates a process name (comm) to this length

/** Returns the matching processes in their original order. The process `ownPid` is never included. */
export function selectProcesses(
  processes: readonly Process__Output[],
  pattern: ProcessPattern,
  ownPid: number,
): readonly Process__Output[] {
  const matching = processes.filter(
    (process) => process.pid !== ownPid && matches(process, pattern) !== pattern.inverted,
  );
  if (pattern.only === undefined || matching.length === 0) return matching;
  const isBetter = (left: Process__Output, right: Process__Output): boolean =>
    pattern.only === 'newest' ? left.ageMs < right.ageMs : left.ageMs > right.ageMs;
  return [matching.reduce((best, process) => (isBetter(process, best) ? process : best))];
}

function matches(process: Process__Output, { name, full, uids, parents, olderMs }: ProcessPattern): boolean {
  const among = (allowed: readonly number[], value: number): boolean =>
    allowed.length === 0 || allowed.includes(value);
  if (!among(uids, process.uid) || !among(parents, process.ppid) || process.ageMs < olderMs) return false;
  if (name === undefined) return true;
  return name.test(full && process.args.length > 0 ? process.args.join(' ') : process.comm);
}

/**
 * Compiles the user's pattern as a JavaScript `RegExp`, which approximates the extended regular expressions
 * of pgrep(1). Returns undefined if the pattern is invalid.
 */
export function compile(text: string, exact: boolean, ignoreCase: boolean): RegExp | undefined {
  try {
    return new RegExp(exact ? `^(?:${text})$` : text, ignoreCase ? 'i' : '');
  } catch {
    return undefined; // the caller reports the invalid pattern
  }
}

/** Returns whether a literal pattern is longer than any process name, and therefore can never match. */
export function isTooLong(text: string): boolean {
  return /^[\w-]+$/.test(text) && text.length > NAME_LENGTH;
}
