// What a saved program had open to write to: it may have given that another name since, or have removed it, and is not
// begun again without. So copies of it go with the save.
import { writtenFiles } from '../../platform/criu/images';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { AgentContext } from '../../context';

const MAX_FILES = 64; // native/user-files/file-backups.c
const NOT_ON_DISK = /^\/(dev|proc|sys|run)\//;

/**
 * Copies it into `directory`, where the images are, with the rights of this user. Resolves with what is wrong: a file is
 * gone already, and the save of no use.
 */
export async function backUpOpenFiles(
  { files }: Pick<AgentContext, 'files'>,
  directory: string,
  user: FileUser | null,
): Promise<string | undefined> {
  const paths = listWritableFiles(directory).map(({ path }) => path);
  if (paths.length === 0) return undefined;
  return files.run(['backup', formatUserArg(user), directory, ...paths]).then(
    () => undefined,
    (error: unknown) => (error instanceof Error ? error.message : String(error)),
  );
}

/**
 * The same by the word of its host, for a program whose files this node served by `fileServer`: that could have read
 * them. One without has had files of its own there.
 */
export async function backUpServedFiles(
  agent: Pick<AgentContext, 'files' | 'fileServers'>,
  directory: string,
  user: FileUser | null,
  fileServer: number | undefined,
): Promise<string | undefined> {
  if (fileServer === undefined) return undefined;
  const mayWrite = await createWriteCheck(agent, user, fileServer);
  const forbiddenFile = listWritableFiles(directory).find(({ path }) => !mayWrite(path));
  return forbiddenFile === undefined
    ? backUpOpenFiles(agent, directory, user)
    : `${forbiddenFile.path} is listed as open for writing, but the remote node has no write access to it`;
}

/**
 * Resolves with what tells whether a program of this user could have a file open to write to by way of this server, by
 * its path without links, as the kernel tells of files.
 */
export async function createWriteCheck(
  { files, fileServers }: Pick<AgentContext, 'files' | 'fileServers'>,
  user: FileUser | null,
  fileServer: number,
): Promise<(path: string) => boolean> {
  const found = await files.find(null, '', await fileServers.hidden(user));
  const hidden = found.flatMap((file) => file?.path ?? []);
  const isServed = await fileServers.createWriteCheck(fileServer);
  return (path) => isServed(path) && !hidden.some((item) => `${path}/`.startsWith(`${item}/`));
}

/** Makes those again that are gone. CRIU says what is missing all the same. */
export async function recreateOpenFiles(
  { files }: Pick<AgentContext, 'files'>,
  directory: string,
  user: FileUser | null,
): Promise<void> {
  const wanted = listWritableFiles(directory).map(
    ({ path, mode, sizeBytes }) => `${mode}:${sizeBytes}:${path}`,
  );
  if (wanted.length > 0)
    await files.run(['recreate', formatUserArg(user), directory, ...wanted]).catch(() => undefined);
}

function listWritableFiles(directory: string): ReturnType<typeof writtenFiles> {
  return writtenFiles(directory)
    .filter(({ path }) => isOnDisk(path))
    .slice(0, MAX_FILES);
}

/** Whether a file with this path may be there still when its machine was started anew. */
export function isOnDisk(path: string): boolean {
  return path.startsWith('/') && !NOT_ON_DISK.test(path);
}

/** Of whom krg-user-files takes the rights. */
export function formatUserArg(user: FileUser | null): string {
  const { uid, gid, groups } = user ?? { uid: 0, gid: 0, groups: [] };
  return `${uid}:${gid}:${groups.join(',')}`;
}
