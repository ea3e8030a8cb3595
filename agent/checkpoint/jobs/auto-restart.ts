// Restarts a job (a periodically checkpointed process tree) from a checkpoint after its home node has
// rebooted, or after the job was lost. No user is involved, so the agent starts the restore itself, and the
// helper krg-job-streams holds the job's standard streams until somebody runs `krgadm attach`.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readlinkSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import type { Readable } from 'node:stream';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { ok, refuse, refused, type Result } from '../../../proto';
import { whyTooManyAppended } from '../../migration/home/appended-files';
import { recreateOpenFiles } from '../../migration/common/open-file-backups';
import { checkPathOwners } from '../../migration/common/path-owners';
import { removeCopyOnError, removeCopy } from '../../platform/criu/compressed-memory';
import { forceAppendMode } from '../../platform/criu/images';
import type { Restarts } from '../restarts';
import type { StoredCheckpoint, Manifest } from '../store';
import { readFileSnapshot } from '../read-write-files';
import { spawn } from '../../platform/linux/child-process';
import { decodeReplies } from '../../platform/linux/helper-calls';
import { attempt, readStat } from '../../platform/linux/proc/proc';
import { isRootHelperWith } from '../../platform/linux/proc/process-ref';
import { restartArguments, type RestartCommand } from '../../platform/native/restart-arguments';
import type { RestartEvent } from '../../platform/wire/control';
import type { AgentContext } from '../../context';
import { revalidateCredentials } from './accounts';
import {
  correctToFreeze,
  selectAppendedFiles,
  planTruncations,
  type AppendedFile,
  type OtherJobsFiles,
} from './appended-files';
import { findLostOutput, prepareFileRollback } from './file-rollback';
import type { JobRecord } from './job-store';

const REPORT_FD = 3; // the descriptor of the report (native/migration/common/restart-report.h)
const STREAM_HOLDER_PROGRAM = 'krg-job-streams';
const RESTART_PROGRAM = 'krg-restart';
const RESTART_TIMEOUT_MS = 600_000; // a file system may be mounted late during boot
const ID_HASH_DIGITS = 12; // a whole job ID could exceed the 107 bytes of a socket's path
const STANDARD_STREAMS = [0, 1, 2] as const;
const STREAM_NAMES = ['stdin', 'stdout', 'stderr'] as const;

/** Information about a job's files that is not stored in the checkpoint. */
export interface JobFiles {
  /** The files that the job had open for appending at the checkpoint. */
  readonly appended: readonly AppendedFile[];
  readonly listOtherJobsFiles: OtherJobsFiles;
  /** A Unix time by which the job had certainly died. Later changes to files were made by other programs. */
  readonly diedByMs: number;
  /** True if the job's user has chosen a restart without a rollback. */
  readonly keepsFiles?: boolean;
}

/** Returns the directory of the stream sockets and restore marks. */
export function jobsRunDirectory(runDirectory: string): string {
  return join(runDirectory, 'jobs');
}

/** Creates the directory of the stream sockets and restore marks. stream-access.ts explains the mode. */
export function makeJobsRunDirectory(runDirectory: string): void {
  mkdirSync(jobsRunDirectory(runDirectory), { recursive: true, mode: 0o700 });
}

/**
 * Returns the path of the socket through which new streams are attached to the job's krg-job-streams. The socket
 * keeps unread output after the job has exited, and the next holder at the same path takes that output over, so
 * the path is unique to the job. `krgadm attach` finds the socket by the PID and UID in its name.
 */
export function streamSocketPath(
  runDirectory: string,
  { id, pid }: Pick<JobRecord, 'id' | 'pid'>,
  uid: number,
): string {
  const idHash = createHash('sha256').update(id).digest('hex').slice(0, ID_HASH_DIGITS);
  return join(jobsRunDirectory(runDirectory), `${pid}.${uid}.${idHash}`);
}

/**
 * Returns the path of the mark that krg-restart creates once the job's next restore has succeeded. The mark
 * outlives the agent and the job, so that a job that finishes while no agent runs is not restarted again.
 */
export function restoreMarkPath(runDirectory: string, { id, restarts = 0 }: JobRecord): string {
  return join(jobsRunDirectory(runDirectory), `${id}.restored-${restarts}`);
}

