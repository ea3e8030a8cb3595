// Begins jobs again whose node has been started anew: without anybody who asks, as a child of the agent, and with
// streams that krg-job-streams keeps until somebody attaches others.
import { mkdirSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { Readable } from 'node:stream';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { ok, refuse, type Result } from '../../../proto';
import { recreateOpenFiles } from '../../migration/home/open-file-backups';
import { removeCopyOnError, removeCopy } from '../../platform/criu/compressed-memory';
import type { Restarts } from '../restarts';
import type { StoredCheckpoint, Manifest } from '../store';
import { findWriteAheadLogObstacle } from '../read-write-files';
import { restoreTemporaryFiles, readTemporaryFilesNote } from '../temporary-files';
import { writtenFiles } from '../../platform/criu/images';
import { spawn } from '../../platform/linux/child-process';
import { readArgs } from '../../platform/linux/proc/proc';
import type { AgentContext } from '../../context';
import { revalidateCredentials } from './accounts';
import { truncationArguments, type AppendedFile } from './appended-files';
import { prepareFileRollback } from './file-rollback';

const REPORT_FD = 3; // descriptor in which krg-restart says how it went
const STREAM_HOLDER_PROGRAM = 'krg-job-streams';
const RESTART_TIMEOUT_MS = 600_000; // a file system may be there late
const STANDARD_STREAMS = [0, 1, 2] as const;
const SUCCESS_PATTERN = /(?:^|\n)ok\n$/;

/** What is known of a job's files beside its save. */
export interface JobFiles {
  /** Those that it appended to when it was saved. */
  readonly appended: readonly AppendedFile[];
  /** Resolves with those that other jobs read and write. */
  readonly listOtherJobsFiles: () => Promise<readonly string[]>;
  /** Unix time by which it had died: what was changed since, others have changed. */
  readonly diedByMs: number;
}

/** Where the streams of the job with this PID are kept, for krg-job-streams to attach others. */
export function streamSocketPath(runDirectory: string, pid: number): string {
  return join(runDirectory, 'jobs', String(pid));
}

/**
 * Begins a saved job again. Resolves, when it runs, with what the user should know; refused where somebody has to
 * decide, or look.
 */
export async function restartJob(
  agent: Pick<AgentContext, 'config' | 'files' | 'nativeDirectory' | 'table'>,
  restarts: Pick<Restarts, 'prepare'>,
  { manifest, directory }: StoredCheckpoint,
  { appended, listOtherJobsFiles, diedByMs }: JobFiles,
): Promise<Result<string>> {
  const { user, pid } = manifest;
  if (user === null) return refuse('job-needs-root', { directory });
  const writeAhead = findWriteAheadLogObstacle(writtenPaths(directory));
  if (writeAhead !== undefined) return refuse('job-has-write-ahead-log', { obstacle: writeAhead, directory });
  const credentials = await revalidateCredentials(user, manifest.userName);
  if (!credentials.ok) return credentials;
  const prepared = await restarts.prepare({ manifest: { ...manifest, user: credentials.value }, directory });
  if (!prepared.ok) return prepared;
  const { images, args } = prepared.value;
  const temporary = await restoreTemporaryFiles(agent, images, credentials.value);
  if (!temporary.ok) {
    await removeCopy(images);
    return temporary;
  }
  const rollbackPlan = await removeCopyOnError(images, () =>
    prepareFileRollback(agent, { manifest, directory }, credentials.value, listOtherJobsFiles, diedByMs),
  );
  const report = await removeCopyOnError(images, async () => {
    await recreateOpenFiles(agent, directory, credentials.value);
    return spawnRestart(agent, manifest, [
      ...truncationArguments(directory, appended, diedByMs),
      ...rollbackPlan.args,
      ...args,
    ]);
  });
  if (report === undefined) return refuse('job-restart-stalled');
  if (!SUCCESS_PATTERN.test(report)) await removeCopy(images); // krg-restart may never have been there
  const reportText = report
    .replace(SUCCESS_PATTERN, '')
    .trim()
    .replaceAll(/^restart: /gm, '')
    .replaceAll('\n', '; ');
  if (!SUCCESS_PATTERN.test(report))
    return refuse('job-restart-failed', { error: reportText || `process ${pid} exited during the restart` });
  const shared = [
    ...appended.filter(({ isShared }) => isShared).map(({ path }) => path),
    ...rollbackPlan.shared,
  ];
  const sharedFilesNote =
    shared.length === 0 ? '' : `${shared.join(', ')}: not rolled back, because of other writers`;
  const skippedRollbackNote =
    rollbackPlan.skipReason === ''
      ? ''
      : `overwritten files were not rolled back: ${rollbackPlan.skipReason}`;
  return ok(
    [
      reportText,
      sharedFilesNote,
      skippedRollbackNote,
      temporary.value,
      await readTemporaryFilesNote(directory),
    ]
      .filter(Boolean)
      .join('; '),
  );
}

// Of a save that is damaged its checksums tell, and the one before is taken then.
function writtenPaths(checkpointDirectory: string): string[] {
  try {
    return writtenFiles(checkpointDirectory).map(({ path }) => path);
  } catch {
    return [];
  }
}

/** Whether that is still going on, begun by an agent that has ended, or has waited long enough. */
export function isRestartInProgress(
  { config, table }: Pick<AgentContext, 'config' | 'table'>,
  pid: number,
): boolean {
  const socket = `socket=${streamSocketPath(config.paths.run, pid)}`;
  return table
    .all()
    .some(
      ({ outerPid, uid, stat }) =>
        uid === 0 && stat.comm === STREAM_HOLDER_PROGRAM && readArgs(outerPid)[1] === socket,
    );
}

// Resolves with what krg-restart has said when the program runs, or has not come into being; undefined: nothing yet.
async function spawnRestart(
  { config, nativeDirectory }: Pick<AgentContext, 'config' | 'nativeDirectory'>,
  { pid, uid, channels }: Manifest,
  args: readonly string[],
): Promise<string | undefined> {
  const socket = streamSocketPath(config.paths.run, pid);
  mkdirSync(join(config.paths.run, 'jobs'), { recursive: true, mode: 0o755 });
  const child = spawn(
    join(nativeDirectory, STREAM_HOLDER_PROGRAM),
    [
      `socket=${socket}`,
      `uid=${uid}`,
      `streams=${streamKinds(channels).join(',')}`,
      '--',
      join(nativeDirectory, 'krg-restart'),
      `report=${REPORT_FD}`,
      ...args,
    ],
    { stdio: ['ignore', 'ignore', 'ignore', 'pipe'], detached: true, cwd: '/' },
  );
  child.unref();
  const failed = new Promise<never>((_resolve, reject) => child.once('error', reject));
  const timeout = pause(RESTART_TIMEOUT_MS, undefined, { ref: false });
  return Promise.race([failed, timeout, text(child.stdio[REPORT_FD] as Readable)]);
}

type StreamKind = 'tty' | 'pipe' | 'sock' | 'none';

/**
 * What krg-job-streams is to keep for the three standard streams. krg-restart gives a program's other pipes and terminals the
 * same, so there is one to give. Pure.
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
