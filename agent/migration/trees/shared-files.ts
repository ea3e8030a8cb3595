// Passes on a tree's shared files, on the home node. A shared file is a regular file whose open file description
// other processes also use, so the description and its offset stay here. The file server for the tree's next
// node gets a copy, or the shim if the tree comes home. See docs/design/shared-files.md.
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { refusal, RefusalError } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { FILES } from '../../platform/criu/image-root-opened';
import { readDumpedOffset, type SharedDescriptor } from '../../platform/criu/image-shared-files';
import { identifyProcesses, type ProcessRef } from '../../platform/linux/proc/process-ref';
import { sendArrivalOutcome } from '../sandbox/endpoint';
import type { BorrowedServer } from '../sandbox/file-servers';

type HomeContext = Pick<AgentContext, 'files' | 'remoteTrees' | 'table'>;
type ServerContext = HomeContext & Pick<AgentContext, 'fileServers' | 'nativeSockets'>;

/** A channel, as a tree's description lists it. A negative `fd` means that the tree has closed the channel. */
type Channel = Partial<SharedDescriptor & { readonly kind: string; readonly path: string }>;

export interface SharedFile extends SharedDescriptor {
  readonly path: string;
}

/** Returns the shared files that a tree has open. */
export function sharedFilesOf(channels: readonly Channel[] = []): SharedFile[] {
  return channels
    .filter(({ kind, fd = 0 }) => kind === 'file' && fd >= 0)
    .map(({ id = 0, pid = 0, fd = 0, path = '' }) => ({ id, pid, fd, path }));
}

/**
 * Sends the descriptions to the file server or shim at `address`.
 *
 * @throws {RefusalError} if the deputy that held a description has exited
 */
export async function sendSharedFiles(
  agent: HomeContext,
  pid: number,
  files: readonly SharedFile[],
  address: string,
): Promise<void> {
  const located = files.map((file) => ({ channel: file.id, descriptor: locate(agent, pid, file) }));
  await agent.files.run('share', { pid, files: located, to: address });
}

/** Sends the descriptions to the file server that the tree has borrowed for its migration, if there is one. */
export async function offerSharedFiles(
  agent: ServerContext,
  pid: number,
  files: readonly SharedFile[],
): Promise<void> {
  const server = agent.fileServers.pendingServerOf(pid);
  if (server === undefined || files.length === 0) return;
  await sendSharedFiles(agent, pid, files, agent.nativeSockets.address('homefs-locks', server.id));
}

/** Returns `borrowed` with a `release` that also makes the server close the descriptions that no guest has taken. */
export function withdrawingSharedFiles(
  { fileServers }: Pick<AgentContext, 'fileServers'>,
  pid: number,
  borrowed: BorrowedServer,
): BorrowedServer {
  const link = fileServers.pendingServerOf(pid)?.link;
  const release = (): void => {
    if (link !== undefined) sendArrivalOutcome(link, true, [pid]); // `false` would drop the tree's locks
    borrowed.release();
  };
  return { ...borrowed, release };
}

/** Returns the descriptions to their offsets in the checkpoint in `directory`. Call after the files' rollback. */
export async function rewindSharedFiles(
  agent: HomeContext,
  pid: number,
  files: readonly SharedFile[],
  directory: string,
): Promise<void> {
  if (files.length === 0) return;
  await agent.files.run('share', {
    pid,
    files: files.map((file) => ({
      channel: file.id,
      descriptor: locate(agent, pid, file),
      offset: readDumpedOffset(directory, file),
    })),
    checkpointMs: Math.ceil(statSync(join(directory, FILES)).mtimeMs),
  });
}

// Until the first commit, the tree's own process holds a description. Afterward, that process's deputy holds the
// description under the same number, wherever the guest has moved its own descriptors.
function locate(
  { remoteTrees, table }: HomeContext,
  pid: number,
  file: SharedFile,
): { readonly process: ProcessRef; readonly fd: number } {
  const tree = remoteTrees.get(pid);
  const holder = tree?.record.channels.find(({ id }) => id === file.id) ?? file;
  const outerPid = tree === undefined ? table.byPid(holder.pid)?.outerPid : tree.outerPid(holder.pid);
  const [process] =
    tree?.record.pids.includes(holder.pid) === false ? [] : identifyProcesses([outerPid ?? 0]);
  if (process === undefined)
    throw new RefusalError(refusal('shared-file-holder-exited', { pid: holder.pid, path: file.path }));
  const uid = table.byOuterPid(process.outerPid)?.uid ?? -1;
  return { process: { ...process, uid }, fd: holder.fd };
}