/** Returns the start time of the restored root process, in ticks, or undefined if there is no mark. */
export function readRestoreMark(runDirectory: string, record: JobRecord): number | undefined {
  return attempt(() => Number(readlinkSync(restoreMarkPath(runDirectory, record))));
}

/** Returns whether a process is a krg-restart that performs the job's next restore, automatic or manual. */
export function isRestorerOf(outerPid: number, runDirectory: string, record: JobRecord): boolean {
  return (
    readStat(outerPid)?.comm === RESTART_PROGRAM &&
    isRootHelperWith(outerPid, `--mark=${restoreMarkPath(runDirectory, record)}`)
  );
}

/**
 * Restarts a job from a checkpoint. The job runs only if all files that it had open have been rolled back.
 *
 * @param job the job's ID, and the cgroup below which the job will run; by default, one of krg's
 * @returns notes for the user once the job runs, or a refusal if the restart failed or needs a person's
 *   decision
 */
export async function restartJob(
  agent: Pick<AgentContext, 'config' | 'files' | 'nativeDirectory' | 'table'>,
  restarts: Pick<Restarts, 'prepare'>,
  { manifest, directory }: StoredCheckpoint,
  { appended, listOtherJobsFiles, diedByMs, keepsFiles = false }: JobFiles,
  job: Pick<JobRecord, 'id' | 'cgroup'>,
): Promise<Result<string>> {
  const { user, pid } = manifest;
  if (user === null) return refuse('job-needs-root', { directory });
  const { skipReason } = await readFileSnapshot(directory);
  if (skipReason !== '' && !keepsFiles)
    return refuse('job-files-not-rolled-back', { pid, obstacle: skipReason });
  const credentials = await revalidateCredentials(agent.nativeDirectory, user, manifest.userName);
  if (!credentials.ok) return credentials;
  const prepared = await restarts.prepare(
    { manifest: { ...manifest, user: credentials.value }, directory },
    job.cgroup,
    'parents',
  );
  if (!prepared.ok) return prepared;
  const { images, plan } = prepared.value;
  const report = await removeCopyOnError(images, async () => {
    const overflow = keepsFiles ? undefined : whyTooManyAppended(directory);
    if (overflow !== undefined) return { obstacle: overflow };
    // The list is still that of the scan if the home node failed just after the checkpoint.
    const selected = await selectAppendedFiles(
      await correctToFreeze(directory, appended),
      listOtherJobsFiles,
    );
    forceAppendMode(
      images,
      new Set(selected.flatMap(({ path, isRedirection }) => (isRedirection ? path : []))),
    );
    const rollback = keepsFiles
      ? {}
      : {
          ...(await prepareFileRollback(
            agent,
            { manifest, directory },
            credentials.value,
            listOtherJobsFiles,
            diedByMs,
          )),
          truncations: planTruncations(selected, diedByMs),
        };
    // Without the copies, an old file could come back next to newer files that belong with it.
    if (skipReason === '') await recreateOpenFiles(agent, directory, credentials.value);
    const takeover = await checkPathOwners(agent, directory, credentials.value);
    if (takeover !== undefined) return takeover;
    const obstacle = keepsFiles ? undefined : await findLostOutput(agent, directory, credentials.value);
    return obstacle === undefined
      ? spawnRestart(agent, job.id, manifest, { ...plan, ...rollback })
      : { obstacle };
  });
  if (report === undefined) return refuse('job-restart-stalled');
  if (!Array.isArray(report)) {
    await removeCopy(images);
    return 'obstacle' in report ? refuse('job-files-not-rolled-back', { pid, ...report }) : refused(report);
  }
  // `images` is a temporary copy. krg-restart normally removes the copy, but may not have run.
  const outcome = summarizeReport(report, pid, keepsFiles);
  if (!outcome.ok) await removeCopy(images);
  return outcome;
}

function summarizeReport(report: readonly RestartEvent[], pid: number, keepsFiles: boolean): Result<string> {
  const notes = report.flatMap(({ note }) => note?.trim().split('\n') ?? []);
  if (report.some(({ isRunning }) => isRunning === true))
    return ok([...notes, ...(keepsFiles ? ['no file was rolled back'] : [])].join('; '));
  const [obstacle] = report.flatMap(({ rollbackObstacle }) => rollbackObstacle ?? []);
  if (obstacle !== undefined) return refuse('job-files-not-rolled-back', { pid, obstacle });
  return refuse('job-restart-failed', {
    error: notes.join('; ') || `process ${pid} exited during the restart`,
  });
}

