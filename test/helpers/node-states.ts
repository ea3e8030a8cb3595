// Parses the table of `krgadm nodes`, for tests that wait until certain nodes are up or down.

/**
 * Returns one line per node of the table, without a final newline: `ID:online`, or `ID:unreachable` for every
 * other state of the failure detector. Ignores any other lines in `output`.
 */
export function nodeStates(output: string): string {
  return [...output.matchAll(/^\S+ +(online|suspect|dead|left|unreachable)\S* +(\d+) /gm)]
    .map(([, state, id = '']) => `${id}:${state === 'online' ? 'online' : 'unreachable'}`)
    .join('\n');
}
