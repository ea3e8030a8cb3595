// Takes one periodic checkpoint of a job (a process tree with the capability SURVIVE) on the job's home node:
// enforces the user's disk quota, records the files that the job appends to, and then takes an ordinary
// checkpoint. Called by jobs.ts.
import { userOf, ok, refuse, type Refusal, type Result } from '../../../proto';
import type { Checkpoints } from '../checkpoints';
import { backUpOpenFiles } from '../../migration/home/open-file-backups';
import { readFileSnapshot } from '../read-write-files';
import { bytesOnDisk, findCheckpointAt, deleteCheckpoint } from '../store';
import { readTemporaryFilesNote } from '../temporary-files';
import { readStatus } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { SYSTEM_ACTOR } from '../../platform/native/may-signal';
import type { AgentContext } from '../../context';
import { findAppendedFiles, findAppendedFilesRemote, type AppendedFile } from './appended-files';
import type { JobRecord, JobStore } from './job-store';
import type { DiskCapacity } from '../disk-capacity';
import { ensureQuota } from './quota';

type Dependencies = Pick<
  AgentContext,
  'config' | 'fileServers' | 'files' | 'peers' | 'remoteTrees' | 'table'
>;

const TIMESTAMP_TOLERANCE_MS = 2000; // file times and process start times are imprecise
const RETAINED_VERSIONS = 2; // earlier checkpoints whose lists of appended files stay in the record

export interface JobCheckpointResult {
  readonly record: JobRecord;
  readonly downtimeMs: number;
  /** Warnings for the user, or empty. */
  readonly note: string;
}

/**
 * Checkpoints a job, and resolves when the checkpoint is durable. A failure harms neither the running job nor
 * its earlier checkpoints.
 */
export async function checkpointJob(
  agent: Dependencies,
  checkpoints: Pick<Checkpoints, 'checkpointAtHome'>,
  store: JobStore,
  record: JobRecord,
): Promise<Result<JobCheckpointResult>> {
  const { tree, comm, isRemote } = locateJob(agent, record);
  const last = (await store.listCheckpoints(record)).slice(-1);
  const quota = await ensureQuota(
    agent,
    store,
    record,
    isRemote ? await bytesOnDisk(last) : anonymousBytesOf(tree),
  );
  if (!quota.ok) return quota;
  const version = 1 + (last[0]?.manifest.version ?? 0);
  const retainedEntries = Object.entries(record.appended).filter(
    ([key]) => Number(key) >= version - RETAINED_VERSIONS,
  );
  const recordWithAppended = (appended: readonly AppendedFile[]): JobRecord => ({
    ...{ ...record, comm },
    appended: { ...Object.fromEntries(retainedEntries), [version]: appended },
  });
  const appended = isRemote ? [] : await findAppendedFiles(agent, tree);
  await store.write(recordWithAppended(appended));
  const temporarySinceMs = (record.startedMs ?? 0) - TIMESTAMP_TOLERANCE_MS;
  const givenCapacity = quota.value.capacity && { ...quota.value.capacity, temporarySinceMs };
  const result = await runCheckpoint(
    agent,
    checkpoints,
    record.pid,
    store.directoryOf(record),
    givenCapacity,
  );
  if (!result.ok) return result;
  const { directory, downtimeMs } = result.value;
  const finalAppended = isRemote ? await findAppendedFilesRemote(agent, record.pid, directory) : appended;
  const costMs = (record.costMs + downtimeMs) / 2;
  const { skipReason } = await readFileSnapshot(directory);
  const notes = [
    quota.value.note,
    skipReason && `overwritten files cannot be rolled back after a home node failure: ${skipReason}`,
    await readTemporaryFilesNote(directory),
  ];
  return ok({
    record: { ...recordWithAppended(finalAppended), costMs },
    downtimeMs,
    note: notes.filter(Boolean).join('; '),
  });
}

async function runCheckpoint(
  agent: Dependencies,
  checkpoints: Pick<Checkpoints, 'checkpointAtHome'>,
  pid: number,
  baseDirectory: string,
  capacity: DiskCapacity | undefined,
): Promise<Result<{ readonly directory: string; readonly downtimeMs: number }>> {
  const { refusal, downtimeMs, checkpoint } = await checkpoints.checkpointAtHome(
    { pid, directory: baseDirectory, kill: false, actor: SYSTEM_ACTOR, generation: 0 },
    capacity,
  );
  if (refusal) return { ok: false, error: refusal as Refusal };
  const directory = checkpoint?.directory ?? '';
  const missingFileReason = await preserveOpenFiles(agent, pid, directory);
  return missingFileReason === undefined
    ? ok({ directory, downtimeMs: Number(downtimeMs ?? 0) })
    : refuse('open-file-backup-failed', { error: missingFileReason });
}

// Backs up the files that a local job has open for writing, and deletes the checkpoint if that fails. For a
// remote job, the backup was already made before the checkpoint was committed.
async function preserveOpenFiles(
  agent: Dependencies,
  pid: number,
  directory: string,
): Promise<string | undefined> {
  if (agent.remoteTrees.findByProcess(pid) !== undefined) return undefined;
  const found = await findCheckpointAt(directory, 0);
  const missingFileReason = found.ok
    ? await backUpOpenFiles(agent, directory, userOf(found.value.manifest))
    : found.error.message;
  if (missingFileReason !== undefined && found.ok) await deleteCheckpoint(directory);
  return missingFileReason;
}

// Also returns the current command name, because a job can be registered while its process is still krgrun,
// which then executes the real program.
function locateJob(
  { remoteTrees, peers, table }: Dependencies,
  { pid, comm }: JobRecord,
): { readonly tree: readonly NodeProcess[]; readonly comm: string; readonly isRemote: boolean } {
  const remoteRecord = remoteTrees.findByProcess(pid)?.record;
  const process = table.byPid(pid);
  return {
    tree: process === undefined ? [] : table.treeOf(process),
    comm: remoteRecord?.comm ?? process?.stat.comm ?? comm,
    isRemote:
      remoteRecord !== undefined && (remoteRecord.node !== peers.self.id || remoteRecord.taint !== undefined),
  };
}

function anonymousBytesOf(tree: readonly NodeProcess[]): number {
  return tree.reduce((sum, { outerPid }) => sum + (readStatus(outerPid)?.anonymousBytes ?? 0), 0);
}
