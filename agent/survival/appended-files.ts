// Files that a job appends to: what it has written since its save it writes again, so they are cut back to the length
// they had. What others write to as well is left.
import { appendedFiles, appends } from '../criu/images';
import type { NodeProcess } from '../linux/process-table';
import { appendedLengths, writtenBy } from '../migration/home/appended-files';
import type { Machine } from '../units/machine';

const OF_A_FILE_SYSTEM = /^\/(?!(dev|proc|sys)\/)/;
const MOST_FILES = 256; // as krg-restart has it

export interface AppendedFile {
  readonly path: string;
  readonly inode: number;
  /** Just before it was saved. */
  readonly sizeBytes: number;
  /** Somebody else had it open for writing. */
  readonly isShared: boolean;
  /** The job ran elsewhere with files that its home did not serve, and may have gone on after that had died. */
  readonly wasAway: boolean;
}

/** What these processes have open to append to. Rejects when a file system does not answer. */
export async function findAppended(
  { files, table }: Pick<Machine, 'files' | 'table'>,
  unit: readonly NodeProcess[],
): Promise<AppendedFile[]> {
  const held = await files.descriptors(unit.map(({ hostPid }) => hostPid));
  if (!('open' in held)) return []; // its save says why
  const opened = new Map(
    held.open
      .flat()
      .filter(({ flags, link, names }) => appends(flags) && names > 0 && OF_A_FILE_SYSTEM.test(link))
      .slice(0, MOST_FILES + 1) // krg-restart says that there are more
      .map((file) => [file.link, file]),
  );
  if (opened.size === 0) return [];
  const others = table.all().filter((process) => process.place !== 'krg' && !unit.includes(process));
  const shared = await writtenBy(others, opened);
  return [...opened].map(([path, { inode, size }]) => ({
    ...{ path, inode, sizeBytes: size },
    ...{ isShared: shared.has(path), wasAway: false },
  }));
}

/** The same of one that was saved where it was away, by what its host found when it stood still. */
export async function findAppendedAway(
  agent: Pick<Machine, 'awayUnits' | 'files' | 'fileServers' | 'table'>,
  pid: number,
  images: string,
): Promise<AppendedFile[]> {
  const fileServer = agent.awayUnits.withMember(pid)?.record.fileServer;
  const lengths = await appendedLengths(agent, images, fileServer);
  const others = agent.table.all().filter(({ place }) => place !== 'krg' && place !== 'deputy');
  const shared = await writtenBy(others, new Set(lengths.map(({ path }) => path)));
  return lengths.map((file) => ({
    ...file,
    isShared: shared.has(file.path),
    wasAway: fileServer === undefined,
  }));
}

/**
 * How krg-restart cuts them back: lines of its arguments. What was appended after `files` were looked at and before
 * the program stood still is told by its offsets in the images. `bootedMs`: when this node was started (ms since 1970):
 * what others have appended since is theirs.
 */
export function cuttingLines(images: string, files: readonly AppendedFile[], bootedMs: number): string[] {
  const ends = appendedFiles(images);
  return files
    .filter(({ isShared }) => !isShared)
    .map(({ path, inode, sizeBytes, wasAway }) => {
      const size = Math.max(sizeBytes, ends.get(path) ?? 0);
      return `cut=${inode}:${size}:${wasAway ? 0 : Math.floor(bootedMs)}:${path}`;
    });
}
