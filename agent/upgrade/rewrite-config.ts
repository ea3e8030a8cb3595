// Rewrites the text of a krg.toml of format 1 in the current format, and keeps the administrator's comments and
// layout. Does no I/O. ../platform/config/former-keys.ts lists the keys that change.
import { isDeepStrictEqual } from 'node:util';
import { flatten } from '../platform/config/diff';
import { currentKey, isTable, upgradeTable, whyRemoved } from '../platform/config/former-keys';
import { parse, stringify } from '../platform/config/toml';
import { FORMAT_LINES } from '../platform/config/template';
import { CONFIG_FORMAT } from '../platform/daemon/formats';
import { attempt } from '../platform/linux/proc/proc';

const HEADER = /^(\s*\[+\s*)([^\]]*?)(\s*\].*)$/;
/** Also matches a commented-out setting, which must be valid when the administrator enables it. */
const SETTING = /^(\s*(?:#\s*)?)([\w-]+)(\s*=.*)$/s;

/** A value to write, in place of any value that the file has. */
export interface Setting {
  readonly table: string;
  readonly name: string;
  readonly value: readonly string[];
  readonly comment: string;
}

/** Returns a file of format 1 in the current format, with the given settings. Throws if `text` is not TOML. */
export function rewriteConfig(text: string, settings: readonly Setting[]): string {
  const wanted: Record<string, unknown> = { format: CONFIG_FORMAT, ...upgradeTable(parse(text)).table };
  for (const { table, name, value } of settings)
    wanted[table] = { ...(isTable(wanted[table]) ? wanted[table] : {}), [name]: value };
  const lines = text
    .replace(/^\uFEFF/, '')
    .trimEnd()
    .split(/\r?\n/);
  const toText = (all: readonly string[]): string =>
    `${all.join('\n')}\n`.replaceAll('\n', text.includes('\r\n') ? '\r\n' : '\n');
  const edited = toText(editStatements(splitStatements(lines), settings));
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

function editStatements(statements: readonly string[], settings: readonly Setting[]): string[] {
  const indexByKey = new Map<string, number>();
  let table = '';
  const edited = statements.map((statement, index) => {
    const parts = splitAtName(statement);
    if (parts === undefined) return statement;
    const { isHeader, before, name, after } = parts;
    if (isHeader) table = name;
    if (table === '') return statement;
    const key = isHeader ? table : `${table}.${name}`;
    // A setting takes precedence over a commented-out example of the same key.
    if (!isComment(statement) || !indexByKey.has(currentKey(key))) indexByKey.set(currentKey(key), index);
    return whyRemoved(key) === undefined
      ? before + currentName(table, key) + after
      : disable(statement, table, key);
  });
  for (const { table, name, value, comment } of settings) {
    const added = [`# ${comment}`, `${name} = ${JSON.stringify(value)}`];
    const keyIndex = indexByKey.get(`${table}.${name}`);
    const index = keyIndex ?? indexByKey.get(table) ?? edited.push('', `[${table}]`) - 1;
    const statement = edited[index] ?? '';
    edited[index] = [...(keyIndex === undefined ? [statement] : asComment(statement)), ...added].join('\n');
  }
  // The key must precede the first table. A comment that opens the file stays on top.
  const firstOther = edited.findIndex((statement) => !statement.startsWith('#'));
  const start = edited[firstOther]?.trim() === '' ? firstOther + 1 : 0;
  return edited.toSpliced(start, 0, ...FORMAT_LINES, '');
}

function splitAtName(
  statement: string,
): { isHeader: boolean; before: string; name: string; after: string } | undefined {
  const header = HEADER.exec(statement);
  const [, before = '', name, after = ''] = header ?? SETTING.exec(statement) ?? [];
  return name === undefined ? undefined : { isHeader: header !== null, before, name, after };
}

// Returns the name for a header, or else for a key within its table.
function currentName(table: string, key: string): string {
  return currentKey(key).slice(key === table ? 0 : currentKey(table).length + 1);
}

// The keys of a removed table share the explanation above the header.
function disable(statement: string, table: string, key: string): string {
  const lines = asComment(statement);
  if (key === table || whyRemoved(table) === undefined)
    lines.unshift(`# Removed by the upgrade, because ${whyRemoved(key)}:`);
  return lines.join('\n');
}

function isComment(statement: string): boolean {
  return statement.trimStart().startsWith('#');
}

function asComment(statement: string): string[] {
  return isComment(statement) ? [statement] : statement.split('\n').map(commentOut);
}

function commentOut(line: string): string {
  return `# ${line}`.trimEnd();
}
