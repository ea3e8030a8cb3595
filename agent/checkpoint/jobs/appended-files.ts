// Tracks the files that a job (a periodically checkpointed process tree) has open for appending. A restarted
// job repeats the writes made since its checkpoint, so these files are first truncated to their checkpointed
// length. If other processes also write to such a file and the file has grown, the job waits.
//
// Processes that inherit one `>` redirection share the file offset, and so append in effect. A restart gives each
// job a separate offset. Output files are therefore tracked too, and a shared output file gets O_APPEND.
import { appendedFiles, isAppendMode, isWriteOnly, writtenFiles } from '../../platform/criu/images';
import type { FileTruncation } from '../../platform/wire/control';
import type { NodeProcess } from '../../platform/linux/process-table';
import {
  readAppendedLengths,
  findOpenForWriting,
  findWrittenByOthers,
  MAX_APPENDED_FILES,
  REGULAR_PATH_PATTERN,
} from '../../migration/home/appended-files';
import type { AgentContext } from '../../context';
import { readFileSnapshot } from '../read-write-files';
import { anyUserRef } from '../../platform/linux/proc/process-ref';

const OUTPUT_FDS = new Set([1, 2]);
/** A Unix time that precedes every change to a file, so that any change counts as another program's. */
export const ANY_CHANGE_MS = 1;

/** Returns the paths in `wanted` that other jobs have open for appending, or for reading and writing. */
export type OtherJobsFiles = (wanted: ReadonlySet<string>) => Promise<readonly string[]>;

export interface AppendedFile {
  readonly path: string;
  readonly inode: number;
  /** The size at the checkpoint, or just before. */
  readonly sizeBytes: number;
  /** True if another process had the file open for writing. */
  readonly isShared: boolean;
  /**
   * True if the job ran on another node without its home node serving the files. The job may then have kept
   * writing after the home node failed.
   */
  readonly wasRemote: boolean;
  /**
   * True for a standard output or error without O_APPEND. The job's ancestors then do not count for `isShared`,
   * because a waiting shell keeps the redirection open. Unless the file is shared, the restarted job simply
   * overwrites the job's earlier output.
   */
  readonly isRedirection?: boolean;
}

/**
 * Lists the files that a local process tree has open for appending, or as a standard output or error. Rejects if a
 * file system does not respond.
 */
export async function findAppendedFiles(
  { files, table }: Pick<AgentContext, 'files' | 'table'>,
  tree: readonly NodeProcess[],
): Promise<AppendedFile[]> {
  const descriptors = await files.descriptors(tree.map(anyUserRef));
  if (!('open' in descriptors)) return []; // the checkpoint itself will report the error
  const outputs = descriptors.open
    .flat()
    .filter(
      ({ fd, flags, link, linkCount }) =>
        (isAppendMode(flags) || (OUTPUT_FDS.has(fd) && isWriteOnly(flags))) &&
        linkCount > 0 &&
        REGULAR_PATH_PATTERN.test(link),
    );
  const appending = outputs.filter(({ flags }) => isAppendMode(flags));
  // Appended files come first. If those alone exceed the limit, the restart finds that in the images.
  const byPath = new Map([...appending, ...outputs].map((file) => [file.link, file]));
  const opened = new Map([...byPath].slice(0, MAX_APPENDED_FILES));
  if (opened.size === 0) return [];
  // The table may have been refreshed since `tree` was listed, and the job may have forked.
  const root = table.byOuterPid(tree[0]?.outerPid ?? 0);
  const members = new Set([...tree, ...(root ? table.treeOf(root) : [])].map(({ outerPid }) => outerPid));
  const otherProcesses = table.all().filter(({ kind, outerPid }) => kind !== 'krg' && !members.has(outerPid));
  const ancestors = ancestorsOf(table, root);
  const shared = await findOpenForWriting(
    otherProcesses.filter(({ outerPid }) => !ancestors.has(outerPid)),
    opened,
  );
  const inherited = await findOpenForWriting(
    otherProcesses.filter(({ outerPid }) => ancestors.has(outerPid)),
    opened,
  );
  const appended = new Set(appending.map(({ link }) => link));
  return [...opened].map(([path, { inode, size }]) => ({
    ...{ path, inode, sizeBytes: size, wasRemote: false },
    ...(appended.has(path)
      ? { isShared: shared.has(path) || inherited.has(path) }
      : { isShared: shared.has(path), isRedirection: true }),
  }));
}

function ancestorsOf(table: AgentContext['table'], process: NodeProcess | undefined): Set<number> {
  const outerPids = new Set<number>();
  for (
    let at = process;
    at !== undefined && !outerPids.has(at.parentOuterPid);
    at = table.byOuterPid(at.parentOuterPid)
  )
    outerPids.add(at.parentOuterPid);
  return outerPids;
}

