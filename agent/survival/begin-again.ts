// Begins jobs again whose node has been started anew: without anybody who asks, as a child of the agent, and with
// streams that krg-job keeps until somebody attaches others.
import { mkdirSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { Readable } from 'node:stream';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { ok, legacyRefuse, type Result } from '../../proto';
import { makeOpenFiles } from '../migration/home/open-files';
import { orRemoveCopy, removeCopy } from '../criu/packed-memory';
import type { Restarts } from '../checkpoint/restarts';
import type { Found, Manifest } from '../checkpoint/store';
import { writeAheadReason } from '../checkpoint/rewritten-files';
import { restoreTemporaryFiles, temporaryNote } from '../checkpoint/temporary-files';
import { writtenFiles } from '../criu/images';
import { spawn } from '../linux/child-process';
import { readArgs } from '../linux/proc/proc';
import type { Machine } from '../units/machine';
import { rightsLeft } from './accounts';
import { cuttingLines, type AppendedFile } from './appended-files';
import { preparePuttingBack } from './put-back';

const REPORT = 3; // descriptor in which krg-restart says how it went
const KEEPER = 'krg-job';
const LIMIT_MS = 600_000; // a file system may be there late
const STANDARD_STREAMS = [0, 1, 2] as const;
const BEGUN = /(?:^|\n)ok\n$/;

/** What is known of a job's files beside its save. */
export interface JobFiles {
  /** Those that it appended to when it was saved. */
  readonly appended: readonly AppendedFile[];
  /** Resolves with those that other jobs read and write. */
  readonly ofOtherJobs: () => Promise<readonly string[]>;
  /** Unix time by which it had died: what was changed since, others have changed. */
  readonly diedByMs: number;
}

/** Where the streams of the job with this PID are kept, for krg-job to attach others. */
export function streamsOf(run: string, pid: number): string {
  return join(run, 'jobs', String(pid));
}

/**
 * Begins a saved job again. Resolves, when it runs, with what the user should know; refused where somebody has to
 * decide, or look.
 */
export async function beginAgain(
  agent: Pick<Machine, 'config' | 'files' | 'nativeDirectory' | 'table'>,
  restarts: Pick<Restarts, 'prepare'>,
  { manifest, directory }: Found,
  { appended, ofOtherJobs, diedByMs }: JobFiles,
): Promise<Result<string>> {
  const { user, pid } = manifest;
  if (user === null)
    return legacyRefuse(
      'not-permitted',
      `it has the rights of root, or of several users: root can begin it again with restart ${directory}`,
    );
  const writeAhead = writeAheadReason(writtenPaths(directory));
  if (writeAhead !== undefined)
    return legacyRefuse(
      'cannot-move',
      `${writeAhead}: root can begin it all the same with restart ${directory}`,
    );
  const rights = await rightsLeft(user, manifest.userName);
  if (!rights.ok) return rights;
  const prepared = await restarts.prepare({ manifest: { ...manifest, user: rights.value }, directory });
  if (!prepared.ok) return prepared;
  const { images, words } = prepared.value;
  const temporary = await restoreTemporaryFiles(agent, images, rights.value);
  if (!temporary.ok) {
    await removeCopy(images);
    return temporary;
  }
  const back = await orRemoveCopy(images, () =>
    preparePuttingBack(agent, { manifest, directory }, rights.value, ofOtherJobs, diedByMs),
  );
  const said = await orRemoveCopy(images, async () => {
    await makeOpenFiles(agent, directory, rights.value);
    return run(agent, manifest, [...cuttingLines(directory, appended, diedByMs), ...back.lines, ...words]);
  });
  if (said === undefined)
    return legacyRefuse(
      'busy',
      'it is being begun again: its files are not there yet, or its disk does not answer',
    );
  if (!BEGUN.test(said)) await removeCopy(images); // krg-restart may never have been there
  const sentences = said
    .replace(BEGUN, '')
    .trim()
    .replaceAll(/^restart: /gm, '')
    .replaceAll('\n', '; ');
  if (!BEGUN.test(said)) return legacyRefuse('failed', sentences || `${pid} ended as it began`);
  const shared = [...appended.filter(({ isShared }) => isShared).map(({ path }) => path), ...back.shared];
  const left = shared.length === 0 ? '' : `${shared.join(', ')}: left as it is, since others write to it`;
  const all = back.whyNot === '' ? '' : `what it has written over is left as it is: ${back.whyNot}`;
  return ok(
    [sentences, left, all, temporary.value, await temporaryNote(directory)].filter(Boolean).join('; '),
  );
}

// Of a save that is damaged its checksums tell, and the one before is taken then.
function writtenPaths(save: string): string[] {
  try {
    return writtenFiles(save).map(({ path }) => path);
  } catch {
    return [];
  }
}

/** Whether that is still going on, begun by an agent that has ended, or has waited long enough. */
export function isBeginning({ config, table }: Pick<Machine, 'config' | 'table'>, pid: number): boolean {
  const socket = `socket=${streamsOf(config.paths.run, pid)}`;
  return table
    .all()
    .some(({ hostPid, uid, stat }) => uid === 0 && stat.comm === KEEPER && readArgs(hostPid)[1] === socket);
}

// Resolves with what krg-restart has said when the program runs, or has not come into being; undefined: nothing yet.
async function run(
  { config, nativeDirectory }: Pick<Machine, 'config' | 'nativeDirectory'>,
  { pid, uid, channels }: Manifest,
  words: readonly string[],
): Promise<string | undefined> {
  const socket = streamsOf(config.paths.run, pid);
  mkdirSync(join(config.paths.run, 'jobs'), { recursive: true, mode: 0o755 });
  const child = spawn(
    join(nativeDirectory, KEEPER),
    [
      `socket=${socket}`,
      `uid=${uid}`,
      `streams=${streamKinds(channels).join(',')}`,
      '--',
      join(nativeDirectory, 'krg-restart'),
      `report=${REPORT}`,
      ...words,
    ],
    { stdio: ['ignore', 'ignore', 'ignore', 'pipe'], detached: true, cwd: '/' },
  );
  child.unref();
  const failed = new Promise<never>((_resolve, reject) => child.once('error', reject));
  const late = pause(LIMIT_MS, undefined, { ref: false });
  return Promise.race([failed, late, text(child.stdio[REPORT] as Readable)]);
}

type StreamKind = 'tty' | 'pipe' | 'sock' | 'none';

/**
 * What krg-job is to keep for the three standard streams. krg-restart gives a program's other pipes and terminals the
 * same, so there is one to give. Pure.
 */
export function streamKinds(channels: Manifest['channels']): StreamKind[] {
  const others = channels.filter(({ fd }) => fd > 2);
  const kinds = STANDARD_STREAMS.map((stream): StreamKind => {
    const own = channels.find(({ fd, kind }) => fd === stream && kind !== 'file');
    if (own !== undefined) return own.kind as StreamKind;
    const wanted = stream === 0 ? 'in' : 'out';
    return stream < 2 && others.some(({ kind, direction }) => kind === 'pipe' && direction === wanted)
      ? 'pipe'
      : 'none';
  });
  const needsTerminal = channels.some(({ kind }) => kind === 'tty') && !kinds.includes('tty');
  return needsTerminal
    ? kinds.map((kind, stream) => (stream === 2 && kind === 'none' ? 'tty' : kind))
    : kinds;
}
