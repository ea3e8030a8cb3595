// What the real ps says of the cluster's processes.
import { ok, type Result } from '../../proto/errors';
import type { ProcessColumn } from '../format/process-columns';
import type { Terminal } from './command';

/** Asks ps for the texts of all columns that are its own, once for each. */
export function fillColumns(columns: readonly ProcessColumn[], terminal: Terminal): Result<undefined> {
  for (const { key, texts } of columns) {
    if (texts === undefined) continue;
    const lines = terminal.standalone().runPs(['-e', '-ww', '-o', 'pid=', '-o', `${key}=`]);
    if (!lines.ok) return lines;
    for (const line of lines.value) {
      const [, pid = '', text = ''] = /^\s*(\d+)\s*(.*?)\s*$/.exec(line) ?? [];
      texts.set(Number(pid), text);
    }
  }
  return ok(undefined);
}

/** The PIDs that options of ps's choose, in its order. */
export function selectPids(options: readonly string[], terminal: Terminal): Result<number[]> {
  const lines = terminal.standalone().runPs([...options, '-o', 'pid=']);
  return lines.ok ? ok(lines.value.map(Number)) : lines;
}
