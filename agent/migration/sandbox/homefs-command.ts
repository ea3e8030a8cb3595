// Runs the short-lived commands of krg-homefs on the home node. Each command reads one message from standard
// input, and writes one message to standard output.
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { startProgram } from '../../platform/linux/child-process';

/**
 * Returns the command's output. Rejects if the command fails, or kills the command after the optional
 * timeout and rejects with `timeout.message`.
 */
export async function runHomefsCommand(
  nativeDirectory: string,
  command: 'export' | 'undo',
  input: Buffer,
  timeout?: { readonly ms: number; readonly message: string },
): Promise<Buffer> {
  const { stdin, stdout, stderr, ended, kill } = await startProgram(
    join(nativeDirectory, 'krg-homefs'),
    [command],
    { streams: ['stdin', 'stdout', 'stderr'] },
  );
  stdin.end(input);
  let timer: NodeJS.Timeout | undefined;
  const expired = new Promise<never>((_, reject) => {
    if (timeout === undefined) return;
    timer = setTimeout(() => {
      kill('SIGKILL');
      reject(new Error(timeout.message));
    }, timeout.ms);
  });
  const finished = Promise.all([buffer(stdout), text(stderr), ended]);
  const [output, message, { code }] = await Promise.race([finished, expired]).finally(() =>
    clearTimeout(timer),
  );
  if (code !== 0) throw new Error(message.trim() || `krg-homefs ${command} was killed`);
  return output;
}
