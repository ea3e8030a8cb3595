// The protocol between the agent and a runner, the child process that executes one task. A task is a
// JavaScript program that migrates by serializing its state into a signed checkpoint (the `sealed` fields).
//
// A message consists of a 32-bit length, JSON, and the raw bytes of the message's Buffers. The protocol
// avoids V8's serialization format, because the agent must not deserialize data from a process that runs a
// user's code.

/**
 * Why a checkpoint is requested:
 *
 * - `start`: once, when the task starts with init(), to detect an unserializable state early
 * - `soon`: a migration is imminent, and the next checkpoint may be a delta against this one
 * - `move`: the final checkpoint of a migration
 * - `periodic`: a checkpoint for recovery after a failure
 */
export type CheckpointReason = 'start' | 'soon' | 'move' | 'periodic';

/** Messages to the runner. */
export interface ToRunner {
  /**
   * The first message, sent once. The runner evaluates the program, replies with `ready`, and waits. `name`
   * appears in stack traces.
   */
  load: {
    /** The working directory. The runner uses / if the directory is not accessible. */
    readonly directory?: string;
    /** The UID that owns the directory on the home node. */
    readonly directoryOwner?: number;
    readonly code: Buffer;
    readonly hash: string;
    readonly name?: string;
    readonly args: readonly string[];
    readonly generation: number;
    readonly key: Buffer;
  };
  /** A recent checkpoint, sent before the start (pre-copy). The runner replies with `ready`. */
  ahead: { readonly sealed: Buffer };
  /**
   * Starts the task; sent once. The task resumes from `sealed`, which may be a delta against `ahead`
   * (delta.ts). Without `sealed`, the task starts with init(...args).
   */
  begin: { readonly sealed?: Buffer };
  /** Requests a checkpoint. With `stop`, the task then pauses until `resume` or `leave`. */
  due: { readonly reason: 'soon' | 'move' | 'periodic'; readonly stop: boolean };
  /** The migration failed, so the task resumes in this runner. */
  resume: Record<never, never>;
  /** The task now runs elsewhere, so the runner exits silently with status 0. */
  leave: Record<never, never>;
  /**
   * Asks the task to end as if by this signal. The runner ends at the latest after `graceMs` (default 2000).
   */
  abort: { readonly signal: NodeJS.Signals; readonly graceMs?: number };
}

/** Messages from the runner. */
export interface FromRunner {
  /** Acknowledges `load` once the program has been evaluated, and `ahead` once the checkpoint has arrived. */
  ready: Record<never, never>;
  /**
   * The program and the state are intact, and the task has started. If the start fails, the runner sends
   * `failed` with `began` false instead.
   */
  began: Record<never, never>;
  /**
   * A checkpoint. `outputBytes` is the amount of stdout that this runner wrote before the checkpoint. If
   * `isStopped` is true, the task waits for `resume` or `leave`, and `sealed` may be a delta against the
   * previous checkpoint.
   */
  checkpoint: {
    readonly sealed: Buffer;
    readonly outputBytes: number;
    readonly reason: CheckpointReason;
    readonly isStopped: boolean;
  };
  progress: { readonly fraction: number };
  /**
   * A checkpoint was requested `ms` ago, and the task has not called ctx.checkpoint() yet. Sent after 1 s, 2
   * s, 4 s and so on.
   */
  late: { readonly ms: number };
  log: { readonly text: string };
  /**
   * The task has finished. `result` has already been written to stdout, followed by a newline. If run()
   * returned undefined, `result` is '' and nothing was written.
   */
  done: { readonly result: string; readonly outputBytes: number };
  /**
   * The task has failed. `began` is false if the task never started, for example because the checkpoint is
   * damaged or comes from a newer Node.js. `signal` is set if the task ended on request.
   */
  failed: {
    readonly message: string;
    readonly stack: string;
    readonly began: boolean;
    readonly signal?: NodeJS.Signals;
  };
}

type Fields = Record<string, unknown>;
type FieldCheck = (value: unknown) => boolean;

const isText: FieldCheck = (value) => typeof value === 'string' && value.length <= MAX_TEXT_LENGTH;
const isNumber: FieldCheck = (value) => typeof value === 'number';
const isFlag: FieldCheck = (value) => typeof value === 'boolean';
const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;
const isReason: FieldCheck = (value) => ['start', 'soon', 'move', 'periodic'].includes(value as string);
const isOptionalSignal: FieldCheck = (value) =>
  value === undefined || (typeof value === 'string' && /^SIG[A-Z0-9]{1,8}$/.test(value));

const fieldsFromRunner: {
  readonly [Type in keyof FromRunner]: Record<Exclude<keyof FromRunner[Type], 'sealed'>, FieldCheck>;
} = {
  ready: {},
  began: {},
  checkpoint: { outputBytes: isCount, reason: isReason, isStopped: isFlag },
  progress: { fraction: isNumber },
  late: { ms: isNumber },
  log: { text: isText },
  done: { result: isText, outputBytes: isCount },
  failed: { message: isText, stack: isText, began: isFlag, signal: isOptionalSignal },
};

/**
 * Validates the JSON part of a runner's message, before any of its Buffers has arrived. The user's code runs in
 * the runner's process and could send anything.
 *
 * @param blobNames the names of the Buffers that the message announces
 * @returns a copy with only the known fields, so that nothing else stays in the agent's memory
 * @throws if a runner would never send the message
 */
