// What this node does for tasks of any home: runs their incarnations, keeps bundles so that each travels
// once, and says how loaded it is.
import { createHash } from 'node:crypto';
import { EventEmitter } from 'node:events';
import type { ServerDuplexStream, ServerInterceptor } from '@grpc/grpc-js';
import {
  homeOf,
  type Refusal,
  type TaskHostHandlers,
  type TaskChunk,
  type TaskChunk__Output,
  type TaskStart__Output,
} from '../../../proto';
import {
  DEFAULT_FIXED_COST_MS,
  updateFixedCostMs,
  estimateMigrationCostMs,
} from '../../../scheduler/load/migration-cost';
import type { ProcessSample } from '../../../scheduler/load/samples';
import { HostedTask, type BundleCache, type RunningTask } from './hosted-task';
import { readStat, TICK_MS } from '../../platform/linux/proc/proc';
import { guardMessages } from '../../cluster/rpc/message-validation';
import type { Owner } from '../../cluster/rpc/member-names';
import { taskDenialReason } from '../../cluster/rpc/peer-authorization';
import type { Usage } from '../../../scheduler/load/samples';
import { taskSample } from './task-sample';
import type { TaskMemoryQuota } from './task-memory';
import { sendInChunks, type MessageHandler } from './task-messages';
import type { RunAsCommand } from './task-credentials';

/** How often each home is told what its tasks use here. */
export const USAGE_REPORT_INTERVAL_MS = 1000;

const MAX_BUNDLE_CACHE_BYTES = 64 << 20; // of all; each has some kilobytes, and one that is gone travels again

/** The host's end of the stream of one incarnation. */
export interface HostEndpoint {
  receive: MessageHandler;
  /** The same in pieces; throws for more than its user may have here. */
  receiveChunk(chunk: TaskChunk__Output): void;
  /** All that its home was told has left. */
  onDrain(): void;
  close(): void;
}

/** Whoever keeps account of what a node takes in: its scheduler. */
export interface TaskAdmission {
  /** Expects it from now on, or says why it is not taken in. */
  admit(start: TaskStart__Output): Refusal | undefined;
  /** One that was expected runs here, or will not. */
  recordArrival(pid: number, hasStarted: boolean): void;
}

interface TaskHostEvents {
  /** A task has run here and does not any more. */
  ended: [pid: number];
}

export class TaskHost extends EventEmitter<TaskHostEvents> {
  private fixedMigrationCostMs = DEFAULT_FIXED_COST_MS;
  private readonly hosted = new Map<HostedTask, MessageHandler>();
  private readonly bundlesByHash = new Map<string, Buffer>();
  private readonly bundles: BundleCache = {
    get: (hash) => this.bundlesByHash.get(hash),
    store: (hash, code) => this.storeBundle(hash, code),
  };

  constructor(
    private readonly admission: TaskAdmission,
    private readonly quota: TaskMemoryQuota,
    private readonly runAsCommand: RunAsCommand,
  ) {
    super();
  }

  /** Begins with an incarnation, whose messages to its home go to `send`. */
  accept(send: MessageHandler): HostEndpoint {
    const task = new HostedTask(this.bundles, send, {
      runAsCommand: this.runAsCommand,
      checkAdmission: (start) => this.admission.admit(start),
      onStarted: ({ pid }) => this.admission.recordArrival(pid, true),
      freeBytesFor: (uid) => this.quota.freeBytesFor(uid),
    });
    this.hosted.set(task, send);
    this.quota.add(task);
    return {
      receive: (message) => task.receive(message),
      receiveChunk: (chunk) => task.chunks.push(chunk),
      onDrain: () => task.onDrain(),
      close: () => this.removeTask(task),
    };
  }

  private removeTask(task: HostedTask): void {
    if (!this.hosted.delete(task)) return;
    this.quota.remove(task);
    const { start, runningInfo } = task;
    task.close();
    if (start === undefined) return;
    if (runningInfo === undefined) this.admission.recordArrival(start.pid, false);
    else if (!this.isRunning(start.pid)) this.emit('ended', start.pid); // it may have come back meanwhile
  }

