// Finds the line number of each key in a TOML file, for error messages and `krgadm config show`. The TOML
// parser does not report positions. Supports only the syntax that krg.toml uses: tables, arrays of tables,
// and dotted or quoted keys. A key inside an inline table is attributed to the line of the key before the
// braces.

const HEADER = /^\s*(\[\[?)\s*([^\]]+?)\s*\]\]?\s*(?:#.*)?$/;
const ASSIGNMENT = /^\s*((?:[\w-]+|"[^"]*"|'[^']*')(?:\s*\.\s*(?:[\w-]+|"[^"]*"|'[^']*'))*)\s*=(.*)$/;

/**
 * Maps each dotted key, such as `node.id` or `peers[1].name`, and each table name to its 1-based line number.
 */
export function keyLines(toml: string): ReadonlyMap<string, number> {
  const lineByKey = new Map<string, number>();
  const counts = new Map<string, number>();
  let table = '';
  let closingQuotes: string | undefined; // set inside a multi-line string
  toml.split(/\r?\n/).forEach((line, index) => {
    if (closingQuotes !== undefined) {
      if (line.includes(closingQuotes)) closingQuotes = undefined;
      return;
    }
    const [, brackets, header] = HEADER.exec(line) ?? [];
    if (header !== undefined) {
      table = brackets === '[[' ? nextArrayTableKey(unquoteKey(header), counts) : unquoteKey(header);
      if (!lineByKey.has(table)) lineByKey.set(table, index + 1);
      return;
    }
    const [, key, value = ''] = ASSIGNMENT.exec(line) ?? [];
    if (key === undefined) return;
    lineByKey.set(table === '' ? unquoteKey(key) : `${table}.${unquoteKey(key)}`, index + 1);
    closingQuotes = ['"""', "'''"].find(
      (quotes) => value.trimStart().startsWith(quotes) && !value.trimStart().slice(3).includes(quotes),
    );
  });
  return lineByKey;
}

/**
 * Returns the line of a key. Falls back to the nearest enclosing table that appears in the file, and then to
 * undefined.
 */
export function lineOf(key: string, lines: ReadonlyMap<string, number>): number | undefined {
  for (let name = key; name !== ''; name = name.replace(/(^|\.)[^.[]+$|\[\d+\]$/, '')) {
    const line = lines.get(name);
    if (line !== undefined) return line;
  }
  return undefined;
}

function nextArrayTableKey(name: string, counts: Map<string, number>): string {
  const count = counts.get(name) ?? 0;
  counts.set(name, count + 1);
  return `${name}[${count}]`;
}

function unquoteKey(key: string): string {
  return key
    .split('.')
    .map((part) => part.trim().replace(/^(["'])(.*)\1$/, '$2'))
    .join('.');
}
