// The agent's end of krg-exec-watch: starts it and reads its lines (docs/native-protocol.md). When krg-exec-watch ends,
// with the agent, when told to, or by its own guard, every program that waits for it goes on where it is.
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { captureStderr, spawn } from '../linux/child-process';

const READY_TIMEOUT_MS = 2_000;

interface ExecMonitorEvents {
  /**
   * A program of that name is about to run as process `pid`: where? One that has not ended yet has computed
   * for `workMs`. `id` names the question.
   */
  query: [id: number, pid: number, name: string, workMs: number];
  /** A program has ended that computed for so long, with the children it waited for. */
  exited: [pid: number, name: string, workMs: number];
  /** A program has ended of which that is not known. */
  untracked: [pid: number];
  /** A program was born elsewhere, so many ms after it was asked about. */
  launched: [pid: number, costMs: number];
  /** A program that was to go runs here after all. */
  stayed: [pid: number, sentence: string];
  /** It has ended; `wasReady`: after it had begun to watch. */
  close: [sentence: string, wasReady: boolean];
}

export class ExecMonitor extends EventEmitter<ExecMonitorEvents> {
  /** Resolves when it watches the node; also when it cannot, and then it is closed. */
  readonly ready: Promise<void>;
  private readonly child;
  private isReady = false;

  constructor(nativeDirectory: string) {
    super();
    this.child = spawn(join(nativeDirectory, 'krg-exec-watch'), [join(nativeDirectory, 'krgrun')], {
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    this.child.stdin.on('error', () => undefined); // its end is heard of by `exit`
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

  /** From now on it asks about programs of this name, or does not. */
  setQueryForName(name: string, shouldQuery: boolean): void {
    this.child.stdin.write(`name ${name} ${shouldQuery ? 'ask' : 'keep'}\n`);
  }

  /** From now on it asks about every name again. */
  resetNames(): void {
    this.child.stdin.write('forget\n');
  }

  end(): void {
    this.child.stdin.end();
  }
}
