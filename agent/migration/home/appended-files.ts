// Truncates files that a job has appended to since its checkpoint. A job that restarts from the checkpoint
// appends the same data again, so the home node first truncates each file to its length at the checkpoint.
// Files that other processes also write are left unchanged.
import type { FileIdentity__Output } from '../../../proto';
import { appendedFiles } from '../../platform/criu/images';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { readFdAccess, readFdLinks } from '../../platform/linux/proc/proc';
import { idsOf, type FileUser } from '../../platform/linux/proc/credentials';
import type { NodeProcess } from '../../platform/linux/process-table';
import { compareFiles } from '../preflight/file-identity';
import { liveThreadOf } from '../preflight/process-limits';
import type { AgentContext } from '../../context';
import { readStoredDescription } from '../common/tree-manifest';
import { createWriteCheck } from '../common/open-file-backups';
import { userOf } from '../../../proto/owner';

/** The same limit as in krg-restart. Also bounds the work for a remote node's images, which can list any number. */
export const MAX_APPENDED_FILES = 256;
/** Matches the paths that can name a regular file with contents. */
export const REGULAR_PATH_PATTERN = /^\/(?!(dev|proc|sys)\/)/;

/** An appended file, identified by its path and inode on this node. */
export interface AppendedLength {
  readonly path: string;
  readonly inode: number;
  /** The file's length at the time of the checkpoint. */
  readonly sizeBytes: number;
}

/**
 * Truncates the appended files listed in the checkpoint images in `directory`, with the credentials of the
 * job's user. Use this function for a job that accessed its node's own file systems directly. If the job used
 * homefs, the file server has a more complete undo log.
 *
 * @returns a warning for each file that was not truncated, with the reason
 */
export async function truncateAppendedFiles(
  agent: Pick<AgentContext, 'files' | 'fileServers' | 'table'>,
  directory: string,
): Promise<string[]> {
  const lengths = await readAppendedLengths(agent, directory, undefined);
  if (lengths.length === 0) return [];
  agent.table.refreshChanged();
  const written = await findOpenForWriting(agent.table.all(), new Set(lengths.map(({ path }) => path)));
  const user = idsOf(readImageUser(directory));
  const warnings = [...written].map(
    (path) =>
      `${path} may contain duplicate lines: it was not truncated because other processes also write to it`,
  );
  for (const { path, inode, sizeBytes } of lengths)
    if (!written.has(path))
      await agent.files
        .run('truncate', { user, path, inode, sizeBytes })
        .catch((error: unknown) => warnings.push(error instanceof Error ? error.message : String(error)));
  return warnings;
}

/** Returns the obstacle to a rollback if the images in `directory` have too many appended files. */
export function whyTooManyAppended(directory: string): string | undefined {
  return listEndOffsets(directory).length > MAX_APPENDED_FILES
    ? `the job has more than ${MAX_APPENDED_FILES} files open for appending`
    : undefined;
}

function listEndOffsets(directory: string): [path: string, offset: number][] {
  return [...appendedFiles(directory)].filter(([path]) => REGULAR_PATH_PATTERN.test(path));
}

function readImageUser(directory: string): FileUser | 'root' {
  return userOf(readStoredDescription(directory));
}

/**
 * Returns the length that each appended file had at the checkpoint. The length comes from the tree's
 * description, as measured by the node that ran the job. For a file served by homefs, the length is the end
 * offset of the job's last write, so such a file is omitted if the job had not yet written to it.
 *
 * The user's CRIU could name any of the user's files. The result therefore includes only files that the remote
 * node could have written anyway. Omits the files beyond the limit, which `whyTooManyAppended` reports.
 *
 * @param fileServer the number of the homefs server that the job used, or undefined if there was none
 */
export async function readAppendedLengths(
  agent: Pick<AgentContext, 'files' | 'fileServers'>,
  directory: string,
  fileServer: number | undefined,
): Promise<AppendedLength[]> {
  const ends = listEndOffsets(directory).slice(0, MAX_APPENDED_FILES);
  if (ends.length === 0) return [];
  const user = readImageUser(directory);
  const { files } = readStoredDescription(directory);
  const describedFiles = new Map(files.map((file) => [file.path, file]));
  const mayWrite = fileServer === undefined ? undefined : await createWriteCheck(agent, user, fileServer);
  const couldHaveOpened = async (path: string, file: FileIdentity__Output | undefined): Promise<boolean> =>
    mayWrite === undefined
      ? file !== undefined && (await compareFiles(agent.files, 'self', user, [file])).reason === undefined
      : mayWrite(path);
  const foundFiles = await agent.files.find(
    user,
    '',
    ends.map(([path]) => path),
  );
  const lengths: AppendedLength[] = [];
  for (const [index, [path, end]] of ends.entries()) {
    const file = describedFiles.get(path);
    const sizeBytes = file?.sizeBytes ?? end;
    const found = foundFiles[index];
    const isKnown = found?.path === path && (sizeBytes > 0 || file !== undefined);
    if (isKnown && (await couldHaveOpened(path, file))) lengths.push({ path, inode: found.inode, sizeBytes });
  }
  return lengths;
}

/** Returns the paths in `wanted` that at least one of `processes` has open for writing. */
export async function findOpenForWriting(
  processes: readonly NodeProcess[],
  wanted: { has(path: string): boolean },
): Promise<Set<string>> {
  const found = new Set<string>();
  const timeSlice = new TimeSlice();
  for (const process of processes) {
    await timeSlice.yieldIfExpired();
    const tid = liveThreadOf(process);
    for (const { fd, link } of readFdLinks(tid))
      if (wanted.has(link) && readFdAccess(tid, fd).writes) found.add(link);
  }
  return found;
}

/**
 * Returns the paths in `wanted` that other processes on this node have open for writing. Ignores the
 * processes in `treePids`, their descendants, and krg's own helpers and deputies.
 */
export async function findWrittenByOthers(
  { table }: Pick<AgentContext, 'table'>,
  treePids: readonly number[],
  wanted: ReadonlySet<string>,
): Promise<Set<string>> {
  if (wanted.size === 0) return new Set();
  table.refreshChanged();
  const all = table.all().filter(({ kind }) => kind !== 'krg' && kind !== 'deputy');
  const treeProcesses = new Set(
    all.filter(({ pid }) => treePids.includes(pid)).flatMap((item) => table.treeOf(item)),
  );
  return findOpenForWriting(
    all.filter((process) => !treeProcesses.has(process)),
    wanted,
  );
}
