// The agent's client for krg-exec-watch, the helper that intercepts each execve so that the agent can start
// the program on another node instead (docs/design/remote-exec.md). The two exchange text lines.
//
// The helper exits with the agent, on request, or when a watchdog process finds the helper hung. Every
// intercepted execve then continues locally.
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { captureStderr, spawn } from '../linux/child-process';

const READY_TIMEOUT_MS = 2_000;

interface ExecMonitorEvents {
  /**
   * Process `pid` is about to execute the program `name`, and waits for a placement. Pass `id` to `answer`.
   * `workMs` is the highest CPU time so far among a sample of the running local programs with that name.
   */
  query: [id: number, pid: number, name: string, workMs: number];
  /** A program exited after `workMs` of CPU time, including the children that it waited for. */
  exited: [pid: number, name: string, workMs: number];
  /** A program exited, and its CPU time is unknown. */
  untracked: [pid: number];
  /** A program started on another node, `costMs` after the placement query. */
  launched: [pid: number, costMs: number];
  /** A program that was placed on another node runs locally after all, for the given reason. */
  stayed: [pid: number, reason: string];
  /** The helper has exited. `wasReady` is true if the helper had started to intercept. */
  close: [reason: string, wasReady: boolean];
}

/** One running krg-exec-watch, which the constructor starts. */
export class ExecMonitor extends EventEmitter<ExecMonitorEvents> {
  /**
   * Resolves when the helper intercepts execve, when the helper has failed (with a 'close' event), or after a
   * timeout.
   */
  readonly ready: Promise<void>;
  private readonly child;
  private isReady = false;

  constructor(nativeDirectory: string) {
    super();
    this.child = spawn(join(nativeDirectory, 'krg-exec-watch'), [join(nativeDirectory, 'krgrun')], {
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    this.child.stdin.on('error', () => undefined); // the `exit` event reports the failure
    const readStderr = captureStderr(this.child);
    this.ready = new Promise((resolve) => {
      setTimeout(resolve, READY_TIMEOUT_MS).unref();
      createInterface({ input: this.child.stdout }).on('line', (line) =>
        line === 'ready' ? this.markReady(resolve) : this.handleLine(line),
      );
      this.child.once('error', (error) => this.close(resolve, error.message));
      this.child.once('exit', (code, signal) =>
        this.close(resolve, readStderr() || `krg-exec-watch exited with ${code ?? signal}`),
      );
    });
  }

  private markReady(resolve: () => void): void {
    this.isReady = true;
    resolve();
  }

  private close(resolve: () => void, message: string): void {
    resolve();
    this.emit('close', message, this.isReady);
  }

  private handleLine(line: string): void {
    const [verb, first = '', second = '', ...rest] = line.split(' ');
    switch (verb) {
      case 'query':
        return void this.emit('query', Number(first), Number(second), rest[0] ?? '', Number(rest[1]));
      case 'exited':
        return void this.emit('exited', Number(first), second, Number(rest[0]));
      case 'untracked':
        return void this.emit('untracked', Number(first));
      case 'launched':
        return void this.emit('launched', Number(first), Number(second));
      case 'stayed':
        return void this.emit('stayed', Number(first), [second, ...rest].join(' '));
      default:
    }
  }

  answer(id: number, shouldRunRemotely: boolean): void {
    this.child.stdin.write(`${shouldRunRemotely ? 'go' : 'stay'} ${id}\n`);
  }

  /**
   * Sets whether the helper queries the agent about programs with this name, or lets them run locally without
   * a query.
   */
  setQueryForName(name: string, shouldQuery: boolean): void {
    this.child.stdin.write(`name ${name} ${shouldQuery ? 'ask' : 'keep'}\n`);
  }

  /** Makes the helper query the agent about every program name again. */
  resetNames(): void {
    this.child.stdin.write('forget\n');
  }

  end(): void {
    this.child.stdin.end();
  }
}