// Returns the PIDs of the job's krg-job-streams processes.
function findStreamHolders(table: AgentContext['table'], socket: string): number[] {
  return table
    .all()
    .filter(
      ({ outerPid, stat }) =>
        stat.comm === STREAM_HOLDER_PROGRAM && isRootHelperWith(outerPid, `--socket=${socket}`),
    )
    .map(({ outerPid }) => outerPid);
}

/**
 * Returns true if a restart of the job is still running. That happens if an earlier agent started the
 * restart, or if this agent stopped waiting for the restart. A stream holder without a child only keeps unread
 * output, which the next holder takes over.
 */
export function isRestartInProgress(table: AgentContext['table'], socket: string): boolean {
  table.refresh();
  const holders = findStreamHolders(table, socket);
  return table.all().some(({ stat }) => holders.includes(stat.ppid));
}

/**
 * Returns whether the krg-job-streams of a restarted job was killed, which the job sees as EOF or SIGPIPE.
 * The holder leaves its socket behind only if the holder or the job's parent, krg-restart, was killed.
 */
export function wasStreamHolderKilled(table: AgentContext['table'], socket: string): boolean {
  if (!existsSync(socket)) return false;
  table.refresh();
  // Check the socket again, because the holder may just have exited normally.
  return findStreamHolders(table, socket).length === 0 && existsSync(socket);
}

// Resolves with krg-restart's report once the job runs or the restore has failed, or with undefined on a
// timeout.
async function spawnRestart(
  { config, nativeDirectory }: Pick<AgentContext, 'config' | 'nativeDirectory'>,
  id: string,
  { pid, uid, channels }: Manifest,
  plan: RestartCommand,
): Promise<RestartEvent[] | undefined> {
  const socket = streamSocketPath(config.paths.run, { id, pid }, uid);
  makeJobsRunDirectory(config.paths.run);
  const child = spawn(
    join(nativeDirectory, STREAM_HOLDER_PROGRAM),
    [
      `--socket=${socket}`,
      `--uid=${uid}`,
      ...streamKinds(channels).map((kind, stream) => `--${STREAM_NAMES[stream]}=${kind}`),
      '--',
      join(nativeDirectory, RESTART_PROGRAM),
      ...restartArguments({ ...plan, reportFd: REPORT_FD }),
    ],
    { stdio: ['ignore', 'ignore', 'ignore', 'pipe'], detached: true, cwd: '/' },
  );
  child.unref();
  const failed = new Promise<never>((_resolve, reject) => child.once('error', reject));
  const timeout = pause(RESTART_TIMEOUT_MS, undefined, { ref: false });
  const output = await Promise.race([failed, timeout, buffer(child.stdio[REPORT_FD] as Readable)]);
  return output && decodeReplies('RestartEvent', output);
}

type StreamKind = 'tty' | 'pipe' | 'sock' | 'none';

/**
 * Chooses the kinds of standard streams that krg-job-streams must create. krg-restart also connects the job's
 * other external pipes and terminals to these three streams, so a stream of the matching kind is added where
 * needed. Pure.
 */
export function streamKinds(channels: Manifest['channels']): StreamKind[] {
  const extraChannels = channels.filter(({ fd }) => fd > 2);
  const kinds = STANDARD_STREAMS.map((stream): StreamKind => {
    const channel = channels.find(({ fd, kind }) => fd === stream && kind !== 'file');
    if (channel !== undefined) return channel.kind as StreamKind;
    const wantedDirection = stream === 0 ? 'in' : 'out';
    return stream < 2 &&
      extraChannels.some(({ kind, direction }) => kind === 'pipe' && direction === wantedDirection)
      ? 'pipe'
      : 'none';
  });
  const needsTerminal = channels.some(({ kind }) => kind === 'tty') && !kinds.includes('tty');
  return needsTerminal
    ? kinds.map((kind, stream) => (stream === 2 && kind === 'none' ? 'tty' : kind))
    : kinds;
}
