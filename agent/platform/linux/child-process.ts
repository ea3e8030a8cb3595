// Starts programs without the agent's own precedence (precedence.ts): what they become, or restore, is the
// users'.
import * as plain from 'node:child_process';
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { originalCgroupProcsFile, withOriginalOomScore } from './agent-priority';

// The shell puts itself where the agent was started, and becomes the program: from outside it could only be
// done when it has children already.
const ENTER_CGROUP_AND_EXEC = 'echo 0 >"$0" && exec "$@"';

/** As node:child_process has it. */
export const spawn = ((program: string, args: readonly string[], options: plain.SpawnOptions) => {
  const group = originalCgroupProcsFile();
  const [command, ...rest] =
    group === undefined
      ? [program, ...args]
      : ['/bin/sh', '-c', ENTER_CGROUP_AND_EXEC, group, program, ...args];
  return withOriginalOomScore(() => plain.spawn(command ?? program, rest, options));
}) as typeof plain.spawn;

/** Listens to the stderr of a child; the function returned gives what it has said so far. */
export function captureStderr(child: plain.ChildProcess): () => string {
  let output = '';
  child.stderr?.setEncoding('utf8').on('data', (text: string) => (output += text));
  return () => output.trim();
}

export type StreamName = 'stdin' | 'stdout' | 'stderr';

/** What a program is to have beside its arguments. */
export interface ProgramOptions {
  /** The streams that are wanted; the others lead nowhere. */
  readonly streams?: readonly StreamName[];
  /** Added to the agent's own variables. */
  readonly environment?: NodeJS.ProcessEnv;
  readonly ownSession?: boolean;
}

/** One of the two is null. */
export interface ProgramExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** A program that was started. It has the streams that were wanted. */
export interface Program {
  readonly stdin: Writable;
  readonly stdout: Readable;
  readonly stderr: Readable;
  readonly ended: Promise<ProgramExit>;
  /** Does nothing once it has ended. */
  readonly kill: (signal: NodeJS.Signals) => void;
}

/** Rejects with an error whose `code` says why there is no such program, such as ENOENT. */
export type StartProgram = (
  program: string,
  args: readonly string[],
  options: ProgramOptions,
) => Promise<Program>;

export const STREAM_NAMES: readonly StreamName[] = ['stdin', 'stdout', 'stderr'];

/** Starts a program by a fork of this process. */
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

/** To be called once, when there is a cheaper way than a fork of the agent (native/spawner.ts). */
export function setProgramStarter(replacement: StartProgram): void {
  starter = replacement;
}

/** Starts a program; what is wrong with its stdin is told by its end alone. */
export const startProgram: StartProgram = async (program, args, options) => {
  const started = await starter(program, args, options);
  if (options.streams?.includes('stdin') === true) started.stdin.on('error', () => undefined);
  return started;
};

const MAX_OUTPUT_BYTES = 1 << 20; // that are kept of what a program writes
const OUTPUT_DRAIN_TIMEOUT_MS = 500; // something that it started may keep its streams open

/** Keeps what comes; the function returned gives it. `tooMuch` is called when that is more than `most` bytes. */
function collect(stream: Readable, maxBytes: number, onOverflow: () => void): () => string {
  const chunks: Buffer[] = [];
  let size = 0;
  stream.on('data', (chunk: Buffer) => {
    size += chunk.length;
    if (size <= maxBytes) chunks.push(chunk);
    else onOverflow();
  });
  stream.on('error', () => undefined);
  return () => Buffer.concat(chunks).toString('utf8');
}

/** Resolves when all that a program wrote before it ended has come. */
async function drainOutput(streams: readonly Readable[]): Promise<void> {
  const open = streams.filter((stream) => !stream.readableEnded && !stream.destroyed);
  const all = Promise.all(open.map((stream) => once(stream, 'close')));
  let timer: NodeJS.Timeout | undefined;
  // An agent that was busy for so long reads first.
  const timeout = new Promise(
    (resolve) => (timer = setTimeout(() => setImmediate(resolve), OUTPUT_DRAIN_TIMEOUT_MS)),
  );
  await Promise.race([all, timeout]);
  clearTimeout(timer);
}

/**
 * Starts a program that goes into the background once it is ready, where it outlives the agent. Rejects with
 * what it wrote to stderr when it does not come up. `name`: what errors call it.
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
  if (code !== 0) throw new Error(readStderr().trim() || `${name} exited with status ${code ?? signal}`);
}

/** As node:child_process has it; for what ends soon and leaves nothing behind. */
export const execFileSync = ((...args: Parameters<typeof plain.execFileSync>) =>
  withOriginalOomScore(() => plain.execFileSync(...args))) as typeof plain.execFileSync;

/** A program did not end with 0. */
export class ProgramFailure extends Error {
  constructor(
    command: string,
    /** Its exit status; null: a signal has ended it. */
    readonly code: number | null,
    readonly stderr: string,
    /** It took too long or wrote too much. */
    readonly killed: boolean,
  ) {
    super(`Command failed: ${command}\n${stderr}`);
  }
}

/**
 * Runs a program to its end. Resolves with what it wrote; rejects with a ProgramFailure, or as startProgram does.
 * `timeout`: ms until it is ended by `killSignal`, as for one that writes more than `maxBuffer` bytes.
 */
export async function execFile(
  program: string,
  args: readonly string[],
  {
    timeout,
    killSignal = 'SIGTERM',
    maxBuffer = MAX_OUTPUT_BYTES,
  }: { readonly timeout: number; readonly killSignal?: NodeJS.Signals; readonly maxBuffer?: number },
): Promise<{ stdout: string; stderr: string }> {
  const { stdout, stderr, ended, kill } = await startProgram(program, args, {
    streams: ['stdout', 'stderr'],
  });
  let killed = false;
  const stop = (): void => {
    killed = true;
    kill(killSignal);
  };
  const timer = setTimeout(stop, timeout);
  const outputs = [stdout, stderr].map((stream) => collect(stream, maxBuffer, stop));
  const { code } = await ended;
  clearTimeout(timer);
  await drainOutput([stdout, stderr]);
  stdout.destroy();
  stderr.destroy();
  const [out = '', error = ''] = outputs.map((text) => text());
  if (code !== 0 || killed) throw new ProgramFailure([program, ...args].join(' '), code, error, killed);
  return { stdout: out, stderr: error };
}