/**
 * Lists the appended files of a job that was checkpointed on a remote node, from the data that the remote
 * node recorded during the freeze. The list serves a restart after a reboot.
 */
export async function findAppendedFilesRemote(
  agent: Pick<AgentContext, 'remoteTrees' | 'files' | 'fileServers' | 'peers' | 'table'>,
  pid: number,
  images: string,
): Promise<AppendedFile[]> {
  const { fileServer, node } = agent.remoteTrees.findByProcess(pid)?.record ?? {};
  const lengths = await readAppendedLengths(agent, images, fileServer);
  // A job that has returned home runs on this node, and must not count as another writer.
  const shared = await findWrittenByOthers(agent, [pid], new Set(lengths.map(({ path }) => path)));
  return lengths.map((file) => ({
    ...file,
    isShared: shared.has(file.path),
    wasRemote: fileServer === undefined && node !== agent.peers.self.id,
  }));
}

/**
 * Corrects `listed` to the state during the freeze of the checkpoint in `images`. The job keeps running between
 * a scan and the freeze, and may write, close or replace a file meanwhile. Omits the files that are no longer open.
 *
 * The size and inode during the freeze are unknown for a file that the home node could not look up. For such
 * a file, the offsets in the CRIU images account for data appended since the scan.
 */
export async function correctToFreeze(
  images: string,
  listed: readonly AppendedFile[],
): Promise<AppendedFile[]> {
  if (listed.length === 0) return [];
  const { written = [] } = await readFileSnapshot(images);
  const frozen = new Map(written.map((file) => [file.path, file]));
  const open = new Set(writtenFiles(images).map(({ path }) => path));
  const endOffsets = appendedFiles(images);
  return listed
    .filter(({ path }) => open.has(path))
    .map((file) => ({
      ...file,
      ...(frozen.get(file.path) ?? { sizeBytes: Math.max(file.sizeBytes, endOffsets.get(file.path) ?? 0) }),
    }));
}

/**
 * Applies `correctToFreeze`, and adds the other files that were open for appending during the freeze. A scan
 * at home misses a file that the job opens just before the freeze. A remote node's images give no length for a
 * file to which the job has not written yet.
 */
export async function completeAppendedFiles(
  agent: Pick<AgentContext, 'remoteTrees' | 'peers' | 'table'>,
  pid: number,
  images: string,
  scanned: readonly AppendedFile[],
): Promise<readonly AppendedFile[]> {
  const listed = await correctToFreeze(images, scanned);
  const { fileServer, node = agent.peers.self.id } = agent.remoteTrees.findByProcess(pid)?.record ?? {};
  // Without homefs, a path can name different files on the two nodes. findAppendedFilesRemote compares them.
  if (fileServer === undefined && node !== agent.peers.self.id) return listed;
  const { written = [] } = await readFileSnapshot(images);
  if (written.length === 0) return listed;
  const endOffsets = appendedFiles(images);
  const known = new Set(listed.flatMap(({ path, isRedirection }) => (isRedirection === true ? [] : path)));
  const missing = written
    .filter(({ path }) => endOffsets.has(path) && !known.has(path))
    .slice(0, MAX_APPENDED_FILES);
  if (missing.length === 0) return listed;
  const paths = new Set(missing.map(({ path }) => path));
  const shared = await findWrittenByOthers(agent, [pid], paths);
  return [
    ...listed.filter(({ path }) => !paths.has(path)),
    ...missing.map((file) => ({ ...file, isShared: shared.has(file.path), wasRemote: false })),
  ];
}

/**
 * Returns the files to which the restarted job must append, and omits the redirections that only this job uses.
 * Marks the files that other jobs write as shared. A truncation would remove records that precede the other job's
 * checkpoint, and that the other job therefore never repeats.
 */
export async function selectAppendedFiles(
  files: readonly AppendedFile[],
  listOtherJobsFiles: OtherJobsFiles,
): Promise<AppendedFile[]> {
  const paths = new Set(files.map(({ path }) => path));
  const others = new Set(paths.size === 0 ? [] : await listOtherJobsFiles(paths));
  return files
    .map((file) => ({ ...file, isShared: file.isShared || others.has(file.path) }))
    .filter(({ isShared, isRedirection }) => isShared || isRedirection !== true);
}

/**
 * Returns the truncations that krg-restart must perform.
 *
 * @param bootedMs the Unix time in ms of this node's first boot after the job died. Data appended after that
 *   time came from other programs and must be kept. Ignored for a file with `wasRemote`.
 */
export function planTruncations(files: readonly AppendedFile[], bootedMs: number): FileTruncation[] {
  return files.map(({ path, inode, sizeBytes, isShared, wasRemote }) => {
    const sinceMs = isShared ? ANY_CHANGE_MS : wasRemote ? 0 : Math.floor(bootedMs);
    return { path, inode, sizeBytes, sinceMs };
  });
}
