// The agent's client for the helper krg-precopy (native/migration/precopy/main.c). The helper copies the memory of
// running processes into CRIU images in rounds, so that CRIU has little left to dump while the processes are
// frozen. Migrations and checkpoints both use the helper. See docs/design/memory-transfer.md.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { settlesWithin } from '../daemon/bounded-wait';
import { startProgram, type Program } from '../linux/child-process';
import { decodeControl, encodeControl } from '../wire/control';
import { encodeFrame, FRAME, FrameReader, type Frame } from '../wire/frames';
import type { ProcessRef } from '../linux/proc/process-ref';

const EXIT_TIMEOUT_MS = 5000;
const REPLY_TIMEOUT_MS = 600_000; // generous: the disk may be slow, and the processes keep running

/**
 * A process whose memory is pre-copied. krg-precopy briefly stops `thread` with ptrace and makes the thread
 * run the system calls that set up write tracking. `thread` is undefined if tracking is not worthwhile.
 */
export interface PrecopyProcess extends ProcessRef {
  /** The PID in CRIU's images. */
  readonly pid: number;
  readonly thread?: { readonly tid: number; readonly asleepMs: number } | undefined;
}

/**
 * The output of krg-precopy. Each round gets a subdirectory of `directory`. `skipFile` lists the ranges that
 * the preloaded library krg-skip.so hides from CRIU's dump.
 */
export interface PrecopyOutput {
  readonly directory: string;
  readonly skipFile: string;
  /**
   * The number of the subdirectory that holds an earlier checkpoint. Pages that are unchanged since that
   * checkpoint are not written again.
   */
  readonly previousCheckpoint?: number;
}

/**
 * A failure of krg-precopy. The processes are unharmed, because all effects on them end when the helper
 * exits.
 */
export class PrecopyHelperError extends Error {}

/** One running krg-precopy. The helper handles one command at a time. */
export class PrecopyHelper {
  private isBusy = false;
  private resolveReply: (frame: Frame) => void = () => undefined;
  private readonly ended: Promise<string>;

  private constructor(
    private readonly program: Program,
    private readonly skipFile: string,
    readonly processes: readonly PrecopyProcess[],
  ) {
    const closed = new Promise((resolve) => program.stdout.once('close', resolve));
    const reader = new FrameReader();
    program.stdout
      .on('error', () => undefined)
      .on('data', (chunk: Buffer) => reader.push(chunk).forEach((frame) => this.resolveReply(frame)));
    this.ended = closed.then(() => 'krg-precopy exited'); // after all output has been read
  }

  /**
   * Starts krg-precopy and begins to track the writes of the given processes.
   *
   * @throws {PrecopyHelperError} if tracking cannot be set up, for example because the kernel lacks support
   */
  static async start(
    { nativeDirectory }: { readonly nativeDirectory: string },
    processes: readonly PrecopyProcess[],
    { directory, skipFile, previousCheckpoint = 0 }: PrecopyOutput,
  ): Promise<PrecopyHelper> {
    const args = [directory, skipFile, String(previousCheckpoint)];
    const program = await startProgram(join(nativeDirectory, 'krg-precopy'), args, {
      streams: ['stdin', 'stdout'],
    });
    const helper = new PrecopyHelper(program, skipFile, processes);
    try {
      for (const { thread = { tid: 0, asleepMs: 0 }, ...process } of processes)
        await helper.request(
          FRAME.precopyProcess,
          encodeControl('PrecopyProcess', {
            ...process,
            tid: thread.tid,
            asleepMs: Math.round(thread.asleepMs),
          }),
        );
      return helper;
    } catch (error) {
      await helper.stop();
      throw error;
    }
  }

  /** Copies the pages written since the last round. Resolves with the number of bytes copied. */
  copyRound(): Promise<number> {
    return this.request(FRAME.precopyRound);
  }

  /**
   * Call just before the freeze. Takes a copy of each process's smaps, so that the kernel need not generate
   * that file during the downtime.
   */
  async prepareFreeze(): Promise<void> {
    await this.request(FRAME.precopySmaps);
  }

  /**
   * Call once the processes are frozen. Hides the copied pages that are still unchanged from CRIU's dump. If
   * `wipes` is true, MADV_WIPEONFORK memory is hidden too and is restored as zeros, because a program expects
   * that no copy of the process ever sees the contents of such memory.
   *
   * @returns the number of pre-copied bytes that CRIU need not dump
   */
  notifyFrozen({ wipes }: { readonly wipes: boolean }): Promise<number> {
    return this.request(FRAME.precopyFrozen, encodeControl('PrecopyFrozen', { wipes }));
  }

  /**
   * Call after CRIU's dump. Makes the images refer to the rounds for the pre-copied pages, with the last
   * round as their parent.
   */
  async linkToRounds(): Promise<void> {
    await this.request(FRAME.precopyLink);
  }

  /**
   * The alternative to `linkToRounds`: merges the pre-copied pages into CRIU's images and deletes the rounds.
   * If `allowSeparateBase` is true, a large first round may be kept as the parent of the images.
   *
   * @returns the number of bytes that the images leave to their parent: the kept round or the earlier
   *   checkpoint
   */
  complete({ allowSeparateBase }: { readonly allowSeparateBase: boolean }): Promise<number> {
    return this.request(FRAME.precopyComplete, encodeControl('PrecopyComplete', { allowSeparateBase }));
  }

  /**
   * Ends the helper, after success or failure. Tracking ends shortly afterward. The skip files are removed,
   * so a later dump contains all memory. Await the result before the tree's next dump.
   */
  async stop(): Promise<void> {
    // At end of input, the helper ends the tracking piece by piece, so that the processes do not stall.
    this.program.stdin.end();
    if (this.isBusy) {
      this.program.kill('SIGKILL');
      await settlesWithin(this.ended, EXIT_TIMEOUT_MS); // the helper can write a skip file until the signal arrives
    }
    for (const file of [this.skipFile, ...this.processes.map(({ pid }) => `${this.skipFile}.${pid}`)])
      rmSync(file, { force: true });
  }

  private async request(type: number, payload?: Buffer): Promise<number> {
    let timer: NodeJS.Timeout | undefined;
    this.isBusy = true;
    const reply = new Promise<Frame | string>((resolve) => {
      this.resolveReply = resolve;
      timer = setTimeout(() => resolve('krg-precopy timed out'), REPLY_TIMEOUT_MS);
      this.program.stdin.write(encodeFrame(type, payload));
    });
    const frame = await Promise.race([reply, this.ended]);
    clearTimeout(timer);
    if (typeof frame === 'string') throw new PrecopyHelperError(frame);
    if (frame.type === FRAME.fatal)
      throw new PrecopyHelperError(decodeControl('Failure', frame.payload).reason);
    this.isBusy = false;
    return decodeControl('PrecopyDone', frame.payload).bytes;
  }
}
