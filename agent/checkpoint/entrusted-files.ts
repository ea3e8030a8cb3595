// Files that a saved program had open and its user may not open, such as a log: root, who starts it again, opens them
// for it, if they are still the same.
import { ok, legacyRefuse, type Result } from '../../proto';
import type { EntrustedFile } from '../criu/image-entrusted';
import type { FoundFile, UserFiles } from '../native/user-files';
import { isWritten } from '../preflight/file-identity';

/** These files as they are here and now. Rejects when a file system does not answer. */
export async function findEntrusted(
  files: Pick<UserFiles, 'findForRoot'>,
  saved: readonly EntrustedFile[],
): Promise<Result<EntrustedFile[]>> {
  const found = await files.findForRoot(
    '',
    saved.map(({ path }) => path),
  );
  const changed = saved.find((file, index) => !isStill(file, found[index]));
  return changed === undefined
    ? ok(saved.map((file, index) => ({ ...file, dev: found[index]?.dev ?? file.dev })))
    : legacyRefuse(
        'failed',
        `${changed.path}, which its user may not open, is not the file any more that it had open`,
      );
}

// Devices have other numbers after a start of the machine. What is only read has to be as it was.
function isStill(file: EntrustedFile, there: FoundFile | undefined): boolean {
  if (there === undefined || !(isWritten(file.use) ? there.mayWrite : there.mayRead)) return false;
  const facts = ['inode', 'mode', 'uid', 'gid'] as const;
  return (
    facts.every((fact) => there[fact] === file[fact]) &&
    (file.use !== 'read' || there.sizeBytes === file.sizeBytes)
  );
}
