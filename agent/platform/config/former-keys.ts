// The keys of krg.toml that format 1 had and the current format lacks. A file without a `format` key has format 1.
// config.ts reads such a file through `upgradeTable`, and agent/upgrade/ rewrites the file once. Does no I/O.

/** A parsed TOML table. */
export type Table = Readonly<Record<string, unknown>>;

const RENAMED_TABLES: ReadonlyMap<string, string> = new Map([
  ['rooms', 'sandbox'],
  ['move', 'migration'],
]);

/** By the current name of the table and the former name of the key. No key has moved to another table. */
const RENAMED_KEYS: ReadonlyMap<string, string> = new Map([
  ['sandbox.root', 'allow_root'],
  ['sandbox.keep_s', 'cache_ttl_s'],
  ['balance.person', 'interactive'],
  ['balance.person_factor', 'interactive_factor'],
  ['limits.host_lost_s', 'remote_timeout_s'],
  ['limits.home_lost_s', 'home_timeout_s'],
  ['limits.arriving_percent', 'incoming_memory_percent'],
  ['limits.saved_percent', 'checkpoint_disk_percent'],
]);

/** The tables and keys without a replacement. Each reason follows the word "because" in a message. */
const REMOVED_KEYS: ReadonlyMap<string, string> = new Map([
  ['untrusted', 'krg has no untrusted nodes'],
  ['sandbox.public', 'krg has no untrusted nodes'],
]);

/** Returns the current name of a table or of a dotted key. Most keys are returned unchanged. */
export function currentKey(key: string): string {
  const [formerTable = '', ...rest] = key.split('.');
  const table = RENAMED_TABLES.get(formerTable) ?? formerTable;
  if (rest.length === 0) return table;
  const name = rest.join('.');
  return `${table}.${RENAMED_KEYS.get(`${table}.${name}`) ?? name}`;
}

/** Returns why a table or a dotted key was removed, or undefined if it was not. */
export function whyRemoved(key: string): string | undefined {
  const current = currentKey(key);
  return REMOVED_KEYS.get(current) ?? REMOVED_KEYS.get(current.split('.')[0] ?? '');
}

/**
 * Converts a file of format 1. A former key stays if the file also has its replacement, so that validation fails and
 * the administrator chooses between the two values.
 *
 * @returns the converted file, and a phrase for each change
 */
export function upgradeTable(file: Table): { readonly table: Table; readonly changes: readonly string[] } {
  const changes: string[] = [];
  const convert = (table: Table, prefix: string): Table => {
    const entries = Object.entries(table).flatMap(([name, value]): [string, unknown][] => {
      const key = prefix + name;
      const describe = (dotted: string): string => (prefix === '' ? `[${dotted}]` : dotted);
      const reason = whyRemoved(key);
      if (reason !== undefined) {
        changes.push(`remove ${describe(key)}, because ${reason}`);
        return [];
      }
      const newName = prefix === '' ? currentKey(key) : currentKey(key).replace(/^[^.]*\./, '');
      if (newName !== name) {
        if (Object.hasOwn(table, newName)) return [[name, value]];
        changes.push(`rename ${describe(key)} to ${describe(currentKey(key))}`);
      }
      return [[newName, prefix === '' && isTable(value) ? convert(value, `${name}.`) : value]];
    });
    return Object.fromEntries(entries);
  };
  return { table: convert(file, ''), changes };
}

/** Returns whether a parsed TOML value is a table. */
export function isTable(value: unknown): value is Table {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof Date);
}
