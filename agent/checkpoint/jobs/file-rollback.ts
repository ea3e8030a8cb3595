// Plans the rollback of a job's read-write files to the copies in its checkpoint, for a restart after the
// home node has failed. Files that other programs also write to are left unchanged, together with their
// SQLite journals. The copies are made by ../read-write-files.ts.
import { join } from 'node:path';
import { databaseOf, readFileSnapshot, type ReadWriteSnapshot } from '../read-write-files';
import { READ_WRITE_DIRECTORY, type StoredCheckpoint } from '../store';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { findWrittenByOthers } from '../../migration/home/appended-files';
import { formatUserArg } from '../../migration/home/open-file-backups';
import type { AgentContext } from '../../context';
import type { JobRecord, JobStore } from './job-store';

export interface FileRollbackPlan {
  /**
   * Arguments for krg-restart, which rolls the files back only once the job has been restored. A failed
   * restart therefore leaves the files unchanged.
   */
  readonly args: readonly string[];
  /** The files that are skipped because other programs write to them. */
  readonly shared: readonly string[];
  /** Why no file can be rolled back, or empty. */
  readonly skipReason: string;
}

/**
 * Recreates the job's open files that have been deleted, because the restore would fail without them, and
 * plans the rollback of the other files.
 *
 * @param listOtherJobsFiles lists the files that other jobs read and write
 * @param diedByMs a Unix time by which the job had died; later changes were made by other programs
 */
export async function prepareFileRollback(
  agent: Pick<AgentContext, 'files' | 'table'>,
  { directory, manifest }: StoredCheckpoint,
  user: FileUser,
  listOtherJobsFiles: () => Promise<readonly string[]>,
  diedByMs: number,
): Promise<FileRollbackPlan> {
  const snapshot = await readFileSnapshot(directory);
  const { copied, skipReason } = snapshot;
  if (copied.length === 0) return { args: [], shared: [], skipReason };
  const copies = join(directory, READ_WRITE_DIRECTORY);
  const openFiles = copied.filter(({ isOpen }) => isOpen);
  const recreateArgs = openFiles.map(({ path, mode, sizeBytes }) => `${mode}:${sizeBytes}:${path}`);
  // CRIU will report any file that is still missing
  await agent.files.run(['recreate', formatUserArg(user), copies, ...recreateArgs]).catch(() => undefined);
  const currentlyShared = await findWrittenByOthers(
    agent,
    manifest.members,
    new Set(copied.map(({ path }) => path)),
  );
  const { args, shared } = excludeSharedFiles(snapshot, [
    ...currentlyShared,
    ...(await listOtherJobsFiles()),
  ]);
  return { args: [`copies=${copies}`, `changed-since=${Math.floor(diedByMs)}`, ...args], shared, skipReason };
}

/**
 * Splits a snapshot into the krg-restart arguments for the files to roll back, and the files to skip because
 * other programs write to them. Pure.
 */
export function excludeSharedFiles(
  { copied, absent, shared }: ReadWriteSnapshot,
  writtenByOthers: readonly string[],
): Pick<FileRollbackPlan, 'args' | 'shared'> {
  const skipped = new Set([...shared, ...writtenByOthers].map(databaseOf));
  const isSkipped = (path: string): boolean => skipped.has(databaseOf(path));
  return {
    args: [
      ...absent.flatMap((path) => (isSkipped(path) ? [] : `rollback=-1:0:${path}`)),
      ...copied.flatMap(({ path, mode }, copyIndex) =>
        isSkipped(path) ? [] : `rollback=${copyIndex}:${mode}:${path}`,
      ),
    ],
    shared: copied.flatMap(({ path, isOpen }) => (isOpen && isSkipped(path) ? path : [])),
  };
}

/**
 * Lists the files that the given jobs had open for reading and writing at their last checkpoints. A scan of
 * local processes would miss the files of jobs that ran on other nodes.
 */
export async function listReadWriteFilesOfJobs(
  store: JobStore,
  jobs: readonly JobRecord[],
): Promise<string[]> {
  const paths: string[] = [];
  for (const job of jobs)
    for (const { directory } of (await store.listCheckpoints(job)).slice(-1)) {
      // another job's damaged checkpoint must not block this job
      const snapshot = await readFileSnapshot(directory).catch(() => undefined);
      paths.push(...(snapshot?.copied ?? []).map(({ path }) => path));
    }
  return paths;
}