  /** Those that compute here. */
  runningTasks(): RunningTask[] {
    return [...this.hosted.keys()].flatMap(({ runningInfo }) => runningInfo ?? []);
  }

  isRunning(pid: number): boolean {
    return this.runningTasks().some(({ start }) => start.pid === pid);
  }

  /** It was taken in and does not run yet. */
  isExpecting(pid: number): boolean {
    return [...this.hosted.keys()].some(
      ({ start, runningInfo }) => start?.pid === pid && runningInfo === undefined,
    );
  }

  /** How many have another home than this node. */
  countGuests(selfId: number): number {
    return this.runningTasks().filter(({ start }) => homeOf(start.pid) !== selfId).length;
  }

  /**
   * What the scheduler is told of each, `nowMs` being monotonic; `usageOf` says what it has used over the
   * last second.
   */
  samples(usageOf: (task: RunningTask) => Usage, bytesPerS: number, nowMs: number): ProcessSample[] {
    const unixMs = Date.now();
    return this.runningTasks().map((task) =>
      taskSample(task, usageOf(task), {
        costMs: estimateMigrationCostMs(task.stateBytes, bytesPerS, this.fixedMigrationCostMs),
        nowMs,
        unixMs,
      }),
    );
  }

  /** A task has left for another node, and stood still for so long. */
  recordMigration(downtimeMs: number): void {
    this.fixedMigrationCostMs = updateFixedCostMs(this.fixedMigrationCostMs, downtimeMs);
  }

  get count(): number {
    return this.hosted.size;
  }

  private storeBundle(hash: string, code: Buffer): boolean {
    if (createHash('sha256').update(code).digest('hex') !== hash) return false;
    this.bundlesByHash.set(hash, code);
    let bytes = [...this.bundlesByHash.values()].reduce((sum, { length }) => sum + length, 0);
    for (const [oldest, { length }] of this.bundlesByHash) {
      if (bytes <= MAX_BUNDLE_CACHE_BYTES) break;
      bytes -= length;
      this.bundlesByHash.delete(oldest);
    }
    return true;
  }

  /** Tells each home what its task uses here. Periodic. */
  reportUsage(): void {
    const nowMs = performance.now();
    for (const [task, send] of this.hosted) {
      const stat = task.processId === undefined ? undefined : readStat(task.processId);
      if (stat === undefined) continue; // it has not begun, or has just ended
      const cpuMs = stat.cpuTicks * TICK_MS;
      const cpus = Math.max(0, cpuMs - task.usage.cpuMs) / Math.max(1, nowMs - task.usage.atMs);
      task.usage = { cpuMs, rssBytes: stat.rssBytes, cpus, atMs: nowMs };
      send({ kind: 'figures', cpuMs, rssBytes: stat.rssBytes });
    }
  }

  close(): void {
    for (const task of this.hosted.keys()) task.close();
    this.hosted.clear();
  }
}

/**
 * For the option `interceptors` of a server with this service: who may say what to it. `own`: whose tasks are
 * hosted here, if not everybody's.
 */
export const guardTaskHost = (owner?: Owner): ServerInterceptor =>
  guardMessages('TaskHost', (_method, message, caller, kind) =>
    taskDenialReason(message, caller, owner, kind),
  );

/** The TaskHost service over a host. */
export function taskHostHandlers(host: TaskHost): TaskHostHandlers {
  return { Host: (stream) => serveStream(host, stream) };
}

function serveStream(host: TaskHost, stream: ServerDuplexStream<TaskChunk__Output, TaskChunk>): void {
  const endpoint = host.accept((message) =>
    sendInChunks((chunk) => !stream.writable || stream.write(chunk), message),
  );
  stream
    .on('data', (chunk: TaskChunk__Output) => endpoint.receiveChunk(chunk))
    .on('drain', () => endpoint.onDrain());
  for (const event of ['end', 'cancelled', 'error', 'close'] as const)
    stream.on(event, () => endpoint.close());
  stream.once('end', () => stream.end());
}
