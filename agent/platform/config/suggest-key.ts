// Finds the known key of krg.toml that the author of an unknown key most likely meant.

const MAX_COMPARED_LENGTH = 64;

/**
 * Returns the most similar key of the same table, or else a key of the same name in another table. Returns
 * undefined if no key is similar.
 *
 * @param key a dotted key, such as `balance.polcy` or `peers[1].adress`
 * @param known all valid dotted keys, without indexes
 */
export function suggestKey(key: string, known: readonly string[]): string | undefined {
  const split = (dotted: string): [table: string, name: string] => {
    const at = dotted.lastIndexOf('.') + 1;
    return [dotted.slice(0, at), dotted.slice(at)];
  };
  const [table, written] = split(key);
  const name = normalize(written.slice(0, MAX_COMPARED_LENGTH));
  const siblings = known
    .map(split)
    .filter(([parent]) => parent === table.replace(/\[\d+\]/, ''))
    .map(([, sibling]) => ({ sibling, distance: editDistance(name, normalize(sibling)) }))
    // A prefix covers a forgotten unit, as in `interval` for `interval_ms`.
    .filter(
      ({ sibling, distance }) =>
        distance <= Math.max(1, name.length / 3) || sibling.startsWith(`${written}_`),
    )
    .sort((left, right) => left.distance - right.distance);
  if (siblings[0] !== undefined) return `${table}${siblings[0].sibling}`;
  return known.find((candidate) => candidate.includes('.') && normalize(split(candidate)[1]) === name);
}

// Makes snake_case, camelCase and kebab-case spellings equal.
function normalize(name: string): string {
  return name.toLowerCase().replace(/[_-]/g, '');
}

// Counts insertions, deletions, substitutions and swaps of neighbors (optimal string alignment distance).
function editDistance(one: string, other: string): number {
  const rows: number[][] = [];
  const at = (i: number, j: number): number => (Math.min(i, j) < 0 ? Infinity : (rows[i]?.[j] ?? Infinity));
  for (let i = 0; i <= one.length; i++) {
    const row = (rows[i] = [i]);
    for (let j = 1; j <= other.length; j++) {
      const isSwap = one[i - 1] === other[j - 2] && one[i - 2] === other[j - 1];
      const substitution = at(i - 1, j - 1) + Number(one[i - 1] !== other[j - 1]);
      row[j] = Math.min(
        at(i - 1, j) + 1,
        at(i, j - 1) + 1,
        substitution,
        isSwap ? at(i - 2, j - 2) + 1 : Infinity,
      );
    }
  }
  return at(one.length, other.length);
}
