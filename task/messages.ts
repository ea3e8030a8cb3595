// Messages between a runner and whoever started it: a length, JSON, and the bytes of its Buffers behind it.
// No v8 format: the agent must not deserialise what a process with a user's code wrote.

/**
 * Why a checkpoint is wanted. `start`: once, at the beginning, so that a state that cannot travel is found at
 * once. `soon`: a move is near, and the next checkpoint is to be what has changed since this one.
 */
export type CheckpointReason = 'start' | 'soon' | 'move' | 'periodic';

/** To the runner. */
export interface ToRunner {
  /**
   * First, and once: the program is evaluated, and waits. `name` is for stack traces. Answered by `ready`.
   */
  load: {
    readonly code: Buffer;
    readonly hash: string;
    readonly name?: string;
    readonly args: readonly string[];
    readonly generation: number;
    readonly key: Buffer;
  };
  /** A state from shortly before the task will begin. Answered by `ready`. */
  ahead: { readonly sealed: Buffer };
  /**
   * Once: the task goes on from `sealed`, which may be what has changed since `ahead` (change.ts); without
   * it, it begins with init(...args).
   */
  begin: { readonly sealed?: Buffer };
  /** A checkpoint is wanted. With `stop` the task stands still after it until `resume` or `leave`. */
  due: { readonly reason: 'soon' | 'move' | 'periodic'; readonly stop: boolean };
  /** The move did not come about: the task goes on here. */
  resume: Record<never, never>;
  /** The task goes on elsewhere: this process ends, with status 0 and without a word. */
  leave: Record<never, never>;
  /** The task shall end as by this signal; after `graceMs` (2000) it is not asked any more. */
  abort: { readonly signal: NodeJS.Signals; readonly graceMs?: number };
}

/** From the runner. */
export interface FromRunner {
  /** What was brought is here, and the program has been evaluated. */
  ready: Record<never, never>;
  /**
   * Program and state are here and whole, and the task begins to compute. `failed` with `began` false comes
   * in its place.
   */
  began: Record<never, never>;
  /**
   * `outputBytes` were written to stdout since the start, all of them before this state. `stopped`: it now
   * waits for `resume` or `leave`, and `sealed` may be what has changed since the checkpoint before.
   */
  checkpoint: {
    readonly sealed: Buffer;
    readonly outputBytes: number;
    readonly reason: CheckpointReason;
    readonly isStopped: boolean;
  };
  progress: { readonly fraction: number };
  /**
   * A checkpoint has been wanted for so long, and the task has not come to ctx.checkpoint(). Told after 1 s,
   * 2 s, 4 s and so on.
   */
  late: { readonly ms: number };
  log: { readonly text: string };
  /**
   * `result` is on stdout already, as it stands, with a newline; nothing was written for undefined, which is
   * '' here.
   */
  done: { readonly result: string; readonly outputBytes: number };
  /**
   * `began` is false when nothing of the task has run: the checkpoint is damaged, or from a newer Node.js.
   * `signal`: it ended as asked.
   */
  failed: {
    readonly message: string;
    readonly stack: string;
    readonly began: boolean;
    readonly signal?: NodeJS.Signals;
  };
}

const fieldsFromRunner: {
  readonly [Type in keyof FromRunner]: {
    readonly [Field in keyof FromRunner[Type]]: 'number' | 'string' | 'boolean' | 'object';
  };
} = {
  ready: {},
  began: {},
  checkpoint: { sealed: 'object', outputBytes: 'number', reason: 'string', isStopped: 'boolean' },
  progress: { fraction: 'number' },
  late: { ms: 'number' },
  log: { text: 'string' },
  done: { result: 'string', outputBytes: 'number' },
  failed: { message: 'string', stack: 'string', began: 'boolean' },
};

/** Whether a runner of ours would say this. The code of a user runs in its process and could say anything. */
export function isValidRunnerMessage(message: Readonly<Record<string, unknown>>): boolean {
  const { type } = message;
  if (typeof type !== 'string' || !Object.hasOwn(fieldsFromRunner, type)) return false;
  return Object.entries(fieldsFromRunner[type as keyof FromRunner]).every(([name, kind]) =>
    kind === 'object' ? Buffer.isBuffer(message[name]) : typeof message[name] === kind,
  );
}

