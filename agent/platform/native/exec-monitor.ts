// The agent's client for krg-exec-watch, the helper that intercepts each execve so that the agent can start
// the program on another node instead (docs/design/remote-exec.md).
//
// The helper exits with the agent, on request, or when a watchdog process finds the helper hung. Every
// intercepted execve then continues locally.
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import type { ProgramTimes } from '../../../scheduler/load/program-lifetimes';
import { captureStderr, spawn } from '../linux/child-process';
import { decodeControl, encodeControl } from '../wire/control';
import { FramedSocket } from './framed-socket';
import { FRAME, type Frame } from '../wire/frames';

const CHANNEL = 3; // krg-exec-watch's descriptor for the connection to the agent
const READY_TIMEOUT_MS = 2_000;

interface ExecMonitorEvents {
  /**
   * Process `pid` is about to execute the program `name`, and waits for a placement. Pass `id` to `answer`.
   * `times` are those of the busiest among a sample of the running local programs with that name.
   */
  query: [id: number, pid: number, name: string, times: ProgramTimes];
  /** A local program exited. */
  exited: [pid: number, name: string, times: ProgramTimes];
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
  private readonly link: FramedSocket;
  private isReady = false;

  constructor(nativeDirectory: string) {
    super();
    const child = spawn(join(nativeDirectory, 'krg-exec-watch'), [join(nativeDirectory, 'krgrun')], {
      stdio: ['ignore', 'ignore', 'pipe', 'pipe'],
    });
    this.link = new FramedSocket(child.stdio[CHANNEL] as Socket);
    const readStderr = captureStderr(child);
    this.ready = new Promise((resolve) => {
      setTimeout(resolve, READY_TIMEOUT_MS).unref();
      this.link.on('frame', (frame) =>
        frame.type === FRAME.watching ? this.markReady(resolve) : this.handleFrame(frame),
      );
      child.once('error', (error) => this.close(resolve, error.message));
      child.once('exit', (code, signal) =>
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

  private handleFrame({ type, payload }: Frame): void {
    if (type === FRAME.execQuery) {
      const { id, pid, name, ...times } = decodeControl('ExecQuery', payload);
      this.emit('query', id, pid, name, completeTimes(times));
    } else if (type === FRAME.execExited) {
      const { pid, name, ...times } = decodeControl('ExecExited', payload);
      if (times.cpuMs === undefined) this.emit('untracked', pid);
      else this.emit('exited', pid, name, completeTimes(times));
    } else if (type === FRAME.execLaunched) {
      const { pid, elapsedMs } = decodeControl('ExecLaunched', payload);
      this.emit('launched', pid, elapsedMs);
    } else if (type === FRAME.execStayed) {
      const { pid, reason } = decodeControl('ExecStayed', payload);
      this.emit('stayed', pid, reason);
    }
  }

  answer(id: number, shouldRunRemotely: boolean): void {
    this.link.send(FRAME.execAnswer, encodeControl('ExecAnswer', { id, runsRemotely: shouldRunRemotely }));
  }

  /**
   * Sets whether the helper queries the agent about programs with this name, or lets them run locally without
   * a query.
   */
  setQueryForName(name: string, shouldQuery: boolean): void {
    this.link.send(FRAME.queryPolicy, encodeControl('QueryPolicy', { name, shouldQuery }));
  }

  /** Makes the helper query the agent about every program name again. */
  resetNames(): void {
    this.link.send(FRAME.clearPolicies);
  }

  end(): void {
    this.link.finish();
  }
}

function completeTimes(times: { readonly [Field in keyof ProgramTimes]?: number | undefined }): ProgramTimes {
  const { cpuMs = 0, childrenCpuMs = 0, runQueueMs = 0, ageMs = 0 } = times;
  return { cpuMs, childrenCpuMs, runQueueMs, ageMs };
}
