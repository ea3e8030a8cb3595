// The agent's handle on one CRIU dump process, which runs under krg-criu-worker (native/migration/criu-worker/main.c).
// The worker starts before the process tree is frozen, to keep CRIU's startup out of the downtime, and serves
// a single request.
import { join } from 'node:path';
import type { Owner } from '../../../proto';
import { startProgram, type Program } from '../linux/child-process';
import { decodeCriuResponse } from './rpc';
import { formatOwner } from './unprivileged-images';

const LENGTH_BYTES = 4;
const DONE = 0;
const FAILED = 1;
// A user's CRIU can block its worker inside the kernel, for example by holding the lock of a pipe.
const STOP_TIMEOUT_MS = 10_000;

export interface WorkerOptions {
  readonly nativeDirectory: string;
  /** A command prefix that runs the worker in the namespaces of the tree. */
  readonly commandPrefix: readonly string[];
  /** The command line that starts CRIU. */
  readonly command: readonly string[];
  /** Environment variables for CRIU, as NAME=VALUE. CRIU always gets the library krg-skip.so. */
  readonly environment?: readonly string[];
  /**
   * A process whose time namespace CRIU joins. CRIU would treat a tree in a different time namespace as a
   * container.
   */
  readonly timeNamespacePid?: number | undefined;
  /** The credentials of the process for the check for Landlock, as UID:GID:CAPABILITIES (native/migration/tracing/outsider.h). */
  readonly outsider?: string | undefined;
  /** CRIU's credentials, which must be those of the tree. See docs/design/unprivileged-criu.md. */
  readonly owner: Owner;
  /** Undefined if the tree uses this node's own files and network. */
  readonly sandbox?: SandboxDumpOptions | undefined;
}

/**
 * Options for a dump inside a sandbox. A sandbox is the set of namespaces in which a migrated process sees the
 * files of its home node.
 */
export interface SandboxDumpOptions {
  /** The sandbox, as in native/sandbox/common/sandbox.h. */
  readonly sandboxHolder: string;
  /** The cgroup in which the tree is frozen. */
  readonly freezer: string;
}

/** One CRIU process, which the constructor starts. */
export class CriuWorker {
  private readonly program: Promise<Program>;
  private readonly ended: Promise<number | null>;
  private received: Buffer = Buffer.alloc(0);
  private resolveReply: (status: number | null) => void = () => undefined;
  private hasRequest = false;
  private hasEnded = false;
  private hasSucceeded = false;
  /** True if CRIU has exited without a reply to the request, and may thus have left its parasite code behind. */
  hasDiedDuringRequest = false;
  readonly owner: Owner;
  readonly sandbox: SandboxDumpOptions | undefined;
  readonly outsider: string | undefined;

  constructor({
    nativeDirectory,
    commandPrefix,
    command,
    environment = [],
    timeNamespacePid,
    outsider,
    owner,
    sandbox,
  }: WorkerOptions) {
    this.owner = owner;
    this.sandbox = sandbox;
    this.outsider = outsider;
    const [program = '', ...args] = [
      ...commandPrefix,
      join(nativeDirectory, 'krg-criu-worker'),
      ...['--env', `LD_PRELOAD=${join(nativeDirectory, 'krg-skip.so')}`],
      ...environment.flatMap((variable) => ['--env', variable]),
      ...(timeNamespacePid === undefined ? [] : ['--clocks-of', String(timeNamespacePid)]),
      ...(outsider === undefined ? [] : ['--outsider', outsider]),
      ...['--user', formatOwner(owner)],
      ...(sandbox === undefined ? [] : ['--freezer', sandbox.freezer, '--sandbox', sandbox.sandboxHolder]),
      '--',
      ...command,
      ...(sandbox === undefined ? [] : VALIDATE_BY_SIZE),
    ];
    // A user's CRIU must not have the controlling terminal of an agent that root has started from a shell.
    const ownSession = this.isConfined;
    this.program = startProgram(program, args, { streams: ['stdin', 'stdout'], ownSession });
    this.ended = this.program
      .then(async ({ stdout, ended }) => {
        const closed = new Promise((resolve) => stdout.once('close', resolve));
        stdout.on('error', () => undefined).on('data', (chunk: Buffer) => this.receive(chunk));
        const { code } = await ended;
        await closed; // the reply can arrive after the exit notification
        return code;
      })
      .catch(() => null)
      .finally(() => (this.hasEnded = true));
  }

