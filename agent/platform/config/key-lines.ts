// Line numbers of the keys of a TOML file, which the parser does not tell. For what a krg.toml has: tables,
// lists of tables, dotted and quoted keys; a key inside of braces has the line of what is before them.

const HEADER = /^\s*(\[\[?)\s*([^\]]+?)\s*\]\]?\s*(?:#.*)?$/;
const ASSIGNMENT = /^\s*((?:[\w-]+|"[^"]*"|'[^']*')(?:\s*\.\s*(?:[\w-]+|"[^"]*"|'[^']*'))*)\s*=(.*)$/;

/** Lines, counted from 1, by key as sentences write it: `node.id`, `peers[1].name`; tables by their name. */
export function keyLines(toml: string): ReadonlyMap<string, number> {
  const lineByKey = new Map<string, number>();
  const counts = new Map<string, number>();
  let table = '';
  let closingQuotes: string | undefined; // what ends the text that goes on over lines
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

/** The line of a key, or of the nearest table around it that stands in the file; undefined: neither does. */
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
