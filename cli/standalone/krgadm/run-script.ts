// Runs one of the scripts that build boot media, and shows the progress of its steps on a terminal. The
// script reports through scripts/lib/report.sh: an unfinished line on stdout names the current step, and a
// line on descriptor 3 names the file or directory that the step is writing.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { Progress } from '../../format/progress-line';
import type { Terminal } from '../../in-agent/command';
import { withProgress } from '../../in-agent/progress';

/** Runs `script` and returns its exit status. Without a status line, the script writes its output directly. */
export async function runScript(
  script: string,
  args: readonly string[],
  terminal: Terminal,
): Promise<number> {
  if (terminal.showStatus === undefined) {
    const [status] = (await once(
      spawn(script, args, { stdio: ['ignore', 'inherit', 'inherit'] }),
      'exit',
    )) as [number | null];
    return status ?? 1;
  }
  const env = { ...process.env, KRG_PROGRESS_FD: '3' };
  const child = spawn(script, args, { stdio: ['ignore', 'pipe', 'pipe', 'pipe'], env });
  const [, stdout, stderr, announcements] = child.stdio as unknown as [null, Readable, Readable, Readable];
  let step = '';
  let output = { path: '', totalBytes: 0 };
  stdout.setEncoding('utf8').on('data', (text: string) => {
    const pending = step + text;
    const end = pending.lastIndexOf('\n') + 1;
    step = pending.slice(end);
    if (end > 0) terminal.print(pending.slice(0, end));
  });
  stderr.setEncoding('utf8').on('data', (text: string) => terminal.warn(text));
  createInterface({ input: announcements }).on('line', (line) => {
    output = { path: line.slice(line.indexOf(' ') + 1), totalBytes: parseInt(line, 10) };
  });
  child.once('exit', () => announcements.destroy()); // a daemon that a step started may have inherited the pipe
  const measure = async (): Promise<Progress> => ({
    text: step.replace(/ \.\.\. $/, ''),
    totalBytes: output.totalBytes,
    doneBytes: await sizeOf(output.path),
  });
  const [status] = (await withProgress(terminal, measure, once(child, 'close'))) as [number | null];
  return status ?? 1;
}

// Returns the size of a file or directory tree, or 0 if the path does not exist. du also prints a total if
// files disappear while it runs.
function sizeOf(path: string): Promise<number> {
  return new Promise((resolve) => {
    execFile('du', ['--summarize', '--bytes', '--one-file-system', '--', path], (_error, stdout) =>
      resolve(parseInt(stdout, 10) || 0),
    );
  });
}
