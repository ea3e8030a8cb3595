// Reads the ID ranges in /etc/subuid and /etc/subgid. subordinate-ids.ts resolves their owners.
import { existsSync, readFileSync, statSync } from 'node:fs';

export const SUBUID = '/etc/subuid';
export const SUBGID = '/etc/subgid';
const NSSWITCH = '/etc/nsswitch.conf';

/** A line of subuid(5). `owner` is a user name or a UID. */
export interface SubordinateRange {
  readonly owner: string;
  readonly first: number;
  readonly count: number;
}

/**
 * A directory service can assign the ranges instead of the files. The agent cannot list such ranges, so the
 * whole space from which FreeIPA takes them counts as the range of one owner, whose name no account can have.
 */
const DIRECTORY_RANGE: SubordinateRange = { owner: 'subid:', first: 2 ** 31, count: 2 ** 31 - 1 };

const cache = new Map<string, { readonly changedMs: number; readonly ranges: readonly SubordinateRange[] }>();

/** Parses the text of subuid(5), and skips malformed lines. Pure. */
export function parseSubordinateRanges(text: string): SubordinateRange[] {
  return [...text.matchAll(/^([^:\n#]+):(\d+):(\d+)[ \t]*$/gm)].map(([, owner = '', first, count]) => ({
    owner,
    first: Number(first),
    count: Number(count),
  }));
}

export function rangeOf(id: number, ranges: readonly SubordinateRange[]): SubordinateRange | undefined {
  return ranges.find(({ first, count }) => id >= first && id - first < count);
}

function usesDirectoryRanges(): boolean {
  return existsSync(NSSWITCH) && /^[ \t]*subid:[ \t]*(?!files\b)\w/im.test(readFileSync(NSSWITCH, 'utf8'));
}

/** Returns the ranges of a file and of a directory service. The result is cached until the file changes. */
export function rangesIn(file: string): readonly SubordinateRange[] {
  const changedMs = statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const cached = cache.get(file);
  if (cached?.changedMs === changedMs) return cached.ranges;
  const ranges = changedMs === 0 ? [] : parseSubordinateRanges(readFileSync(file, 'utf8'));
  if (usesDirectoryRanges()) ranges.push(DIRECTORY_RANGE);
  cache.set(file, { changedMs, ranges });
  return ranges;
}
