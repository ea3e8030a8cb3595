// The messages about a task between krgrun, the task's home node and the node that runs the task, and the
// chunking of large messages (proto/task.proto). A task is a JavaScript program that migrates by serializing
// its state into a signed checkpoint. The comment on each message kind names the TaskMessage fields that the
// kind uses.
import { constants } from 'node:os';
import type { TaskChunk, TaskChunk__Output, TaskStart__Output } from '../../../proto';
import { detachedBytes } from '../../../proto/detach';
import { appendChunk } from './chunk-buffer';
import { MEMORY_LIMIT_MESSAGE, QUEUED_MESSAGE_BYTES } from './task-memory';

/** Messages from the home node to the node that runs the task, in their usual order. */
export type HostCommand =
  | 'prepare' // `start`: asks the node to accept the task
  | 'code' // `data`: the program bundle, if the node requested it
  | 'ahead' // `data`: a recent checkpoint, for pre-copy; the reply is 'ready'
  // `data`: the checkpoint to start from, or a delta against the pre-copied checkpoint (task/delta.ts); empty
  // for a new task
  | 'begin'
  | 'soon' // requests a checkpoint; the next 'due' may then return a delta
  | 'due' // requests a checkpoint; `stop`: whether the task pauses afterwards
  | 'resume' // resumes a paused task
  | 'hold' // `stop`: whether to stop reading the task's output
  | 'end'; // `signal`: ends the task as if by this signal

/** Messages from the node that runs the task to the home node, which forwards some of them to krgrun. */
export type TaskEvent =
  | 'code' // requests the program bundle
  | 'ready' // the reply to 'prepare' or 'ahead'
  | 'refused' // `refusalKind`, `refusalCode`, `text`; `value`: the node's load, if that was too high
  | 'began'
  | 'output' // `data`: standard output
  | 'log' // `data`: standard error
  | 'progress' // `value`: a fraction from 0 to 1
  | 'late' // `value`: milliseconds since the overdue checkpoint was requested
  // `data`: the signed checkpoint; `outputBytes`: the output written before the checkpoint; `stop`: whether
  // the task is now paused. A krgrun that saves checkpoints receives only `data`.
  | 'checkpoint'
  | 'figures' // `cpuMs`, `rssBytes`
  | 'done' // the task succeeded, and the result was the last output
  | 'failed' // `value`: the exit status; `text`: an error that the task has not printed
  | 'ended'; // `signal`: the task ended on request

/** The first messages from krgrun to the home node. */
export type LaunchMessageKind =
  | 'state' // `data`: a signed checkpoint to resume from; optional
  | 'launch'; // `start`: the launch description; `data`: the program bundle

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

/**
 * Receives a message about a task. Returning false applies backpressure: the sender should pause the output.
 */
export type MessageHandler = (message: TaskMessage) => boolean | void;

const CHUNK_BYTES = 1 << 20; // a quarter of gRPC's default message size limit
const EMPTY = Buffer.alloc(0);

/** The writing side of a gRPC stream. */
export interface ChunkStream {
  readonly writable: boolean;
  write(chunk: TaskChunk, onSent?: () => void): boolean;
}

/** Splits messages into chunks, and measures the memory of the messages that the receiver has not read. */
export class ChunkWriter {
  /** The data of the unsent messages, with the number of those messages. Each chunk keeps the whole buffer. */
  private readonly unsent = new Map<Buffer, number>();
  private totalBytes = 0;

  constructor(private readonly stream: ChunkStream) {}

  /** Returns false if the sender should pause (backpressure). Drops the message if the stream has ended. */
  send(message: TaskMessage): boolean {
    const { stream } = this;
    const data = message.data ?? EMPTY;
    if (!stream.writable) return true;
    this.count(data, 1);
    let offset = 0;
    for (; data.length - offset > CHUNK_BYTES; offset += CHUNK_BYTES)
      stream.write({ data: data.subarray(offset, offset + CHUNK_BYTES), more: true });
    return stream.write({ ...message, data: data.subarray(offset) }, () => this.count(data, -1));
  }

  /** Returns the size of the unsent messages, without the buffers that the caller has `counted` already. */
  unsentBytes(counted: ReadonlySet<Buffer> = new Set()): number {
    return [...counted].reduce(
      (sum, data) => sum - (this.unsent.has(data) ? data.length : 0),
      this.totalBytes,
    );
  }

  private count(data: Buffer, change: 1 | -1): void {
    const before = this.unsent.get(data) ?? 0;
    const after = before + change;
    if (after === 0) this.unsent.delete(data);
    else this.unsent.set(data, after);
    this.totalBytes += change * (QUEUED_MESSAGE_BYTES + (before === 0 || after === 0 ? data.length : 0));
  }
}

/** Reassembles messages from chunks. */
export class ChunkReader {
  private parts: Buffer[] = [];
  private isClosed = false;
  /** The size of the partially received message. */
  bufferedBytes = 0;

  /** @param freeBytes returns how many more bytes the reader may buffer */
  constructor(
    private readonly receive: MessageHandler,
    private readonly freeBytes: () => number,
  ) {}

  /** Adds a chunk. If the chunk exceeds the memory quota, closes the reader and throws. */
  push({ more, data, start, kind, ...rest }: TaskChunk__Output): void {
    if (this.isClosed) return;
    if (data.length > this.freeBytes()) {
      this.close();
      throw new Error(MEMORY_LIMIT_MESSAGE);
    }
    appendChunk(this.parts, detachedBytes(data));
    this.bufferedBytes += data.length;
    if (more) return;
    const [first = EMPTY] = this.parts;
    const payload = this.parts.length <= 1 ? first : Buffer.concat(this.parts, this.bufferedBytes);
    [this.parts, this.bufferedBytes] = [[], 0];
    this.receive({
      ...rest,
      kind: kind as TaskMessage['kind'],
      data: payload,
      ...(start === null ? {} : { start }),
    });
  }

  /** Drops the buffered data and ignores all further chunks. */
  close(): void {
    this.isClosed = true;
    [this.parts, this.bufferedBytes] = [[], 0];
  }
}

/**
 * Converts a task's final message to a wait(2) status. The status matches how krgrun exits on the same
 * message (cli/standalone/task/task-proxy.ts).
 */
export function waitStatusOf({ kind, value = 0, signal }: TaskMessage): number {
  if (kind === 'ended') return constants.signals[signal as NodeJS.Signals];
  return kind === 'done' ? 0 : (value || 1) << 8;
}
