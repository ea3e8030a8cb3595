// Which processes krgpkill means: name or command line, user, parent, age, newest, oldest. Pure: chooses from
// a list.
import type { Process__Output } from '../../../proto';

export interface ProcessPattern {
  /** Undefined: any. */
  readonly name: RegExp | undefined;
  /** The pattern is held against the whole command line. */
  readonly full: boolean;
  readonly uids: readonly number[];
  readonly parents: readonly number[];
  readonly inverted: boolean;
  readonly only: 'newest' | 'oldest' | undefined;
  /** Only processes at least so old, in milliseconds. */
  readonly olderMs: number;
}

const NAME_LENGTH = 15; // what the kernel keeps of a name

/** The processes that are meant, in the order given; never `own`. */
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
 * The pattern a user typed, as pgrep(1) takes it: an extended regular expression. Undefined when it is none.
 */
export function compile(text: string, exact: boolean, ignoreCase: boolean): RegExp | undefined {
  try {
    return new RegExp(exact ? `^(?:${text})$` : text, ignoreCase ? 'i' : '');
  } catch {
    return undefined; // said by the caller, with the text
  }
}

/** True when no name can be that long, so that nothing would ever be found. */
export function isTooLong(text: string): boolean {
  return /^[\w-]+$/.test(text) && text.length > NAME_LENGTH;
}
