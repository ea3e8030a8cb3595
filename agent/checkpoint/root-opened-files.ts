// Files that a saved program had open and its user may not open, such as a log: root, who starts it again, opens them
// for it, if they are still the same.
import { ok, refuse, type Result } from '../../proto';
import type { RootOpenedFile } from '../platform/criu/image-root-opened';
import type { FoundFile, UserFiles } from '../platform/native/user-files';
import { isWritten } from '../migration/preflight/file-identity';

/** These files as they are here and now. Rejects when a file system does not answer. */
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

// Devices have other numbers after a start of the machine. What is only read has to be as it was.
function isUnchanged(file: RootOpenedFile, current: FoundFile | undefined): boolean {
  if (current === undefined || !(isWritten(file.use) ? current.mayWrite : current.mayRead)) return false;
  const attributes = ['inode', 'mode', 'uid', 'gid'] as const;
  return (
    attributes.every((attribute) => current[attribute] === file[attribute]) &&
    (file.use !== 'read' || current.sizeBytes === file.sizeBytes)
  );
}
