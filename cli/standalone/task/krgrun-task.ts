// krgrun --task: makes one file of a program, hands it to the agent and stands for it, as a deputy does for a
// process that is away: its PID is the task's, what it is sent goes on to the task, and it ends as that ends.
import { basename } from 'node:path';
import { Option } from 'commander';
import type { TaskChunk__Output } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import { socketPath } from '../connection';
import { TaskCheckpoints } from './task-checkpoints';
import { persistCheckpoints, launchTask } from './task-client';
import { proxyTask } from './task-proxy';
import { TaskTitle } from './task-title';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { parseDuration } from '../../format/time';

const USAGE =
  'krgrun [--node NODE|--best|--home] [--checkpoint-every TIME] [--checkpoint-dir DIRECTORY [--restart]] --task FILE ARGS...';
const MIN_CHECKPOINT_MS = 100; // more often a task would do little else
const MAX_CHECKPOINT_MS = 86_400_000;
const DEFAULT_CHECKPOINT_INTERVAL = '10s'; // where a directory was named and no time

interface TaskOptions {
  readonly file: string;
  readonly args: readonly string[];
  readonly node: string;
  /** Where it begins when no node is named. */
  readonly placement: 'auto' | 'best' | 'home';
  /** 0: no state is kept but when it moves. */
  readonly checkpointMs: number;
  /** Where states are kept on disk, too. */
  readonly directory: string | undefined;
  /** It goes on from what is there. */
  readonly isRestart: boolean;
}

/**
 * Runs a task; the exit status is 0 when it returned, 1 when it failed or was refused, 2 for bad arguments. A
 * signal that ends it ends this process.
 */
export async function krgrunTask(argv: readonly string[], terminal: Terminal): Promise<number> {
  const at = argv.indexOf('--task');
  const command = newCommand(
    'krgrun',
    'Run a JavaScript or TypeScript task that can migrate to other nodes. See krgrun(1).',
    terminal,
  )
    .usage(USAGE.slice('krgrun '.length))
    .addOption(
      new Option(
        '--node <node>',
        'start on the given node (default: the local node, unless all its CPUs are busy)',
      ).conflicts(['best', 'home']),
    )
    .addOption(new Option('--best', 'start on the fastest available node').conflicts('home'))
    .option('--home', 'start on the local node')
    .option(
      '--checkpoint-every <time>',
      'checkpoint to the home node at this interval (such as 10s or 5m), to survive a remote node failure',
    )
    .option(
      '--checkpoint-dir <directory>',
      'also write checkpoints to this directory, to survive a home node failure (default interval: 10s)',
    )
    .option('--restart', 'resume from the checkpoint in --checkpoint-dir, if there is one');
  const done = parseArguments(command, argv.slice(0, at), terminal);
  if (done !== undefined) return done;
  const options = parseTaskOptions(command.opts(), argv.slice(at + 1));
  if (!options.ok) return reportRefusal(options.error, terminal);
  const bundle = await bundleOf(options.value.file);
  if (!bundle.ok) return reportRefusal(bundle.error, terminal);
  const { file, args, node, placement, checkpointMs, directory } = options.value;
  const checkpoints =
    directory === undefined
      ? ok(undefined)
      : TaskCheckpoints.open(directory, basename(file), options.value.isRestart);
  if (!checkpoints.ok) return reportRefusal(checkpoints.error, terminal);
  const title = new TaskTitle(file, args);
  const environment = Object.fromEntries(
    Object.entries(process.env).map(([name, value = '']) => [name, value]),
  );
  const start = {
    file: basename(file),
    args: [...args],
    hash: bundle.value.hash,
    node,
    placement,
    checkpointMs,
    environment,
    directory: process.cwd(),
    key: checkpoints.value?.key ?? '',
  };
  const stream = launchTask(socketPath(), {
    start,
    code: bundle.value.code,
    state: checkpoints.value?.read(),
  });
  if (checkpoints.value !== undefined) persistCheckpoints(stream, checkpoints.value, terminal);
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

// Loaded late: a typing error should not pay for it.
async function bundleOf(file: string): Promise<Result<{ readonly code: Buffer; readonly hash: string }>> {
  // oxlint-disable-next-line typescript/no-require-imports
  const bundling = require('../../../task/bundle') as typeof import('../../../task/bundle');
  try {
    return ok(await bundling.bundleTask(file));
  } catch (error) {
    if (error instanceof bundling.BundleError) return refuse('task-bundle-failed', { error: error.message });
    throw error;
  } finally {
    await bundling.stopBundler();
  }
}
