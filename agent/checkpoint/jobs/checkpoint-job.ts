// Takes one periodic checkpoint of a job (a process tree with the capability SURVIVE) on the job's home node:
// enforces the user's disk quota, records the files that the job appends to, and then takes an ordinary
// checkpoint. Called by jobs.ts.
import { isDeepStrictEqual } from 'node:util';
import { ok, type CheckpointReply, type Refusal, type Result } from '../../../proto';
import type { Checkpoints } from '../checkpoints';
import { readFileSnapshot } from '../read-write-files';
import { bytesOnDisk } from '../store';
import { readStatus } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { SYSTEM_ACTOR } from '../../platform/native/may-signal';
import type { AgentContext } from '../../context';
import {
  completeAppendedFiles,
  findAppendedFiles,
  findAppendedFilesRemote,
  type AppendedFile,
} from './appended-files';
import type { JobRecord, JobStore } from './job-store';
import { ensureQuota } from './quota';

type Dependencies = Pick<
  AgentContext,
  'config' | 'departureImages' | 'failpoints' | 'fileServers' | 'files' | 'peers' | 'remoteTrees' | 'table'
>;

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
  await store.write({ ...record, comm });
  const scanned = isRemote ? null : await findAppendedFiles(agent, tree);
  await store.writeAppended(record, version, scanned);
  await agent.failpoints.trigger('job-checkpoint-due');
  const reply = await checkpoints.checkpointAtHome(
    {
      pid: record.pid,
      directory: store.directoryOf(record),
      kill: false,
      actor: SYSTEM_ACTOR,
      generation: 0,
      isUserJob: record.uid !== 0,
      jobProcess: { outerPid: record.pid, startTicks: record.startTicks },
    },
    quota.value.capacity,
  );
  if (reply.refusal) return { ok: false, error: reply.refusal as Refusal };
  const downtimeMs = Number(reply.downtimeMs ?? 0);
  await agent.failpoints.trigger('job-checkpoint-stored');
  const appended = await listAppendedAtFreeze(agent, record.pid, reply.checkpoint, scanned);
  if (!isDeepStrictEqual(appended, scanned)) await store.writeAppended(record, version, appended);
  const costMs = (record.costMs + downtimeMs) / 2;
  const { skipReason } = await readFileSnapshot(reply.checkpoint?.directory ?? '');
  const notes = [
    quota.value.note,
    skipReason &&
      `the job will wait after a home node failure, because its files cannot be rolled back: ${skipReason}`,
  ];
  return ok({
    record: { ...record, comm, costMs },
    downtimeMs,
    note: notes.filter(Boolean).join('; '),
  });
}

// Ignores the scan before the checkpoint if the job has left home in between.
async function listAppendedAtFreeze(
  agent: Dependencies,
  pid: number,
  checkpoint: CheckpointReply['checkpoint'],
  scanned: readonly AppendedFile[] | null,
): Promise<readonly AppendedFile[]> {
  const { directory = '', node } = checkpoint ?? {};
  const isScanValid = scanned !== null && node === agent.peers.self.name;
  const listed = isScanValid ? scanned : await findAppendedFilesRemote(agent, pid, directory);
  return completeAppendedFiles(agent, pid, directory, listed);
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
    isRemote: remoteRecord !== undefined && remoteRecord.node !== peers.self.id,
  };
}

function anonymousBytesOf(tree: readonly NodeProcess[]): number {
  return tree.reduce((sum, { outerPid }) => sum + (readStatus(outerPid)?.anonymousBytes ?? 0), 0);
}
