// `krgrun --task`: runs a task, a JavaScript program that declares its state and migrates without CRIU. This
// module bundles the program into one file, submits the bundle to the agent, and then acts as the task's
// local proxy. The task has this process's PID, signals such as SIGINT are forwarded to the task, and this
// process exits with the task's status.
import { existsSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import type { TaskChunk__Output } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';
import type { Bundle } from '../../../task/bundle';
import { answerHelp, newCommand, parseArguments } from '../../in-agent/command-line';
import { socketPath } from '../connection';
import { addCheckpointOptions, addPlacementOptions, krgrunCommand } from './krgrun-command';
import { TaskCheckpoints } from './task-checkpoints';
import { persistCheckpoints, launchTask } from './task-client';
import { proxyTask } from './task-proxy';
import { prepareResume } from './task-resume';
import { TaskTitle } from './task-title';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { parseDuration } from '../../format/time';

const USAGE =
  'krgrun [--node NODE|--best|--home] [--checkpoint-every TIME] [--checkpoint-dir DIRECTORY [--restart]] --task FILE ARGS...';
const MIN_CHECKPOINT_MS = 100; // at a shorter interval, a task would do little but checkpoint
const MAX_CHECKPOINT_MS = 86_400_000;
const DEFAULT_CHECKPOINT_INTERVAL = '10s'; // used with --checkpoint-dir if no interval is given

interface TaskOptions {
  readonly file: string;
  readonly args: readonly string[];
  readonly node: string;
  /** Where the task starts if `node` is empty. */
  readonly placement: 'auto' | 'best' | 'home';
  /** The interval between periodic checkpoints. With 0, the state is captured only for migrations. */
  readonly checkpointMs: number;
  /** The directory in which checkpoints are also stored on disk. */
  readonly directory: string | undefined;
  /** Whether to resume from the checkpoint in `directory`. */
  readonly isRestart: boolean;
}

/**
 * Runs a task. Returns exit status 0 if the task returned normally, 2 for invalid arguments, and another
 * nonzero status if the task failed or was refused. If a signal terminates the task, the same signal
 * terminates this process.
 */
export async function krgrunTask(argv: readonly string[], terminal: Terminal): Promise<number> {
  const at = argv.indexOf('--task');
  const command = addCheckpointOptions(addPlacementOptions(newCommand('krgrun', '', terminal)));
  const done =
    answerHelp(krgrunCommand(terminal), argv.slice(0, at), terminal) ??
    parseArguments(command, argv.slice(0, at), terminal);
  if (done !== undefined) return done;
  const options = parseTaskOptions(command.opts(), argv.slice(at + 1));
  if (!options.ok) return reportRefusal(options.error, terminal);
  const prepared = await prepareLaunch(options.value);
  if (!prepared.ok) return reportRefusal(prepared.error, terminal);
  const { bundle, checkpoints, state } = prepared.value;
  const { file, args, node, placement, checkpointMs } = options.value;
  const title = new TaskTitle(file, args);
  const environment = Object.fromEntries(
    Object.entries(process.env).map(([name, value = '']) => [name, value]),
  );
  const start = {
    pid: process.pid, // a root agent asks the kernel instead
    file: basename(file),
    args: [...args],
    hash: bundle.hash,
    node,
    placement,
    checkpointMs,
    environment,
    directory: process.cwd(),
    directoryOwner: existsSync('.') ? statSync('.').uid : 0,
    key: checkpoints?.key ?? '',
  };
  const stream = launchTask(socketPath(), { start, code: bundle.code, state });
  if (checkpoints !== undefined) persistCheckpoints(stream, checkpoints, bundle.sourceHash, terminal);
  stream.on('data', ({ kind, value }: TaskChunk__Output) => kind === 'progress' && title.show(value));
  return proxyTask(stream, basename(file), terminal);
}

interface TaskFlags {
  readonly node?: string;
  readonly best?: boolean;
  readonly home?: boolean;
  readonly checkpointEvery?: string;
  readonly checkpointDir?: string;
  readonly restart?: boolean;
}

function parseTaskOptions(flags: TaskFlags, [file, ...args]: readonly string[]): Result<TaskOptions> {
  const { node = '', best, home, checkpointDir: directory, restart: isRestart = false } = flags;
  if (file === undefined || file.startsWith('-')) return refuse('task-file-missing', { usage: USAGE });
  if (isRestart && directory === undefined) return refuse('task-restart-without-directory');
  const checkpointMs = intervalOf(flags);
  return checkpointMs.ok
    ? ok({
        file,
        args,
        node,
        placement: placementOf(best, home),
        checkpointMs: checkpointMs.value,
        directory,
        isRestart,
      })
    : checkpointMs;
}

function intervalOf({
  checkpointDir,
  checkpointEvery = checkpointDir === undefined ? undefined : DEFAULT_CHECKPOINT_INTERVAL,
}: TaskFlags): Result<number> {
  if (checkpointEvery === undefined) return ok(0);
  const ms = parseDuration(checkpointEvery) ?? 0;
  return ms >= MIN_CHECKPOINT_MS && ms <= MAX_CHECKPOINT_MS
    ? ok(ms)
    : refuse('invalid-checkpoint-interval', { text: checkpointEvery });
}

function placementOf(best = false, home = false): TaskOptions['placement'] {
  if (best) return 'best';
  return home ? 'home' : 'auto';
}

interface PreparedLaunch {
  readonly bundle: Bundle;
  readonly checkpoints?: TaskCheckpoints;
  /** The checkpoint to resume from. */
  readonly state?: Buffer;
}

// Bundles the task and reads its checkpoint. The bundler is loaded lazily, so that a usage error does not pay for
// loading it.
async function prepareLaunch({ file, directory, isRestart }: TaskOptions): Promise<Result<PreparedLaunch>> {
  // oxlint-disable-next-line typescript/no-require-imports
  const bundling = require('../../../task/bundle') as typeof import('../../../task/bundle');
  try {
    const bundle = await bundling.bundleTask(file);
    if (directory === undefined) return ok({ bundle });
    const opened = TaskCheckpoints.open(directory, basename(file), isRestart);
    if (!opened.ok) return opened;
    const checkpoints = opened.value;
    const stored = checkpoints.read();
    if (stored === undefined) return ok({ bundle, checkpoints });
    const state = await prepareResume(stored, checkpoints.key, {
      ...bundle,
      releasedHashes: () => bundling.releasedBundleHashes(file),
    });
    return state.ok ? ok({ bundle, checkpoints, state: state.value }) : state;
  } catch (error) {
    if (error instanceof bundling.BundleError) return refuse('task-bundle-failed', { error: error.message });
    throw error;
  } finally {
    await bundling.stopBundler();
  }
}
