// Gives a job whose home has died the files that it read and wrote as they were when it was saved. What others write to
// as well is left, with the journals that belong to it.
import { join } from 'node:path';
import { databaseOf, readFileSnapshot, type ReadWriteSnapshot } from '../read-write-files';
import { READ_WRITE_DIRECTORY, type StoredCheckpoint } from '../store';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { findWrittenByOthers } from '../../migration/home/appended-files';
import { formatUserArg } from '../../migration/home/open-file-backups';
import type { AgentContext } from '../../context';
import type { JobRecord, JobStore } from './job-store';

/** How a job's files are put back. */
export interface FileRollbackPlan {
  /** Arguments of krg-restart, which does it when the job is there: one that does not come back leaves them as they are. */
  readonly args: readonly string[];
  /** Files that others write to. */
  readonly shared: readonly string[];
  /** Why all are left; empty: they are not. */
  readonly skipReason: string;
}

/**
 * Makes those again that are gone, without which it is not begun, and plans the rest. `ofOtherJobs`: resolves with the
 * files that those read and write. `diedByMs`: Unix time by which it had died: what was changed since, others have changed.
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
  await agent.files.run(['recreate', formatUserArg(user), copies, ...recreateArgs]).catch(() => undefined); // CRIU says what is missing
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

/** Which files krg-restart is told of, and which are left, where others write to `theirs`. Pure. */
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

/** What these jobs read and wrote at their last saves: of those that were away no process told that. */
export async function listReadWriteFilesOfJobs(
  store: JobStore,
  jobs: readonly JobRecord[],
): Promise<string[]> {
  const paths: string[] = [];
  for (const job of jobs)
    for (const { directory } of (await store.listCheckpoints(job)).slice(-1)) {
      const snapshot = await readFileSnapshot(directory).catch(() => undefined); // its damage is not this job's
      paths.push(...(snapshot?.copied ?? []).map(({ path }) => path));
    }
  return paths;
}
