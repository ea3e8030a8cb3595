// Runs `krg-homefs export`, which mounts files into the root directory of a restricted file server on the home
// node (native/homefs/home/export-command.h).
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { startProgram } from '../../platform/linux/child-process';
import { decodeControl, encodeControl, type ExportRequest } from '../../platform/native/control';
import type { ExportedPath } from './exported-paths';

const EXPORT_TIMEOUT_MS = 10_000;

/**
 * Adds exports to a server. Returns the granted exports, each with its inode number. Missing and replaced files
 * are left out. Rejects if a mount fails or a file system does not respond.
 */
export async function addExports(
  nativeDirectory: string,
  request: ExportRequest,
): Promise<readonly ExportedPath[]> {
  const input = encodeControl('ExportRequest', request);
  const { stdin, stdout, stderr, ended, kill } = await startProgram(
    join(nativeDirectory, 'krg-homefs'),
    ['export'],
    {
      streams: ['stdin', 'stdout', 'stderr'],
    },
  );
  stdin.end(input);
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(() => {
      kill('SIGKILL');
      reject(new Error("cannot export the process's files: a file system did not respond"));
    }, EXPORT_TIMEOUT_MS);
  });
  const finished = Promise.all([buffer(stdout), text(stderr), ended]);
  const [output, message, { code }] = await Promise.race([finished, timeout]).finally(() =>
    clearTimeout(timer),
  );
  if (code !== 0) throw new Error(message.trim() || 'krg-homefs export was killed');
  return decodeControl('ExportResult', output).granted;
}
