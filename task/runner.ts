// Spawns and controls a runner, the child process that executes one task. A task is a JavaScript program that
// migrates by serializing its state. The agent and the tests use this module. The caller decides when to
// request checkpoints and where the task continues.
import { spawn, type ChildProcess, type SpawnOptions } from 'node:child_process';
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { withHugePages } from './huge-pages';
import {
  encodeMessage,
  acceptRunnerFields,
  MessageReader,
  MAX_RUNNER_JSON_BYTES,
  type FromRunner,
  type Message,
  type ToRunner,
} from './messages';
import { NO_INSPECTOR_FLAG } from '../proto/inspector-signal';

export interface RunnerOptions extends Pick<SpawnOptions, 'env' | 'detached'> {
  /** The Node.js executable; defaults to the current one. */
  readonly node?: string;
  /** A wrapper command that executes the rest of the command line, as env(1) does. */
  readonly commandPrefix?: readonly string[];
  /** Precedes the name of every environment variable, for a wrapper command that removes the prefix. */
  readonly variablePrefix?: string;
  /** The task's stdin, stdout and stderr, as for spawn(). Inherited by default. */
  readonly stdio?: readonly [
    'pipe' | 'ignore' | 'inherit' | number,
    'pipe' | 'ignore' | 'inherit' | number,
    'pipe' | 'ignore' | 'inherit' | number,
  ];
  /**
   * Returns how many more bytes may be buffered from the runner. Called for each checkpoint. The default is 4
   * GiB.
   */
  readonly freeBytes?: () => number;
}

type RunnerEvents = { [Type in keyof FromRunner]: [FromRunner[Type]] } & {
  /** The process has exited, and all its messages have been emitted. Emitted once, except after `discard`. */
  exit: [code: number | null, signal: NodeJS.Signals | null];
};

const ignoreError = (): void => undefined;

/** A handle on one runner process. Emits the FromRunner messages (messages.ts) as events, and `exit`. */
export class TaskRunner extends EventEmitter<RunnerEvents> {
  readonly process: ChildProcess;
  /** The number of writes that wait for the runner to read. */
  queuedWrites = 0;
  private readonly channel: Socket;
  private readonly reader: MessageReader<FromRunner>;

  constructor({
    node = process.execPath,
    commandPrefix = [],
    variablePrefix = '',
    stdio = ['inherit', 'inherit', 'inherit'],
    freeBytes,
    env = process.env,
    ...options
  }: RunnerOptions = {}) {
    super();
    const [program = node, ...args] = [
      ...commandPrefix,
      node,
      NO_INSPECTOR_FLAG,
      join(__dirname, 'runner-main.js'),
    ];
    this.process = spawn(program, args, {
      ...options,
      env: Object.fromEntries(
        Object.entries(withHugePages(env)).map(([name, value]) => [variablePrefix + name, value]),
      ),
      stdio: [...stdio, 'pipe'],
    });
    this.channel = this.process.stdio[3] as Socket;
    this.reader = new MessageReader<FromRunner>(freeBytes, MAX_RUNNER_JSON_BYTES, acceptRunnerFields);
    this.channel.on('data', (chunk: Buffer) =>
      this.parseMessages(chunk).forEach((message) => this.emitMessage(message)),
    );
    this.channel.on('error', ignoreError); // the process has died, which `exit` reports
    this.process.on('error', this.reportError).on('close', this.reportExit);
  }

  private readonly reportError = ({ message, stack = '' }: Error): boolean =>
    this.emit('failed', { message, stack, began: false });
  private readonly reportExit = (...status: RunnerEvents['exit']): boolean => this.emit('exit', ...status);

  /**
   * Kills the runner, closes its streams, and emits no further event. Afterwards nothing refers to this object and
   * its buffers, even if the runner outlives SIGKILL or a child of the runner holds the streams.
   */
  discard(): void {
    this.process.off('error', this.reportError).off('close', this.reportExit).on('error', ignoreError);
    // Just after a failed spawn, Node.js would signal an unset PID, such as 0: the caller's own group.
    if (this.pid !== undefined) this.process.kill('SIGKILL');
    for (const stream of this.process.stdio) stream?.removeAllListeners('data').destroy();
  }

  get pid(): number | undefined {
    return this.process.pid;
  }

  /** The bytes buffered for messages in both directions. */
  get bufferedBytes(): number {
    return this.reader.bufferedBytes + this.channel.writableLength;
  }

  /** Pauses or resumes reading the runner's messages, for backpressure. */
  setReading(isReading: boolean): void {
    if (isReading) this.channel.resume();
    else this.channel.pause();
  }

  /** Sends the program. Call once, before any other method. */
  load(program: ToRunner['load']): void {
    this.send({ type: 'load', ...program });
  }

  /** Sends a recent checkpoint before the task starts, so that begin() needs only a delta. */
  precopy(sealed: Buffer): void {
    this.send({ type: 'ahead', sealed });
  }

  /**
   * Starts the task from a checkpoint, from a delta against the pre-copied checkpoint, or from init() if
   * `sealed` is omitted.
   */
  begin(sealed?: Buffer): void {
    this.send({ type: 'begin', ...(sealed === undefined ? {} : { sealed }) });
  }

  /** Calls load() and begin(). */
  start({ sealed, ...program }: ToRunner['load'] & ToRunner['begin']): void {
    this.load(program);
    this.begin(sealed);
  }

  /** Requests a checkpoint. With `stop`, the task then pauses until resume() or leave(). */
  requestCheckpoint(reason: 'soon' | 'move' | 'periodic', stop = reason === 'move'): void {
    this.send({ type: 'due', reason, stop });
  }

  /** Resumes a paused task in this runner. */
  resume(): void {
    this.send({ type: 'resume' });
  }

  /** Ends the runner silently, because the task now runs elsewhere. */
  leave(): void {
    this.send({ type: 'leave' });
  }

  abort(signal: NodeJS.Signals, graceMs?: number): void {
    this.send({ type: 'abort', signal, ...(graceMs === undefined ? {} : { graceMs }) });
  }

  private send(message: Message<ToRunner>): void {
    for (const chunk of encodeMessage(message)) {
      this.queuedWrites++;
      this.channel.write(chunk, () => this.queuedWrites--);
    }
  }

  // Kills the runner if a message is invalid or too large, because the task's code may have taken over the
  // control socket.
  private parseMessages(chunk: Buffer): Array<Message<FromRunner>> {
    try {
      return this.reader.push(chunk);
    } catch {
      this.process.kill('SIGKILL');
      this.channel.destroy(); // a child of the runner may hold the other end
      return [];
    }
  }

  private emitMessage({ type, ...message }: Message<FromRunner>): void {
    (this.emit as (type: string, message: object) => boolean).call(this, type, message);
  }
}
