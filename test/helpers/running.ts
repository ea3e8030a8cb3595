// A wrapper for a child process of a test. The wrapper collects the child's output, and can wait, with a
// timeout, for specific output or for the child to exit.
import { spawn, type ChildProcess } from 'node:child_process';
import type { Writable } from 'node:stream';
import { describeProcessTree } from './process-tree-report';

export interface CommandResult {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface TestProcessOptions {
  readonly cwd?: string | undefined;
  readonly env?: NodeJS.ProcessEnv | undefined;
  /** The user to run as; by default, the user of the test. */
  readonly uid?: number | undefined;
  readonly gid?: number | undefined;
  /** Whether to start the child in a new session. */
  readonly detached?: boolean;
  /** Input that is written immediately and followed by EOF. If undefined, stdin stays open. */
  readonly stdin?: string | undefined;
}

const OUTPUT_TIMEOUT_MS = 15_000;
const POLL_INTERVAL_MS = 10;

/** A running child process. `stdout` and `stderr` hold all output received so far. */
export class TestProcess {
  readonly child: ChildProcess;
  stdout = '';
  stderr = '';
  readonly #ended: Promise<void>;
  #isOutputComplete = false;

  constructor(
    readonly command: string,
    readonly args: readonly string[],
    options: TestProcessOptions = {},
  ) {
    this.child = spawn(command, args, {
      cwd: options.cwd,
      env: options.env,
      uid: options.uid,
      gid: options.gid,
      detached: options.detached ?? false,
      stdio: 'pipe',
    });
    this.child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.stdout += text;
    });
    this.child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.stderr += text;
    });
    this.stdin.on('error', () => undefined); // the child may exit without reading all input
    this.#ended = new Promise((resolve, reject) => {
      this.child.on('error', reject);
      this.child.on('close', () => {
        this.#isOutputComplete = true;
        resolve();
      });
    });
    this.#ended.catch(() => undefined); // result() reports the error
    if (options.stdin !== undefined) this.stdin.end(options.stdin);
  }

  get stdin(): Writable {
    if (this.child.stdin === null) throw new Error('the child has no stdin');
    return this.child.stdin;
  }

  get hasEnded(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  kill(signal: NodeJS.Signals = 'SIGTERM'): void {
    this.child.kill(signal);
  }

  /**
   * Waits until the child has exited and its output is complete. After `timeoutMs`, kills the child and
   * throws an error that shows the state of the child's process tree.
   */
  async result(timeoutMs = 30_000): Promise<CommandResult> {
    let report = '';
    const timer = setTimeout(() => {
      if (!this.hasEnded && this.child.pid !== undefined) report = describeProcessTree(this.child.pid);
      this.#giveUp();
    }, timeoutMs);
    const start = performance.now();
    try {
      await this.#ended;
    } finally {
      clearTimeout(timer);
    }
    if (report !== '' || performance.now() - start >= timeoutMs)
      throw new Error(
        `${this.#title()} took longer than ${timeoutMs} ms: ${this.stderr}${this.stdout}\n${report}`,
      );
    return {
      code: this.child.exitCode,
      signal: this.child.signalCode,
      stdout: this.stdout,
      stderr: this.stderr,
    };
  }

  /**
   * Waits until stdout matches `pattern`, and returns the match. Throws if the child exits first or the
   * timeout expires.
   */
  async waitForOutput(pattern: RegExp, timeoutMs = OUTPUT_TIMEOUT_MS): Promise<RegExpExecArray> {
    const end = performance.now() + timeoutMs;
    for (;;) {
      // Node.js can report the exit before it has read the last output.
      const ended = this.#isOutputComplete;
      const match = pattern.exec(this.stdout);
      if (match !== null) return match;
      if (ended || performance.now() > end) {
        throw new Error(
          `${this.#title()} ${ended ? 'ended' : 'went on'} without printing ${String(pattern)}: ${this.stderr}${this.stdout}`,
        );
      }
      await new Promise((resolve) => {
        setTimeout(resolve, POLL_INTERVAL_MS);
      });
    }
  }

  // Sends SIGTERM first, because a wrapper process can forward SIGTERM to the real command, and SIGKILL two
  // seconds later. Also destroys the output streams, which a grandchild may be holding open.
  #giveUp(): void {
    this.child.kill('SIGTERM');
    setTimeout(() => {
      this.child.kill('SIGKILL');
      this.child.stdout?.destroy();
      this.child.stderr?.destroy();
    }, 2000).unref();
  }

  #title(): string {
    return [this.command, ...this.args].join(' ');
  }
}
