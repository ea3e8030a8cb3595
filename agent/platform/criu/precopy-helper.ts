// krg-precopy at work (docs/native-protocol.md): copies the memory of processes into CRIU's images while they run, so
// that CRIU finds little left to write when they are frozen.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { startProgram, type Program } from '../linux/child-process';

const REPLY_TIMEOUT_MS = 600_000; // a disk may be slow, and they run meanwhile

/** A process, and the thread of it that is borrowed to watch its memory; undefined: that is not worth it. */
export interface PrecopyProcess {
  /** Its PID in the images. */
  readonly pid: number;
  readonly outerPid: number;
  readonly thread?: { readonly tid: number; readonly asleepMs: number } | undefined;
}

/** Where rounds go, one in each directory below `directory`, and the file that krg-skip.so will read. */
export interface PrecopyOutput {
  readonly directory: string;
  readonly skipFile: string;
  /** Number of the directory there that has an earlier save: what is as in that is not written again. */
  readonly previousCheckpoint?: number;
}

/** Nothing was done to the processes that would not end with krg-precopy. */
export class PrecopyHelperError extends Error {}

export class PrecopyHelper {
  private unparsed = '';
  private isBusy = false;
  private resolveReply: (line: string) => void = () => undefined;
  private readonly ended: Promise<string>;

  private constructor(
    private readonly program: Program,
    private readonly skipFile: string,
    readonly processes: readonly PrecopyProcess[],
  ) {
    const closed = new Promise((resolve) => program.stdout.once('close', resolve));
    program.stdout.on('error', () => undefined).on('data', (chunk: Buffer) => this.receive(chunk.toString()));
    this.ended = closed.then(() => 'failed krg-precopy exited'); // behind its last words
  }

  /** Begins to watch these processes. Rejects with a MemoryFailure where the kernel cannot do that. */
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
      for (const { pid, outerPid, thread = { tid: 0, asleepMs: 0 } } of processes)
        await helper.request(`process ${pid} ${outerPid} ${thread.tid} ${Math.round(thread.asleepMs)}`);
      return helper;
    } catch (error) {
      helper.stop();
      throw error;
    }
  }

  /** Copies what was written since the last round. Resolves with the number of bytes. */
  copyRound(): Promise<number> {
    return this.request('round');
  }

  /** They are about to be frozen. */
  async prepareFreeze(): Promise<void> {
    await this.request('smaps');
  }

  /**
   * They are frozen: from here on CRIU is spared what was copied and is still so, that many bytes. `wipes`: and what only
   * one copy of a program may have, which will be empty.
   */
  notifyFrozen({ wipes }: { readonly wipes: boolean }): Promise<number> {
    return this.request(wipes ? 'frozen wipe' : 'frozen');
  }

  /** CRIU has written its images: has them refer to the rounds, the last of which is their parent. */
  async linkToRounds(): Promise<void> {
    await this.request('link-parents');
  }

  /**
   * The same, but takes all that they lack out of the rounds, which are of no use then. `isApart`: a large first one may
   * stay as the first part. Resolves with how many bytes are there or in the earlier save, which is to be their parent.
   */
  complete({ isApart }: { readonly isApart: boolean }): Promise<number> {
    return this.request(isApart ? 'complete separate-base' : 'complete');
  }

  /** It is not needed any more, whatever has come of it: nothing is watched soon, and CRIU is spared nothing. */
  stop(): void {
    this.program.stdin.end(); // it lets go of the processes in parts, so that they need not stand still for it
    if (this.isBusy) this.program.kill('SIGKILL');
    for (const file of [this.skipFile, ...this.processes.map(({ pid }) => `${this.skipFile}.${pid}`)])
      rmSync(file, { force: true });
  }

  private async request(command: string): Promise<number> {
    let timer: NodeJS.Timeout | undefined;
    this.isBusy = true;
    const reply = new Promise<string>((resolve) => {
      this.resolveReply = resolve;
      timer = setTimeout(() => resolve('failed krg-precopy timed out'), REPLY_TIMEOUT_MS);
      this.program.stdin.write(`${command}\n`);
    });
    const line = await Promise.race([reply, this.ended]);
    clearTimeout(timer);
    const [, number] = /^ok (\d+)$/.exec(line) ?? [];
    if (number === undefined) throw new PrecopyHelperError(line.replace(/^failed /, ''));
    this.isBusy = false;
    return Number(number);
  }

  private receive(chunk: string): void {
    this.unparsed += chunk;
    const end = this.unparsed.indexOf('\n');
    if (end < 0) return;
    const line = this.unparsed.slice(0, end);
    this.unparsed = this.unparsed.slice(end + 1);
    this.resolveReply(line);
  }
}
