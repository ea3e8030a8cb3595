// Starts the agent's child processes. The children do not inherit the agent's privileged cgroup or its
// exemption from the OOM killer (agent-priority.ts), because they often execute or restore users' programs.
// The exception is a child of `execFileSync`, which stays in the agent's cgroup.
import * as plain from 'node:child_process';
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { originalCgroupProcsFile, withOriginalOomScore } from './agent-priority';

// A shell moves itself into the agent's original cgroup and then executes the program. If the agent moved the
// child after the spawn, the child might already have forked.
const ENTER_CGROUP_AND_EXEC = 'echo 0 >"$0" && exec "$@"';

/**
 * `spawn` from node:child_process, but the child gets the agent's original cgroup and OOM score. A write error
 * on the child's stdin does not end the agent; the exit status reports the failure.
 */
export const spawn = ((program: string, args: readonly string[], options: plain.SpawnOptions) => {
  const group = originalCgroupProcsFile();
  const [command, ...rest] =
    group === undefined
      ? [program, ...args]
      : ['/bin/sh', '-c', ENTER_CGROUP_AND_EXEC, group, program, ...args];
  const child = withOriginalOomScore(() => plain.spawn(command ?? program, rest, options));
  child.stdin?.on('error', () => undefined);
  // Until the failure of a spawn is reported, Node.js signals an unset PID, such as 0: the agent's own group.
  if (child.pid === undefined) child.kill = (): boolean => false;
  // Without free descriptors the child has no streams, so the caller may throw before it listens for the error.
  if (child.pid === undefined) child.on('error', () => undefined);
  return child;
}) as typeof plain.spawn;

/** Collects the stderr of a child. The returned function gives the output so far. */
export function captureStderr(child: plain.ChildProcess): () => string {
  let output = '';
  child.stderr?.setEncoding('utf8').on('data', (text: string) => (output += text));
  return () => output.trim();
}

export type StreamName = 'stdin' | 'stdout' | 'stderr';

/** Options for starting a program. */
export interface ProgramOptions {
  /** The standard streams to connect to pipes. The other streams are connected to /dev/null. */
  readonly streams?: readonly StreamName[];
  /** Variables to add to the agent's own environment. */
  readonly environment?: NodeJS.ProcessEnv;
  readonly ownSession?: boolean;
}

/** How a program ended. Exactly one of the two fields is null. */
export interface ProgramExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** A started program. Only the streams that `ProgramOptions.streams` requested may be used. */
export interface Program {
  readonly stdin: Writable;
  readonly stdout: Readable;
  readonly stderr: Readable;
  readonly ended: Promise<ProgramExit>;
  /** Does nothing after the program has exited. */
  readonly kill: (signal: NodeJS.Signals) => void;
}

/**
 * Starts a program. If the start fails, rejects with an error whose `code` is the errno name, such as ENOENT.
 */
export type StartProgram = (
  program: string,
  args: readonly string[],
  options: ProgramOptions,
) => Promise<Program>;

export const STREAM_NAMES: readonly StreamName[] = ['stdin', 'stdout', 'stderr'];

/** Starts a program by forking the agent. */
export const startByFork: StartProgram = async (program, args, options) => {
  const { streams = [], environment, ownSession } = options;
  const child = spawn(program, args, {
    stdio: STREAM_NAMES.map((name) => (streams.includes(name) ? 'pipe' : 'ignore')),
    env: { ...process.env, ...environment },
    detached: ownSession === true,
  });
  const { stdin, stdout, stderr } = child as plain.ChildProcessWithoutNullStreams;
  const ended = new Promise<ProgramExit>((resolve) =>
    child.once('exit', (code, signal) => resolve({ code, signal })),
  );
  await once(child, 'spawn');
  return { stdin, stdout, stderr, ended, kill: (signal) => void child.kill(signal) };
};

let starter = startByFork;

/**
 * Replaces the implementation behind `startProgram`. Called once, when a faster method than forking the agent
 * is available (agent/platform/native/spawner.ts).
 */
export function setProgramStarter(replacement: StartProgram): void {
  starter = replacement;
}

/** Starts a program. Write errors on its stdin are ignored, because the exit status reports any failure. */
export const startProgram: StartProgram = async (program, args, options) => {
  const started = await starter(program, args, options);
  if (options.streams?.includes('stdin') === true) started.stdin.on('error', () => undefined);
  return started;
};

const MAX_OUTPUT_BYTES = 1 << 20; // captured per stream
const OUTPUT_DRAIN_TIMEOUT_MS = 500; // a descendant of the program may keep the streams open

/**
 * Buffers up to `maxBytes` of a stream, and calls `onOverflow` for each chunk beyond that limit. The returned
 * function gives the buffered bytes.
 */
