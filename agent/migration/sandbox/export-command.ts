// Runs `krg-homefs export`, which mounts files into the root directory of a restricted file server on the home
// node (native/homefs/home/export-command.h).
import { decodeControl, encodeControl, type ExportRequest } from '../../platform/wire/control';
import type { ExportedPath } from './exported-paths';
import { runHomefsCommand } from './homefs-command';

const EXPORT_TIMEOUT_MS = 10_000;

/**
 * Adds exports to a server. Returns the granted exports, each with its inode number. Missing and replaced files
 * are left out. Rejects if a mount fails or a file system does not respond.
 */
export async function addExports(
  nativeDirectory: string,
  request: ExportRequest,
): Promise<readonly ExportedPath[]> {
  const output = await runHomefsCommand(nativeDirectory, 'export', encodeControl('ExportRequest', request), {
    ms: EXPORT_TIMEOUT_MS,
    message: "cannot export the process's files: a file system did not respond",
  });
  return decodeControl('ExportResult', output).granted;
}