  /** Whether CRIU dumps into a scratch directory, which is its working directory. */
  get isConfined(): boolean {
    return this.owner.kind === 'user' || this.sandbox !== undefined;
  }

  /** Whether the worker is still running and can take a request. */
  get isUsable(): boolean {
    return !this.hasEnded;
  }

  /**
   * Sends the worker's only request, and kills CRIU after `timeoutMs`.
   *
   * @returns 0 on success, 1 if CRIU reports a failure, or the exit status if CRIU exits without a reply.
   *   Null means that the worker was killed, is stuck, did not start, or exited with 0 without reporting success.
   */
  async request(encoded: Buffer, timeoutMs: number): Promise<number | null> {
    const reply = new Promise<number | null>((resolve) => (this.resolveReply = resolve));
    const timer = setTimeout(() => this.stop(), timeoutMs);
    const lastTimer = setTimeout(() => this.resolveReply(null), timeoutMs + STOP_TIMEOUT_MS);
    this.hasRequest = true;
    this.writeMessage(encoded);
    try {
      const status = await Promise.race([reply, this.ended]);
      this.hasDiedDuringRequest = this.hasEnded && this.received.length === 0;
      return status === DONE && !this.hasSucceeded ? null : status;
    } finally {
      clearTimeout(timer);
      clearTimeout(lastTimer);
    }
  }

  /** Names the directory into which the worker copies the images. Call before `request` if `isConfined`. */
  setImageDirectory(directory: string): void {
    this.writeMessage(Buffer.from(directory));
  }

  private writeMessage(message: Buffer): void {
    const length = Buffer.alloc(LENGTH_BYTES);
    length.writeUInt32LE(message.length);
    this.write(Buffer.concat([length, message]));
  }

  private receive(chunk: Buffer): void {
    this.received = Buffer.concat([this.received, chunk]);
    if (this.received.length < LENGTH_BYTES) return;
    const end = LENGTH_BYTES + this.received.readUInt32LE(0);
    if (this.received.length < end) return;
    this.hasSucceeded = reportsSuccess(this.received.subarray(LENGTH_BYTES, end));
    this.resolveReply(this.hasSucceeded ? DONE : FAILED);
  }

  // A failure to start is ignored here, because `ended` reports that failure.
  private write(bytes: Buffer): void {
    this.program.then(({ stdin }) => stdin.write(bytes)).catch(() => undefined);
  }

  /** Kills CRIU unless it has received its request. */
  stopIfUnused(): void {
    if (!this.hasRequest) this.stop();
  }

  /** Kills CRIU, even during a request. krg-criu-worker treats a request of length 0 as the kill command. */
  stop(): void {
    this.write(Buffer.alloc(LENGTH_BYTES));
    this.program.then(({ stdin }) => stdin.end()).catch(() => undefined);
  }
}

// A user's CRIU can send any bytes, and an exception in a stream's handler would end the agent.
function reportsSuccess(response: Buffer): boolean {
  try {
    return decodeCriuResponse(response).success;
  } catch {
    return false;
  }
}

// Validates files by size. To read build IDs, CRIU would reopen each file through homefs.
const VALIDATE_BY_SIZE = ['--file-validation', 'filesize'];

/**
 * The path under which CRIU reaches the freezer cgroup from inside a sandbox. native/migration/criu-worker/freezer.c opens
 * the cgroup as this descriptor.
 */
export const SANDBOX_FREEZER_PATH = '/proc/self/fd/3000';
