// Starts the process of a task and speaks to it, for the agent and for tests. Its caller decides when a
// checkpoint is due and where the task goes on.
import { spawn, type ChildProcess, type SpawnOptions } from 'node:child_process';
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { withHugePages } from './huge-pages';
import {
  encodeMessage,
  isValidRunnerMessage,
  MessageReader,
  MAX_RUNNER_JSON_BYTES,
  type FromRunner,
  type Message,
  type ToRunner,
} from './messages';

export interface RunnerOptions extends Pick<SpawnOptions, 'env' | 'detached'> {
  /** Another Node.js than ours. */
  readonly node?: string;
  /** A command that becomes the one behind it, as env(1) does. */
  readonly commandPrefix?: readonly string[];
  /** stdin, stdout and stderr of the task: as for spawn(). Ours, if not given. */
  readonly stdio?: readonly [
    'pipe' | 'ignore' | 'inherit' | number,
    'pipe' | 'ignore' | 'inherit' | number,
    'pipe' | 'ignore' | 'inherit' | number,
  ];
  /** How many bytes more may be taken from the process, asked for each checkpoint. Default 4 GiB. */
  readonly freeBytes?: () => number;
}

type RunnerEvents = { [Type in keyof FromRunner]: [FromRunner[Type]] } & {
  /** The process has ended and all it said was told; once, always. */
  exit: [code: number | null, signal: NodeJS.Signals | null];
};

/** One process with one task. Emits what messages.ts lists in FromRunner, and `exit`. */
export class TaskRunner extends EventEmitter<RunnerEvents> {
  readonly process: ChildProcess;
  private readonly channel: Socket;
  private readonly reader: MessageReader<FromRunner>;

  constructor({
    node = process.execPath,
    commandPrefix = [],
    stdio = ['inherit', 'inherit', 'inherit'],
    freeBytes,
    env = process.env,
    ...options
  }: RunnerOptions = {}) {
    super();
    const [program = node, ...args] = [...commandPrefix, node, join(__dirname, 'runner-main.js')];
    this.process = spawn(program, args, {
      ...options,
      env: withHugePages(env),
      stdio: [...stdio, 'pipe'],
    });
    this.channel = this.process.stdio[3] as Socket;
    this.reader = new MessageReader<FromRunner>(freeBytes, MAX_RUNNER_JSON_BYTES);
    this.channel.on('data', (chunk) =>
      this.parseMessages(chunk).forEach((message) => this.emitMessage(message)),
    );
    this.channel.on('error', () => undefined); // the process has ended, and `exit` says so
    this.process.on('error', (error) =>
      this.emit('failed', { message: error.message, stack: error.stack ?? '', began: false }),
    );
    this.process.on('close', (code, signal) => this.emit('exit', code, signal));
  }

  get pid(): number | undefined {
    return this.process.pid;
  }

  /** Of what is on its way, from the process and to it. */
  get bufferedBytes(): number {
    return this.reader.bufferedBytes + this.channel.writableLength;
  }

  /** Whether what it says is heard now, or waits in its process. */
  setReading(isReading: boolean): void {
    if (isReading) this.channel.resume();
    else this.channel.pause();
  }

  /** Once, and first. */
  load(program: ToRunner['load']): void {
    this.send({ type: 'load', ...program });
  }

  /** Brings most of a state before the task begins. */
  precopy(sealed: Buffer): void {
    this.send({ type: 'ahead', sealed });
  }

  /** From a state, from what has changed since the one that was brought ahead, or from the beginning. */
  begin(sealed?: Buffer): void {
    this.send({ type: 'begin', ...(sealed === undefined ? {} : { sealed }) });
  }

  /** load() and begin() in one. */
  start({ sealed, ...program }: ToRunner['load'] & ToRunner['begin']): void {
    this.load(program);
    this.begin(sealed);
  }

  /** Asks for a checkpoint; with `stop` the task stands still after it until resume() or leave(). */
  requestCheckpoint(reason: 'soon' | 'move' | 'periodic', stop = reason === 'move'): void {
    this.send({ type: 'due', reason, stop });
  }

  /** The task goes on here after all. */
  resume(): void {
    this.send({ type: 'resume' });
  }

  /** The task goes on elsewhere, and this process ends. */
  leave(): void {
    this.send({ type: 'leave' });
  }

  abort(signal: NodeJS.Signals, graceMs?: number): void {
    this.send({ type: 'abort', signal, ...(graceMs === undefined ? {} : { graceMs }) });
  }

  private send(message: Message<ToRunner>): void {
    for (const chunk of encodeMessage(message)) this.channel.write(chunk);
  }

  // A process that says what no runner says is one whose task took the channel over.
  private parseMessages(chunk: Buffer): Array<Message<FromRunner>> {
    try {
      const messages = this.reader.push(chunk);
      if (messages.every(isValidRunnerMessage)) return messages;
    } catch {
      // ended below
    }
    this.process.kill('SIGKILL');
    return [];
  }

  private emitMessage({ type, ...message }: Message<FromRunner>): void {
    (this.emit as (type: string, message: object) => boolean).call(this, type, message);
  }
}