export type Message<Map> = { [Type in keyof Map]: { readonly type: Type } & Map[Type] }[keyof Map];

const MAX_JSON_BYTES = 16 * 2 ** 20; // arguments; states travel as bytes
/**
 * Of what a runner says: it is large texts, and those are cut. Read, it can be thirty times as much, and in the
 * agent.
 */
export const MAX_RUNNER_JSON_BYTES = 2 ** 20;
const MAX_TEXT_LENGTH = 50_000; // characters, of which one can take six bytes

/** A message of a runner with its texts cut to what whoever started it takes. */
export function truncateTexts<Payload extends object>(message: Payload): Payload {
  const truncate = (value: unknown): unknown =>
    typeof value === 'string' ? value.slice(0, MAX_TEXT_LENGTH) : value;
  return Object.fromEntries(
    Object.entries(message).map(([name, value]) => [name, truncate(value)]),
  ) as Payload;
}

/** The pieces of one message, to be written one after the other. */
export function encodeMessage(message: { readonly type: string }): Buffer[] {
  const fields: Array<[string, unknown]> = Object.entries(message);
  const blobs = fields.filter((entry): entry is [string, Buffer] => Buffer.isBuffer(entry[1]));
  const rest = Object.fromEntries(fields.filter(([, value]) => !Buffer.isBuffer(value)));
  const json = Buffer.from(JSON.stringify([rest, blobs.map(([name, { length }]) => [name, length])]));
  const length = Buffer.alloc(4);
  length.writeUInt32LE(json.length);
  return [Buffer.concat([length, json]), ...blobs.map(([, blob]) => blob)];
}

type PendingRead = { readonly bytes: Buffer; readonly onFilled: (bytes: Buffer) => void };

/** Puts messages together however their bytes were cut. Throws for what no runner of ours would say. */
export class MessageReader<Map> {
  private pendingRead: PendingRead;
  private filledBytes = 0;
  private readonly complete: Array<Message<Map>> = [];
  /** Of a message that is not whole yet. */
  bufferedBytes = 0;

  /** `room`: how many bytes more it may take in. `mostJson`: how much of a message may be JSON. */
  constructor(
    private readonly freeBytes = () => 4 * 2 ** 30,
    private readonly maxJsonBytes = MAX_JSON_BYTES,
  ) {
    this.pendingRead = this.expectLength();
  }

  push(chunk: Buffer): Array<Message<Map>> {
    for (let offset = 0; offset < chunk.length || this.filledBytes === this.pendingRead.bytes.length;) {
      const { bytes, onFilled } = this.pendingRead;
      const copied = chunk.copy(bytes, this.filledBytes, offset);
      offset += copied;
      this.filledBytes += copied;
      if (this.filledBytes < bytes.length) break;
      this.filledBytes = 0;
      onFilled(bytes);
    }
    return this.complete.splice(0);
  }

  private expectLength(): PendingRead {
    return {
      bytes: Buffer.alloc(4),
      onFilled: (bytes) => {
        const expectLength = bytes.readUInt32LE();
        if (expectLength > this.maxJsonBytes)
          throw new Error(`invalid message length: ${expectLength} bytes (limit ${this.maxJsonBytes})`);
        this.pendingRead = {
          bytes: Buffer.allocUnsafe(expectLength),
          onFilled: (parseJson) => this.parseJson(parseJson),
        };
      },
    };
  }

  private parseJson(bytes: Buffer): void {
    const [message, blobs] = JSON.parse(bytes.toString()) as [
      Record<string, unknown>,
      ReadonlyArray<readonly [string, number]>,
    ];
    const expectBlob = (index: number): void => {
      const [name, expectLength] = blobs[index] ?? [];
      if (name === undefined || expectLength === undefined) {
        this.complete.push(message as Message<Map>);
        this.bufferedBytes = 0;
        this.pendingRead = this.expectLength();
        return;
      }
      if (!(expectLength >= 0 && expectLength <= this.freeBytes()))
        throw new Error(`invalid length of field ${name}: ${expectLength} bytes (limit ${this.freeBytes()})`);
      this.bufferedBytes += expectLength;
      this.pendingRead = {
        bytes: Buffer.allocUnsafeSlow(expectLength),
        onFilled: (blob) => {
          message[name] = blob;
          expectBlob(index + 1);
        },
      };
    };
    expectBlob(0);
  }
}
