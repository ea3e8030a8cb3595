// The syntax of the entries of `sandbox.hidden` in krg.toml. An entry is a literal path. A shell pattern would
// hide nothing, so the schema refuses the characters that start one, unless a backslash precedes them.
import * as v from 'valibot';

const PATH = 'an absolute path or a path that starts with ~/';
const LITERAL_PATH =
  'a path without wildcards, because patterns are not supported. List each file, or keep the files in a hidden directory. If *, ?, [ or { is part of the name, put a backslash before it, in single quotes';

/** Returns whether an entry has a `*`, `?`, `[` or `{` without a backslash before it. */
export function hasWildcard(entry: string): boolean {
  return /(?<!\\)[*?[{]/.test(entry);
}

/** Returns the entry that denotes exactly this path. */
export function escapeWildcards(path: string): string {
  return path.replaceAll(/[*?[{]/g, '\\$&');
}

/** The schema of one entry, for config.ts. The output is the path without the escapes. */
export const hiddenPathSchema: v.GenericSchema<string> = v.pipe(
  v.string(PATH),
  v.regex(/^~?\/[^\0]+$/, PATH),
  v.check((entry) => !hasWildcard(entry), LITERAL_PATH),
  v.transform((entry) => entry.replaceAll(/\\([*?[{])/g, '$1')),
);
