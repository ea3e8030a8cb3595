// Plans the rollback of a job's read-write files to the copies in its checkpoint, for a restart after the
// home node has failed. krg-restart carries the plan out, completely or not at all.
// The copies are made by ../read-write-files.ts.
import { join } from 'node:path';
import { readFileSnapshot } from '../read-write-files';
import { READ_WRITE_DIRECTORY, type StoredCheckpoint } from '../store';
import { appendedFiles, writtenFiles } from '../../platform/criu/images';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { findWrittenByOthers } from '../../migration/home/appended-files';
import { listWritablePaths, splitIntoBatches } from '../../migration/common/open-file-backups';
import type { RestartPlan } from '../../platform/wire/control';
import type { AgentContext } from '../../context';
import { ANY_CHANGE_MS, type OtherJobsFiles } from './appended-files';
import type { JobRecord, JobStore } from './job-store';

/**
 * Recreates the job's open files that have been deleted, because the restore would fail without them, and
 * plans the rollback of the other files.
 *
 * @param listOtherJobsFiles selects the files that other jobs rewrite or append to
 * @param diedByMs a Unix time by which the job had died; later changes were made by other programs
 * @returns the plan for krg-restart, which rolls the files back only once the job has been restored. A failed
 *   restart therefore leaves the files unchanged.
 */
export async function prepareFileRollback(
  agent: Pick<AgentContext, 'files' | 'table'>,
  { directory, manifest }: StoredCheckpoint,
  user: FileUser,
  listOtherJobsFiles: OtherJobsFiles,
  diedByMs: number,
): Promise<Pick<RestartPlan, 'copies' | 'rollbacks'>> {
  const { copied, shared } = await readFileSnapshot(directory);
  if (copied.length === 0) return {};
  const copies = join(directory, READ_WRITE_DIRECTORY);
  // CRIU will report any file that is still missing
  await agent.files
    .run('recreate', { batch: { user, directory: copies, first: 0 }, files: copied })
    .catch(() => undefined);
  const paths = new Set(copied.map(({ path }) => path));
  const currentlyShared = await findWrittenByOthers(agent, manifest.members, paths);
  const sharedPaths = new Set([...shared, ...currentlyShared, ...(await listOtherJobsFiles(paths))]);
  const sinceMs = (path: string): number => (sharedPaths.has(path) ? ANY_CHANGE_MS : Math.floor(diedByMs));
  return { copies, rollbacks: copied.map(({ path }) => ({ path, sinceMs: sinceMs(path) })) };
}

/**
 * Checks that the job's appended and write-only files still hold the output from before the checkpoint, which the
 * job does not repeat. A power loss or a log rotation can shorten a file, and the job may have reused a file's
 * name for later output. A file without a backup is checked only for its size. Call after `recreateOpenFiles`.
 *
 * @returns the obstacle to a restart, or undefined
 */
export async function findLostOutput(
  { files }: Pick<AgentContext, 'files'>,
  directory: string,
  user: FileUser,
): Promise<string | undefined> {
  const { copied, written = [] } = await readFileSnapshot(directory);
  const sizes = new Map(written.map(({ path, sizeBytes }) => [path, sizeBytes]));
  for (const { path } of copied) sizes.delete(path); // the rollback restores these files
  if (sizes.size === 0) return undefined;
  // A restarted job rewrites the bytes beyond the checkpointed offset, as in a preallocated file.
  const appended = appendedFiles(directory);
  for (const { path, sizeBytes: offset } of writtenFiles(directory))
    if (sizes.has(path) && !appended.has(path)) sizes.set(path, Math.min(sizes.get(path) ?? 0, offset));
  const expected = listWritablePaths(directory).map((path) => ({ path, sizeBytes: sizes.get(path) ?? 0 }));
  try {
    for (const { first, batch } of splitIntoBatches(expected))
      await files.runAlone('verify', { batch: { user, directory, first }, files: batch });
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

/**
 * Returns the paths in `wanted` that the given jobs had open at their last checkpoints for appending, or for reading
 * and writing. A scan of local processes would miss the files of jobs that ran on other nodes. Keeps no other path,
 * because users choose the number of jobs, and the lists of a few hundred jobs can exceed the agent's heap.
 */
export async function listWrittenFilesOfJobs(
  store: JobStore,
  jobs: readonly JobRecord[],
  wanted: ReadonlySet<string>,
): Promise<string[]> {
  const paths = new Set<string>();
  for (const job of jobs)
    for (const { directory, manifest } of (await store.listCheckpoints(job)).slice(-1)) {
      // another job's damaged checkpoint must not block this job
      const snapshot = await readFileSnapshot(directory).catch(() => undefined);
      const appended = await store.readAppended(job, manifest.version).catch(() => null);
      for (const { path } of [...(snapshot?.copied ?? []), ...(appended ?? [])])
        if (wanted.has(path)) paths.add(path);
    }
  return [...paths];
}
