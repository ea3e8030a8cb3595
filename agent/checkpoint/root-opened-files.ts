// Verifies the root-opened files of a checkpoint: files that the program had open but that its user may not
// open, such as a log inherited from a privileged parent. When root restarts the program, root opens these
// files on the program's behalf, provided that they are still the same files.
import { ok, refuse, type Result } from '../../proto';
import type { RootOpenedFile } from '../platform/criu/image-root-opened';
import type { FoundFile, UserFiles } from '../platform/native/user-files';
import { isWritten } from '../migration/preflight/file-identity';

/**
 * Returns the files with their current device numbers, or a refusal if a file has changed. Rejects if a file
 * system does not respond.
 */
export async function verifyRootOpenedFiles(
  files: Pick<UserFiles, 'findForRoot'>,
  recordedFiles: readonly RootOpenedFile[],
): Promise<Result<RootOpenedFile[]>> {
  const found = await files.findForRoot(
    '',
    recordedFiles.map(({ path }) => path),
  );
  const changed = recordedFiles.find((file, index) => !isUnchanged(file, found[index]));
  return changed === undefined
    ? ok(recordedFiles.map((file, index) => ({ ...file, dev: found[index]?.dev ?? file.dev })))
    : refuse('restricted-file-replaced', { path: changed.path });
}

// Device numbers are not compared, because they can change at a reboot. A file that is only read must also
// have the same size.
function isUnchanged(file: RootOpenedFile, current: FoundFile | undefined): boolean {
  if (current === undefined || !(isWritten(file.use) ? current.mayWrite : current.mayRead)) return false;
  return current.uniqueId === file.uniqueId && (file.use !== 'read' || current.sizeBytes === file.sizeBytes);
}
