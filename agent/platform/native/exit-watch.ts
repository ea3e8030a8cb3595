// The agent's client for krg-exit-watch (native/exit-watch/main.c), which reports the exit status of processes
// that are not the agent's children. The helper exits with the agent, and is restarted after a crash.
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { settlesWithin } from '../daemon/bounded-wait';
import { spawn } from '../linux/child-process';
import type { StartedProcess } from '../linux/proc/process-ref';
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
  readonly confirm: () => void;
  readonly onExit: (exit: ProcessExit) => void;
}

export class ExitWatch {
  /** By request line. */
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
    const request = `${outerPid} ${startTicks}`;
    const confirmed = new Promise<void>((confirm) => this.watches.set(request, { confirm, onExit }));
    this.helper?.stdin?.write(`${request}\n`);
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
    if (helper.stdout) createInterface({ input: helper.stdout }).on('line', (line) => this.onReply(line));
    helper.stdin?.write([...this.watches.keys()].map((request) => `${request}\n`).join(''));
  }

  private onReply(line: string): void {
    const [verb, pid, startTicks, status = UNKNOWN_STATUS] = line.split(' ');
    const request = `${pid} ${startTicks}`;
    const watch = this.watches.get(request);
    watch?.confirm();
    if (verb === 'watching' || this.isClosed) return;
    this.watches.delete(request);
    watch?.onExit({ status: Number(status), isLate: verb === 'missed' });
  }

  close(): void {
    this.isClosed = true;
    this.helper?.stdin?.end();
  }
}
