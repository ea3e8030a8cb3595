// Rewrites the text of a krg.toml of format 1 in the current format, and keeps the administrator's comments and
// layout. Does no I/O. ../platform/config/former-keys.ts lists the keys that change.
import { isDeepStrictEqual } from 'node:util';
import { flatten } from '../platform/config/diff';
import { currentKey, isTable, upgradeTable, whyRemoved, type Table } from '../platform/config/former-keys';
import { parse, stringify } from '../platform/config/toml';
import { FORMAT_LINES } from '../platform/config/template';
import { CONFIG_FORMAT } from '../platform/daemon/formats';
import { attempt } from '../platform/linux/proc/proc';

const HEADER = /^(\s*\[+\s*)([^\]]*?)(\s*\].*)$/;
/** Also matches a commented-out setting, which must be valid when the administrator enables it. */
const SETTING = /^(\s*(?:#\s*)?)([\w-]+)(\s*=.*)$/s;
const USERS_LINES = [
  '# Kept by the upgrade: every user may use krg. Remove the next line to get the stricter default.',
  'users = ["*"]',
];

/**
 * Returns the text in the current format.
 *
 * @param text a valid file of format 1
 * @param allowsEverybody whether to write `access.users = ["*"]`; the file must not have that key
 */
export function rewriteConfig(text: string, allowsEverybody: boolean): string {
  const { table } = upgradeTable(parse(text));
  const access = { ...(isTable(table.access) ? table.access : {}), users: ['*'] };
  const wanted: Table = { format: CONFIG_FORMAT, ...table, ...(allowsEverybody ? { access } : {}) };
  const lines = text
    .replace(/^\uFEFF/, '')
    .trimEnd()
    .split(/\r?\n/);
  const toText = (all: readonly string[]): string =>
    `${all.join('\n')}\n`.replaceAll('\n', text.includes('\r\n') ? '\r\n' : '\n');
  const edited = toText(editStatements(splitStatements(lines), allowsEverybody));
  if (
    isDeepStrictEqual(
      attempt(() => flatten(parse(edited))),
      flatten(wanted),
    )
  )
    return edited;
  // The file uses inline tables, or dotted or quoted keys, for a key that changes.
  return toText([stringify(wanted), '# This file before the upgrade:', ...lines.map(commentOut)]);
}

// A statement is a header, a comment, or a key with its value, which may span several lines.
function splitStatements(lines: readonly string[]): string[] {
  const statements: string[] = [];
  let pending: string[] = [];
  for (const line of lines) {
    const statement = [...pending, line].join('\n');
    const isComplete = attempt(() => parse(statement)) !== undefined;
    if (isComplete) statements.push(statement);
    pending = isComplete ? [] : [...pending, line];
  }
  return statements;
}

function editStatements(statements: readonly string[], allowsEverybody: boolean): string[] {
  const indexByKey = new Map<string, number>();
  let table = '';
  const edited = statements.map((statement, index) => {
    const header = HEADER.exec(statement);
    const [, before = '', name, after = ''] = header ?? SETTING.exec(statement) ?? [];
    if (name === undefined || (header === null && table === '')) return statement;
    if (header !== null) table = name;
    const key = header === null ? `${table}.${name}` : table;
    indexByKey.set(key, index);
    if (whyRemoved(key) !== undefined) return disable(statement, table, key);
    return before + currentKey(key).slice(header === null ? currentKey(table).length + 1 : 0) + after;
  });
  if (allowsEverybody) {
    const index = indexByKey.get('access.users') ?? indexByKey.get('access');
    if (index === undefined) edited.push('', '[access]', ...USERS_LINES);
    else edited.splice(index + 1, 0, ...USERS_LINES);
  }
  // The key must precede the first table. A comment that opens the file stays on top.
  const firstOther = edited.findIndex((statement) => !statement.startsWith('#'));
  const start = edited[firstOther]?.trim() === '' ? firstOther + 1 : 0;
  return edited.toSpliced(start, 0, ...FORMAT_LINES, '');
}

// The keys of a removed table share the explanation above the header.
function disable(statement: string, table: string, key: string): string {
  const lines = statement.trimStart().startsWith('#') ? [statement] : statement.split('\n').map(commentOut);
  if (key === table || whyRemoved(table) === undefined)
    lines.unshift(`# Removed by the upgrade, because ${whyRemoved(key)}:`);
  return lines.join('\n');
}

function commentOut(line: string): string {
  return `# ${line}`.trimEnd();
}
