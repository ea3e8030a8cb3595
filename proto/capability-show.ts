// Formats a process's capability sets for `krgcapset --show`. The output matches Kerrighed's original tool
// byte for byte, because scripts parse it.
import { namesIn, type CapabilityMask, type CapabilitySets, type SetName } from './capabilities';

const SECTIONS: ReadonlyArray<readonly [title: string, which: SetName]> = [
  ['Permitted', 'permitted'],
  ['Effective', 'effective'],
  ['Inheritable Permitted', 'inheritablePermitted'],
  ['Inheritable Effective', 'inheritableEffective'],
];

/** The width of a tab, in columns. */
const INDENT = 8;
/** The terminal width that the original tool assumed, in columns. */
const WIDTH = 80;
/**
 * The original tool counts two extra columns for every name, and two more for the preceding separator. The
 * line wrapping depends on this.
 */
const PADDING = 2;

/**
 * Returns the output of `krgcapset --show`, ending in a newline. An empty set produces an empty line, as in
 * the original tool.
 */
export function formatShow(sets: CapabilitySets): string {
  return SECTIONS.map(([title, setName]) => {
    const mask = sets[setName];
    return `${title} Capabilities: 0${mask.toString(8)}\n${formatNames(mask)}`;
  }).join('');
}

/**
 * Formats the names in a set, indented by a tab, wrapped, and ending in a newline. Also used in usage texts
 * and error messages.
 */
export function formatNames(mask: CapabilityMask): string {
  const lines: string[][] = [[]];
  let column = INDENT;
  for (const name of namesIn(mask)) {
    const needed = name.length + PADDING;
    const line = lines[lines.length - 1];
    if (line === undefined || column + needed >= WIDTH) {
      lines.push([name]);
      column = INDENT + needed;
    } else {
      column += needed + (line.length > 0 ? PADDING : 0);
      line.push(name);
    }
  }
  return lines.map((names) => (names.length > 0 ? `\t${names.join(', ')}\n` : '\n')).join('');
}