function collect(stream: Readable, maxBytes: number, onOverflow: () => void): () => Buffer {
  const chunks: Buffer[] = [];
  let size = 0;
  stream.on('data', (chunk: Buffer) => {
    size += chunk.length;
    if (size <= maxBytes) chunks.push(chunk);
    else onOverflow();
  });
  stream.on('error', () => undefined);
  return () => Buffer.concat(chunks);
}

/** Waits until the output of an exited program has been read, for at most `OUTPUT_DRAIN_TIMEOUT_MS`. */
async function drainOutput(streams: readonly Readable[]): Promise<void> {
  const open = streams.filter((stream) => !stream.readableEnded && !stream.destroyed);
  const all = Promise.all(open.map((stream) => once(stream, 'close')));
  let timer: NodeJS.Timeout | undefined;
  // setImmediate lets an agent that was blocked for the whole timeout read the pending output first.
  const timeout = new Promise(
    (resolve) => (timer = setTimeout(() => setImmediate(resolve), OUTPUT_DRAIN_TIMEOUT_MS)),
  );
  await Promise.race([all, timeout]);
  clearTimeout(timer);
}

/**
 * Starts a program that daemonizes once it is ready, and that outlives the agent. Rejects with the program's
 * stderr if the startup fails. `name` identifies the program in error messages.
 */
export async function startDaemon(
  name: string,
  [program = '', ...args]: readonly string[],
  environment: NodeJS.ProcessEnv = {},
): Promise<void> {
  const { stderr, ended } = await startProgram(program, args, {
    streams: ['stderr'],
    environment,
    ownSession: true,
  });
  const readStderr = collect(stderr, MAX_OUTPUT_BYTES, () => undefined);
  const { code, signal } = await ended;
  if (code !== 0) await drainOutput([stderr]);
  stderr.destroy();
  if (code !== 0)
    throw new Error(readStderr().toString().trim() || `${name} exited with status ${code ?? signal}`);
}

/**
 * `execFileSync` from node:child_process, with the agent's original OOM score. The child stays in the agent's
 * cgroup, so use this function only for short commands that leave no process behind.
 */
export const execFileSync = ((...args: Parameters<typeof plain.execFileSync>) =>
  withOriginalOomScore(() => plain.execFileSync(...args))) as typeof plain.execFileSync;

/** A program did not exit with status 0, or exceeded a limit of `execFile`. */
export class ProgramFailure extends Error {
  constructor(
    command: string,
    /** The exit status, or null if a signal killed the program. */
    readonly code: number | null,
    readonly stderr: string,
    /** The program was killed because it timed out or wrote too much output. */
    readonly killed: boolean,
  ) {
    super(`Command failed: ${command}\n${stderr}`);
  }
}

/** A program gets `killSignal` after `timeout` milliseconds, or after writing over `maxBuffer` bytes to a stream. */
export interface ExecLimits {
  readonly timeout: number;
  readonly killSignal?: NodeJS.Signals;
  readonly maxBuffer?: number;
}

/**
 * Runs a program to completion and resolves with its output. `stdoutBytes` is `stdout` before decoding.
 *
 * @throws {ProgramFailure} if the program fails or is killed. A failure to start rejects like `startProgram`.
 */
export async function execFile(
  program: string,
  args: readonly string[],
  {
    timeout,
    killSignal = 'SIGTERM',
    maxBuffer = MAX_OUTPUT_BYTES,
    environment,
    input,
  }: Pick<ProgramOptions, 'environment'> &
    ExecLimits & {
      /** The data for the program's stdin. */
      readonly input?: string | Buffer | undefined;
    },
): Promise<{ stdout: string; stdoutBytes: Buffer; stderr: string }> {
  const started = await startProgram(program, args, {
    streams: input === undefined ? ['stdout', 'stderr'] : ['stdin', 'stdout', 'stderr'],
    environment,
  });
  const { stdout, stderr, ended, kill } = started;
  if (input !== undefined) started.stdin.end(input);
  let killed = false;
  const stop = (): void => {
    killed = true;
    kill(killSignal);
  };
  const timer = setTimeout(stop, timeout);
  const [readStdout, readStderr] = [collect(stdout, maxBuffer, stop), collect(stderr, maxBuffer, stop)];
  const { code } = await ended;
  clearTimeout(timer);
  await drainOutput([stdout, stderr]);
  stdout.destroy();
  stderr.destroy();
  const [stdoutBytes, error] = [readStdout(), readStderr().toString()];
  if (code !== 0 || killed) throw new ProgramFailure([program, ...args].join(' '), code, error, killed);
  return { stdout: stdoutBytes.toString(), stdoutBytes, stderr: error };
}
