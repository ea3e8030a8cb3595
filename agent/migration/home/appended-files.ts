// Files that a program appended to after it was saved: begun again it appends that once more, so they are cut back to
// the length that they had. What others write to as well is left.
import type { FileIdentity__Output } from '../../../proto';
import { appendedFiles } from '../../platform/criu/images';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { readFdAccess, readFdLinks } from '../../platform/linux/proc/proc';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { NodeProcess } from '../../platform/linux/process-table';
import { compareFiles } from '../preflight/file-identity';
import type { AgentContext } from '../../context';
import { readManifest } from '../common/tree-manifest';
import { createWriteCheck, formatUserArg } from './open-file-backups';

const MAX_FILES = 256; // its host could name any number of them

/** A file as this node has it. */
export interface AppendedLength {
  readonly path: string;
  readonly inode: number;
  /** When the program was saved. */
  readonly sizeBytes: number;
}

/**
 * By the images in `directory`, with the rights of this user, for a program that had the files of the node where it ran:
 * of its home's the server knows more. Resolves with those that were left, and why.
 */
export async function truncateAppendedFiles(
  agent: Pick<AgentContext, 'files' | 'fileServers' | 'table'>,
  directory: string,
): Promise<string[]> {
  if (readManifest(directory).description.files.length === 0 && appendedFiles(directory).size > 0)
    return [
      'data appended since the checkpoint may be duplicated: the list of appended files comes from an untrusted node',
    ];
  const lengths = await readAppendedLengths(agent, directory, undefined);
  if (lengths.length === 0) return [];
  agent.table.refreshChanged();
  const written = await findOpenForWriting(agent.table.all(), new Set(lengths.map(({ path }) => path)));
  const userArg = formatUserArg(readImageUser(directory));
  const warnings = [...written].map(
    (path) =>
      `${path} may contain duplicate lines: it was not truncated because other processes also write to it`,
  );
  for (const { path, inode, sizeBytes } of lengths)
    if (!written.has(path))
      await agent.files
        .run(['truncate', userArg, `${inode}:${sizeBytes}:${path}`])
        .catch((error: unknown) => warnings.push(error instanceof Error ? error.message : String(error)));
  return warnings;
}

function readImageUser(directory: string): FileUser | null {
  return readManifest(directory).description.user;
}

/**
 * How long the files were that it appended to when it was saved: as its host found them, or, where its home served them,
 * up to its last write. Of one to which it had not written yet nothing is known. The host could name any file of its
 * user's: only those count that it could write to itself.
 */
export async function readAppendedLengths(
  agent: Pick<AgentContext, 'files' | 'fileServers'>,
  directory: string,
  fileServer: number | undefined,
): Promise<AppendedLength[]> {
  const ends = [...appendedFiles(directory)].slice(0, MAX_FILES);
  if (ends.length === 0) return [];
  const user = readImageUser(directory);
  const { files } = readManifest(directory).description;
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

/** Which of these files some of the processes have open to write to. */
export async function findOpenForWriting(
  processes: readonly NodeProcess[],
  wanted: { has(path: string): boolean },
): Promise<Set<string>> {
  const found = new Set<string>();
  const timeSlice = new TimeSlice();
  for (const { outerPid } of processes) {
    await timeSlice.yieldIfExpired();
    for (const { fd, link } of readFdLinks(outerPid))
      if (wanted.has(link) && readFdAccess(outerPid, fd).writes) found.add(link);
  }
  return found;
}

/** The same of all programs on this node but the one with these PIDs, and what that has started. */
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
