// Files that a job appends to: what it has written since its save it writes again, so they are cut back to the length
// they had. What others write to as well is left.
import { appendedFiles, isAppendMode } from '../../platform/criu/images';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readAppendedLengths, findOpenForWriting } from '../../migration/home/appended-files';
import type { AgentContext } from '../../context';

const REGULAR_PATH_PATTERN = /^\/(?!(dev|proc|sys)\/)/;
const MAX_FILES = 256; // as krg-restart has it

export interface AppendedFile {
  readonly path: string;
  readonly inode: number;
  /** Just before it was saved. */
  readonly sizeBytes: number;
  /** Somebody else had it open for writing. */
  readonly isShared: boolean;
  /** The job ran elsewhere with files that its home did not serve, and may have gone on after that had died. */
  readonly wasRemote: boolean;
}

/** What these processes have open to append to. Rejects when a file system does not answer. */
export async function findAppendedFiles(
  { files, table }: Pick<AgentContext, 'files' | 'table'>,
  tree: readonly NodeProcess[],
): Promise<AppendedFile[]> {
  const descriptors = await files.descriptors(tree.map(({ outerPid }) => outerPid));
  if (!('open' in descriptors)) return []; // its save says why
  const opened = new Map(
    descriptors.open
      .flat()
      .filter(
        ({ flags, link, linkCount }) =>
          isAppendMode(flags) && linkCount > 0 && REGULAR_PATH_PATTERN.test(link),
      )
      .slice(0, MAX_FILES + 1) // krg-restart says that there are more
      .map((file) => [file.link, file]),
  );
  if (opened.size === 0) return [];
  const otherProcesses = table.all().filter((process) => process.kind !== 'krg' && !tree.includes(process));
  const shared = await findOpenForWriting(otherProcesses, opened);
  return [...opened].map(([path, { inode, size }]) => ({
    ...{ path, inode, sizeBytes: size },
    ...{ isShared: shared.has(path), wasRemote: false },
  }));
}

/** The same of one that was saved where it was away, by what its host found when it stood still. */
export async function findAppendedFilesRemote(
  agent: Pick<AgentContext, 'remoteTrees' | 'files' | 'fileServers' | 'table'>,
  pid: number,
  images: string,
): Promise<AppendedFile[]> {
  const fileServer = agent.remoteTrees.findByProcess(pid)?.record.fileServer;
  const lengths = await readAppendedLengths(agent, images, fileServer);
  const otherProcesses = agent.table.all().filter(({ kind }) => kind !== 'krg' && kind !== 'deputy');
  const shared = await findOpenForWriting(otherProcesses, new Set(lengths.map(({ path }) => path)));
  return lengths.map((file) => ({
    ...file,
    isShared: shared.has(file.path),
    wasRemote: fileServer === undefined,
  }));
}

/**
 * How krg-restart cuts them back: lines of its arguments. What was appended after `files` were looked at and before
 * the program stood still is told by its offsets in the images. `bootedMs`: when this node was started (ms since 1970):
 * what others have appended since is theirs.
 */
export function truncationArguments(
  images: string,
  files: readonly AppendedFile[],
  bootedMs: number,
): string[] {
  const endOffsets = appendedFiles(images);
  return files
    .filter(({ isShared }) => !isShared)
    .map(({ path, inode, sizeBytes, wasRemote }) => {
      const size = Math.max(sizeBytes, endOffsets.get(path) ?? 0);
      return `truncate=${inode}:${size}:${wasRemote ? 0 : Math.floor(bootedMs)}:${path}`;
    });
}
