// The messages about tasks between krgrun, the home and the node where one runs, and how a long one travels in
// chunks (proto/task.proto).
import { constants } from 'node:os';
import type { TaskChunk, TaskChunk__Output, TaskStart__Output } from '../../../proto';
import { appendChunk } from './chunk-buffer';
import { MEMORY_LIMIT_MESSAGE } from './task-memory';

/** From the home, in the order in which a node receives them. */
export type HostCommand =
  | 'prepare' // `start`: whether this node takes it
  | 'code' // `data`: the bundle, when it was asked for
  | 'ahead' // `data`: a sealed state from shortly before it will begin; answered by 'ready'
  // `data`: its sealed state, or what has changed since that (task/delta.ts); none: from the beginning
  | 'begin'
  | 'soon' // its state is wanted, and the one of the next 'due' may be what has changed since
  | 'due' // `stop`: its state is wanted, and whether it stands still after it
  | 'resume' // which ends that
  | 'hold' // `stop`: whether its output is read
  | 'end'; // `signal`: as if by this

/** From the node of a task to its home, and most of them on to krgrun. */
export type TaskEvent =
  | 'code' // the bundle is not here
  | 'ready' // for all that was sent before
  | 'refused' // `refusalKind`, `refusalCode`, `text`
  | 'began'
  | 'output' // `data`: what it wrote to its standard output
  | 'log' // `data`: the same of its standard error
  | 'progress' // `figure`: 0..1
  | 'late' // `figure`: so many ms ago its state was wanted
  // `data`, `outputBytes`, `stop`: sealed state, what it had written by then, and whether it stands still; to
  // krgrun the `data` alone, where it keeps them
  | 'checkpoint'
  | 'figures' // `cpuMs`, `rssBytes`
  | 'done' // its result was its last output
  | 'failed' // `figure`, `text`: exit status, and what it has not written itself
  | 'ended'; // `signal`: as it was asked

/** The first ones of krgrun. */
export type LaunchMessageKind =
  | 'state' // `data`: a sealed state to begin from, where there is one
  | 'launch'; // `start`, and `data`, the bundle

export interface TaskMessage {
  readonly kind: HostCommand | TaskEvent | LaunchMessageKind;
  readonly data?: Buffer;
  readonly start?: TaskStart__Output;
  readonly text?: string;
  readonly stop?: boolean;
  readonly signal?: string;
  readonly value?: number;
  readonly outputBytes?: number;
  readonly cpuMs?: number;
  readonly rssBytes?: number;
  readonly refusalKind?: string;
  readonly refusalCode?: string | undefined;
}

/** Takes a message about a task. False: the receiver is slow, and should get no more output for now. */
export type MessageHandler = (message: TaskMessage) => boolean | void;

const CHUNK_BYTES = 1 << 20; // a fourth of what gRPC takes at once by default

/** Sends a message, a long one in several chunks; returns what the last `send` returns. */
export function sendInChunks(send: (chunk: TaskChunk) => boolean, message: TaskMessage): boolean {
  const data = message.data ?? Buffer.alloc(0);
  let offset = 0;
  for (; data.length - offset > CHUNK_BYTES; offset += CHUNK_BYTES)
    send({ data: data.subarray(offset, offset + CHUNK_BYTES), more: true });
  return send({ ...message, data: data.subarray(offset) });
}

/** Puts the chunks of messages together again. */
export class ChunkReader {
  private parts: Buffer[] = [];
  private isClosed = false;
  /** Of a message that is not whole yet. */
  bufferedBytes = 0;

  /** `room`: how many bytes more it may take in. */
  constructor(
    private readonly receive: MessageHandler,
    private readonly freeBytes: () => number,
  ) {}

  /** Throws where there is no room for the chunk; nothing is kept or heard after that. */
  push({ more, data, start, kind, ...rest }: TaskChunk__Output): void {
    if (this.isClosed) return;
    if (data.length > this.freeBytes()) {
      this.close();
      throw new Error(MEMORY_LIMIT_MESSAGE);
    }
    appendChunk(this.parts, data);
    this.bufferedBytes += data.length;
    if (more) return;
    const [first = data] = this.parts;
    const payload = this.parts.length <= 1 ? first : Buffer.concat(this.parts, this.bufferedBytes);
    [this.parts, this.bufferedBytes] = [[], 0];
    this.receive({
      ...rest,
      kind: kind as TaskMessage['kind'],
      data: payload,
      ...(start === null ? {} : { start }),
    });
  }

  /** Nobody listens any more, though more may come. */
  close(): void {
    this.isClosed = true;
    [this.parts, this.bufferedBytes] = [[], 0];
  }
}

/**
 * The status of a task by its last message, as krgrun ends that is told the same (cli/standalone/task/task-proxy.ts).
 */
export function waitStatusOf({ kind, value = 0, signal }: TaskMessage): number {
  if (kind === 'ended') return constants.signals[signal as NodeJS.Signals];
  return kind === 'done' ? 0 : (value || 1) << 8;
}