export function acceptRunnerFields(fields: Fields, blobNames: readonly unknown[]): Fields {
  const { type } = fields;
  if (typeof type !== 'string' || !Object.hasOwn(fieldsFromRunner, type))
    throw new Error('invalid message type');
  const checks: Array<[string, FieldCheck]> = Object.entries(fieldsFromRunner[type as keyof FromRunner]);
  const hasExpectedBlobs =
    blobNames.length === (type === 'checkpoint' ? 1 : 0) && blobNames.every((name) => name === 'sealed');
  if (!hasExpectedBlobs || !checks.every(([name, isValid]) => isValid(fields[name])))
    throw new Error(`invalid ${type} message`);
  const known = checks
    .map(([name]) => [name, fields[name]] as const)
    .filter(([, value]) => value !== undefined);
  return { type, ...Object.fromEntries(known) };
}

export type Message<Map> = { [Type in keyof Map]: { readonly type: Type } & Map[Type] }[keyof Map];

const MAX_JSON_BYTES = 16 * 2 ** 20; // for the task's arguments; states are sent as raw bytes
/**
 * The limit on the JSON part of a runner's message. Only texts can be large, and those are truncated. Parsed
 * JSON can occupy thirty times its size in the agent's memory.
 */
export const MAX_RUNNER_JSON_BYTES = 2 ** 20;
const MAX_TEXT_LENGTH = 50_000; // characters, each up to six bytes in JSON

/** Truncates the strings of a runner's message so that the message fits MAX_RUNNER_JSON_BYTES. */
export function truncateTexts<Payload extends object>(message: Payload): Payload {
  const truncate = (value: unknown): unknown =>
    typeof value === 'string' ? value.slice(0, MAX_TEXT_LENGTH) : value;
  return Object.fromEntries(
    Object.entries(message).map(([name, value]) => [name, truncate(value)]),
  ) as Payload;
}

/** Encodes a message as buffers to be written in order. */
export function encodeMessage(message: { readonly type: string }): Buffer[] {
  const fields: Array<[string, unknown]> = Object.entries(message);
  const blobs = fields.filter((entry): entry is [string, Buffer] => Buffer.isBuffer(entry[1]));
  const rest = Object.fromEntries(fields.filter(([, value]) => !Buffer.isBuffer(value)));
  const json = Buffer.from(JSON.stringify([rest, blobs.map(([name, { length }]) => [name, length])]));
  const length = Buffer.alloc(4);
  length.writeUInt32LE(json.length);
  return [Buffer.concat([length, json]), ...blobs.map(([, blob]) => blob)];
}

type AnnouncedBlob = { readonly name: string; readonly length: number };
type PendingRead = { readonly bytes: Buffer; readonly onFilled: (bytes: Buffer) => void };

/**
 * Reassembles messages from a byte stream. push() throws if a message is malformed or exceeds a size limit.
 */
export class MessageReader<Map> {
  private pendingRead: PendingRead;
  private filledBytes = 0;
  private readonly complete: Array<Message<Map>> = [];
  /** The bytes allocated for the partially received message. */
  bufferedBytes = 0;

  /**
   * @param freeBytes returns how many more bytes the reader may allocate
   * @param maxJsonBytes the limit on the JSON part of one message
   * @param acceptFields returns the fields to keep of a message's JSON part, or throws
   */
  constructor(
    private readonly freeBytes = () => 4 * 2 ** 30,
    private readonly maxJsonBytes = MAX_JSON_BYTES,
    private readonly acceptFields: typeof acceptRunnerFields = (fields) => fields,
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
        const jsonBytes = bytes.readUInt32LE();
        if (jsonBytes > this.maxJsonBytes)
          throw new Error(`invalid message length: ${jsonBytes} bytes (limit ${this.maxJsonBytes})`);
        this.pendingRead = {
          bytes: Buffer.allocUnsafe(jsonBytes),
          onFilled: (json) => this.parseJson(json),
        };
      },
    };
  }

  private parseJson(bytes: Buffer): void {
    const [fields, announced] = JSON.parse(bytes.toString()) as [Fields, ReadonlyArray<readonly unknown[]>];
    const message = this.acceptFields(
      fields,
      announced.map(([name]) => name),
    );
    this.expectBlobs(message, announced.map(toBlob));
  }

  private expectBlobs(message: Fields, [blob, ...later]: readonly AnnouncedBlob[]): void {
    if (blob === undefined) {
      this.complete.push(message as Message<Map>);
      this.bufferedBytes = 0;
      this.pendingRead = this.expectLength();
      return;
    }
    const { name, length } = blob;
    if (length > this.freeBytes())
      throw new Error(`invalid length of field ${name}: ${length} bytes (limit ${this.freeBytes()})`);
    this.pendingRead = {
      bytes: Buffer.allocUnsafeSlow(length),
      onFilled: (bytes) => this.expectBlobs(Object.assign(message, { [name]: bytes }), later),
    };
    this.bufferedBytes += length;
  }
}

function toBlob([name, length]: readonly unknown[]): AnnouncedBlob {
  if (typeof name !== 'string' || !isCount(length)) throw new Error('invalid length or name of a field');
  return { name, length };
}
