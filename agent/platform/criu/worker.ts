// One CRIU at the source that is started before it is needed (native/krg-criu-worker), and its one request.
import { join } from 'node:path';
import type { UserCredentials__Output } from '../../../proto';
import { startProgram, type Program } from '../linux/child-process';
import { decodeCriuResponse } from './rpc';
import { formatCredentials } from './unprivileged-images';

const LENGTH_BYTES = 4;
const DONE = 0;
const FAILED = 1;

export interface WorkerOptions {
  readonly nativeDirectory: string;
  /** What to put in front so that it runs where the unit is. */
  readonly commandPrefix: readonly string[];
  /** The command line that is CRIU. */
  readonly command: readonly string[];
  /** Variables for CRIU, NAME=VALUE. */
  readonly environment?: readonly string[];
  /** A process whose clocks CRIU is to have: it takes others for those of a container. */
  readonly timeNamespacePid?: number | undefined;
  /** Undefined: the program sees this node's own files. */
  readonly sandbox?: SandboxDumpOptions | undefined;
}

/** What a CRIU needs that dumps a program where that sees its home's files. */
export interface SandboxDumpOptions {
  /** PID of a process that lives there; undefined: the program has this node's own files, some for its user alone. */
  readonly sandboxPid?: number;
  /** Whose rights CRIU takes, for the room is open to nobody else; null: root's. */
  readonly user: UserCredentials__Output | null;
  /** The cgroup in which the unit is frozen. */
  readonly freezer: string;
  /** Where it writes the images: its user's, below a directory that is closed to him. */
  readonly place: string;
}

export class CriuWorker {
  private readonly program: Promise<Program>;
  private readonly ended: Promise<number | null>;
  private received: Buffer = Buffer.alloc(0);
  private resolveReply: (status: number) => void = () => undefined;
  private hasEnded = false;
  private hasSucceeded = false;
  readonly sandbox: SandboxDumpOptions | undefined;

  constructor({
    nativeDirectory,
    commandPrefix,
    command,
    environment = [],
    timeNamespacePid,
    sandbox,
  }: WorkerOptions) {
    this.sandbox = sandbox;
    const [program = '', ...args] = [
      ...commandPrefix,
      join(nativeDirectory, 'krg-criu-worker'),
      ...environment.flatMap((variable) => ['--env', variable]),
      ...(timeNamespacePid === undefined ? [] : ['--clocks-of', String(timeNamespacePid)]),
      ...(sandbox === undefined ? [] : sandboxArguments(sandbox)),
      '--',
      ...command,
      ...(sandbox === undefined ? [] : VALIDATE_BY_SIZE),
    ];
    this.program = startProgram(program, args, { streams: ['stdin', 'stdout'] });
    this.ended = this.program
      .then(async ({ stdout, ended }) => {
        const closed = new Promise((resolve) => stdout.once('close', resolve));
        stdout.on('error', () => undefined).on('data', (chunk: Buffer) => this.receive(chunk));
        const { code } = await ended;
        await closed; // its answer may come behind its end
        return code;
      })
      .catch(() => null)
      .finally(() => (this.hasEnded = true));
  }

  /** Whether it can still be asked. */
  get isUsable(): boolean {
    return !this.hasEnded;
  }

  /**
   * Sends its one request. Resolves with 0 when it was done, else with the exit status of CRIU; null: it was
   * killed, or there is none.
   */
  async request(encoded: Buffer, timeoutMs: number): Promise<number | null> {
    const reply = new Promise<number>((resolve) => (this.resolveReply = resolve));
    const timer = setTimeout(() => this.stop(), timeoutMs);
    const length = Buffer.alloc(LENGTH_BYTES);
    length.writeUInt32LE(encoded.length);
    this.write(Buffer.concat([length, encoded]));
    try {
      const status = await Promise.race([reply, this.ended]);
      return status === DONE && !this.hasSucceeded ? null : status;
    } finally {
      clearTimeout(timer);
    }
  }

  private receive(chunk: Buffer): void {
    this.received = Buffer.concat([this.received, chunk]);
    if (this.received.length < LENGTH_BYTES) return;
    const end = LENGTH_BYTES + this.received.readUInt32LE(0);
    if (this.received.length < end) return;
    this.hasSucceeded = decodeCriuResponse(this.received.subarray(LENGTH_BYTES, end)).success;
    this.resolveReply(this.hasSucceeded ? DONE : FAILED);
  }

  // One that did not come up is known by its end.
  private write(bytes: Buffer): void {
    this.program.then(({ stdin }) => stdin.write(bytes)).catch(() => undefined);
  }

  /** Ends it, whatever it does. */
  stop(): void {
    this.write(Buffer.alloc(LENGTH_BYTES));
    this.program.then(({ stdin }) => stdin.end()).catch(() => undefined);
  }
}

// To read build IDs a user's CRIU would open files anew, also those that root has opened for him.
const VALIDATE_BY_SIZE = ['--file-validation', 'filesize'];

/** How CRIU finds that cgroup in a room (native/criu-worker/main.c). */
export const SANDBOX_FREEZER_PATH = '/proc/self/fd/3000';

function sandboxArguments({ user, place, sandboxPid, freezer }: SandboxDumpOptions): string[] {
  const userArguments = user === null ? [] : ['--user', formatCredentials(user)];
  const enterArguments = sandboxPid === undefined ? [] : ['--sandbox', String(sandboxPid)];
  return ['--images', place, ...enterArguments, '--freezer', freezer, ...userArguments];
}
