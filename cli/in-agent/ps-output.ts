// Runs the real ps(1) against the cluster-wide /proc, for the columns and selection options that krgps does
// not implement.
import { ok, type Result } from '../../proto/errors';
import type { ProcessColumn } from '../format/process-columns';
import type { Terminal } from './command';

/** Fills `texts` (the cell text by PID) of every column that only ps provides, running ps once per column. */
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

/** Returns the PIDs that ps selects with the given options, in the order of ps's output. */
export function selectPids(options: readonly string[], terminal: Terminal): Result<number[]> {
  const lines = terminal.standalone().runPs([...options, '-o', 'pid=']);
  return lines.ok ? ok(lines.value.map(Number)) : lines;
}
