// The agent's client for krg-exit-watch (native/services/exit-watch/main.c), which reports the exit status of processes
// that are not the agent's children. The helper exits with the agent, and is restarted after a crash.
import { join } from 'node:path';
import { settlesWithin } from '../daemon/bounded-wait';
import { spawn } from '../linux/child-process';
import type { StartedProcess } from '../linux/proc/process-ref';
import { decodeControl, type WatchEvent } from '../wire/control';
import { FrameReader } from '../wire/frames';
import { encodeRequest } from '../linux/helper-calls';
import { describeExit, HelperRestarts, type CrashLog } from './helper-restarts';

/** A helper that does not respond must not keep programs from starting. */
const CONFIRM_TIMEOUT_MS = 2000;

/** The wait status of a process whose status is unknown. */
export const UNKNOWN_STATUS = -1;

export interface ProcessExit {
  /** As from wait(2). Before Linux 6.15, the status is unknown if the parent reaps the process first. */
  readonly status: number;
  /** True if the process exited unobserved, at some earlier time. */
  readonly isLate: boolean;
}

interface Watch {
  readonly request: Buffer;
  readonly confirm: () => void;
  readonly onExit: (exit: ProcessExit) => void;
}

export class ExitWatch {
  /** By `keyOf`. */
  private readonly watches = new Map<string, Watch>();
  private readonly restarts: HelperRestarts;
  private helper: ReturnType<typeof spawn> | undefined;
  private isClosed = false;

  constructor(
    private readonly nativeDirectory: string,
    log: CrashLog,
  ) {
    this.restarts = new HelperRestarts('krg-exit-watch', log);
    this.start();
  }

  /** Calls `onExit` once, when the process has exited. Resolves when the exit can no longer be missed. */
  async watch({ outerPid, startTicks }: StartedProcess, onExit: Watch['onExit']): Promise<void> {
    const watched = { outerPid, startTicks };
    const request = encodeRequest('WatchedProcess', watched);
    const confirmed = new Promise<void>((confirm) =>
      this.watches.set(keyOf(watched), { request, confirm, onExit }),
    );
    this.helper?.stdin?.write(request);
    if (this.helper !== undefined) await settlesWithin(confirmed, CONFIRM_TIMEOUT_MS);
  }

  private start(): void {
    if (this.isClosed) return;
    const helper = spawn(join(this.nativeDirectory, 'krg-exit-watch'), [], {
      stdio: ['pipe', 'pipe', 'ignore'],
      cwd: '/',
    });
    this.helper = helper;
    // The 'close' event follows each of these errors.
    for (const emitter of [helper, helper.stdin, helper.stdout]) emitter?.on('error', () => undefined);
    helper.once('close', (code, signal) => {
      this.helper = undefined;
      if (!this.isClosed)
        setTimeout(() => this.start(), this.restarts.recordCrash(describeExit(code, signal))).unref();
    });
    const replies = new FrameReader();
    helper.stdout?.on('data', (chunk: Buffer) => {
      for (const { payload } of replies.push(chunk)) this.onEvent(decodeControl('WatchEvent', payload));
    });
    helper.stdin?.write(Buffer.concat([...this.watches.values()].map(({ request }) => request)));
  }

  private onEvent({ process, state, status = UNKNOWN_STATUS }: WatchEvent): void {
    const watch = this.watches.get(keyOf(process));
    watch?.confirm();
    if (state === 'WATCH_STARTED' || this.isClosed) return;
    this.watches.delete(keyOf(process));
    watch?.onExit({ status, isLate: state === 'WATCH_MISSED' });
  }

  close(): void {
    this.isClosed = true;
    this.helper?.stdin?.end();
  }
}

function keyOf({ outerPid, startTicks }: StartedProcess): string {
  return `${outerPid} ${startTicks}`;
}
