// Runs tasks on this node for any home node, including this node. A task is a JavaScript program that
// migrates by serializing its state, and its home node is the node where the task was launched. This module
// serves the TaskHost gRPC service, caches program bundles so that they need not be sent again, and reports
// the tasks' resource usage.
import { createHash } from 'node:crypto';
import { EventEmitter } from 'node:events';
import type { ServerDuplexStream, ServerInterceptor } from '@grpc/grpc-js';
import {
  homeOf,
  type Refusal,
  type Result,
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
import { HostedTask, type BundleCache, type BundleKey, type RunningTask } from './hosted-task';
import { guardMessages } from '../../cluster/rpc/message-validation';
import type { Owner } from '../../cluster/rpc/member-names';
import { taskDenialReason } from '../../cluster/rpc/peer-authorization';
import { readStat, TICK_MS } from '../../platform/linux/proc/proc';
import type { Usage } from '../../../scheduler/load/samples';
import { taskSample } from './task-sample';
import type { TaskMemoryQuota } from './task-memory';
import { ChunkWriter, type MessageHandler } from './task-messages';
import type { RunAsCommand } from './task-credentials';

/** How often each home node receives the resource usage of its tasks. */
export const USAGE_REPORT_INTERVAL_MS = 1000;

// Total for all bundles. A bundle is typically a few kilobytes, and an evicted bundle is simply sent again.
const MAX_BUNDLE_CACHE_BYTES = 64 << 20;
const MAX_CACHED_BUNDLES = 1024;

/** The hosting node's end of the stream for one run of a task. */
export interface HostEndpoint {
  receive: MessageHandler;
  /** Receives part of a message. Throws if the user's memory quota is exceeded. */
  receiveChunk(chunk: TaskChunk__Output): void;
  /** Call when all data queued for the home node has been sent. */
  onDrain(): void;
  /** Returns the task's user, or -1 before the task is admitted. */
  uid(): number;
  close(): void;
}

/** Admission control for incoming tasks, implemented by the node's scheduler. */
export interface TaskAdmission {
  /**
   * Returns the task with its credentials on this node, or a refusal if the node must not run tasks for the
   * task's user. Absent for a rootless agent.
   */
  readonly authorizeUser?: (start: TaskStart__Output) => Promise<Result<TaskStart__Output>>;
  /** Reserves capacity for the task, or returns a refusal. */
  admit(start: TaskStart__Output): Refusal | undefined;
  /** Reports that an admitted task has started, or will never start. */
  recordArrival(pid: number, hasStarted: boolean): void;
}

interface TaskHostEvents {
  /** A task that ran on this node has ended or migrated away. */
  ended: [pid: number];
}

/** The tasks that run on this node. */
export class TaskHost extends EventEmitter<TaskHostEvents> {
  private fixedMigrationCostMs = DEFAULT_FIXED_COST_MS;
  private readonly hosted = new Map<HostedTask, MessageHandler>();
  private readonly cachedBundles = new Map<string, Buffer>();
  private readonly bundles: BundleCache = {
    get: ({ uid, hash }) => this.cachedBundles.get(`${uid}:${hash}`),
    store: (key, code) => this.storeBundle(key, code),
  };

  /** @param runAsCommand undefined for a rootless agent, whose tasks run with the agent's credentials */
  constructor(
    private readonly admission: TaskAdmission,
    private readonly procMemory: TaskMemoryQuota,
    private readonly runAsCommand?: RunAsCommand,
  ) {
    super();
  }

  /** Opens the endpoint for a new run of a task. `send` delivers messages to the task's home node. */
  accept(send: MessageHandler): HostEndpoint {
    const task = new HostedTask(this.bundles, send, {
      runAsCommand: this.runAsCommand,
      authorizeUser: this.admission.authorizeUser,
      checkAdmission: (start) => this.admission.admit(start),
      onStarted: ({ pid }) => this.admission.recordArrival(pid, true),
      freeBytesFor: (uid) => this.procMemory.freeBytesFor(uid),
    });
    this.hosted.set(task, send);
    this.procMemory.add(task);
    return {
      receive: (message) => task.receive(message),
      receiveChunk: (chunk) => task.chunks.push(chunk),
      onDrain: () => task.onDrain(),
      uid: () => task.uid,
      close: () => this.removeTask(task),
    };
  }

  /** Serves the stream for one run of another node's task. */
  serve(stream: ServerDuplexStream<TaskChunk__Output, TaskChunk>): void {
    const writer = new ChunkWriter(stream);
    const endpoint = this.accept((message) =>
      // Usage reports have no backpressure, and the next report replaces a dropped report.
      message.kind === 'figures' && stream.writableNeedDrain ? false : writer.send(message),
    );
    const unsent = {
      get uid() {
        return endpoint.uid();
      },
      get bufferedBytes() {
        return writer.unsentBytes();
      },
    };
    this.procMemory.addForCall(unsent, stream);
    stream
      .on('data', (chunk: TaskChunk__Output) => endpoint.receiveChunk(chunk))
      .on('drain', () => endpoint.onDrain());
    for (const event of ['end', 'cancelled', 'error', 'close'] as const)
      stream.on(event, () => endpoint.close());
    stream.once('end', () => stream.end());
  }

  private removeTask(task: HostedTask): void {
    if (!this.hosted.delete(task)) return;
    this.procMemory.remove(task);
    const { start, runningInfo } = task;
    task.close();
    if (start === undefined) return;
    if (runningInfo === undefined) this.admission.recordArrival(start.pid, false);
    // If the task has already migrated back, a newer run with the same PID exists, so emit nothing.
    else if (!this.isRunning(start.pid)) this.emit('ended', start.pid);
  }

  /** Returns the tasks that have started to run on this node. */
  runningTasks(): RunningTask[] {
    return [...this.hosted.keys()].flatMap(({ runningInfo }) => runningInfo ?? []);
  }

  isRunning(pid: number): boolean {
    return this.runningTasks().some(({ start }) => start.pid === pid);
  }

  /** Returns the tasks that have been admitted but do not run yet. */
  incomingTasks(): TaskStart__Output[] {
    return [...this.hosted.keys()].flatMap(({ start, runningInfo }) =>
      start !== undefined && runningInfo === undefined ? [start] : [],
    );
  }

  /** Returns whether the task has been admitted but does not run yet. */
  isExpecting(pid: number): boolean {
    return this.incomingTasks().some((start) => start.pid === pid);
  }

  /** Counts the running tasks whose home is another node. */
  countGuests(selfId: number): number {
    return this.runningTasks().filter(({ start }) => homeOf(start.pid) !== selfId).length;
  }

  /**
   * Returns the scheduler's sample of each running task.
   *
   * @param usageOf returns a task's CPU usage during the last second
   * @param nowMs the monotonic time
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

  /** Updates the migration cost estimate with the downtime of a task that has left this node. */
  recordMigration(downtimeMs: number): void {
    this.fixedMigrationCostMs = updateFixedCostMs(this.fixedMigrationCostMs, downtimeMs);
  }

  get count(): number {
    return this.hosted.size;
  }

  private storeBundle({ uid, hash }: BundleKey, code: Buffer): boolean {
    if (createHash('sha256').update(code).digest('hex') !== hash) return false;
    this.cachedBundles.set(`${uid}:${hash}`, code);
    let bytes = [...this.cachedBundles.values()].reduce((sum, { length }) => sum + length, 0);
    for (const [oldest, { length }] of this.cachedBundles) {
      if (bytes <= MAX_BUNDLE_CACHE_BYTES && this.cachedBundles.size <= MAX_CACHED_BUNDLES) break;
      bytes -= length;
      this.cachedBundles.delete(oldest);
    }
    return true;
  }

  /**
   * Measures each task's resource usage and sends the result to the task's home node. Called periodically.
   */
  reportUsage(): void {
    for (const [task, send] of this.hosted) this.reportUsageOf(task, send);
  }

  private reportUsageOf(task: HostedTask, send: MessageHandler): void {
    // Not an asynchronous read: a task that waits inside execve would keep a thread of the pool.
    const stat = task.processId === undefined ? undefined : readStat(task.processId);
    if (stat === undefined) return;
    const [cpuMs, rssBytes] = [stat.cpuTicks * TICK_MS, stat.rssBytes];
    const nowMs = performance.now();
    const cpus = Math.max(0, cpuMs - task.usage.cpuMs) / Math.max(1, nowMs - task.usage.atMs);
    task.usage = { cpuMs, rssBytes, cpus, atMs: nowMs };
    send({ kind: 'figures', cpuMs, rssBytes });
  }

  close(): void {
    for (const task of this.hosted.keys()) task.close();
    this.hosted.clear();
  }
}

/**
 * Creates the gRPC server interceptor that authorizes messages to the TaskHost service.
 *
 * @param owner the only user whose tasks this node runs; undefined for all users
 */
export const guardTaskHost = (owner?: Owner): ServerInterceptor =>
  guardMessages('TaskHost', (_method, message, caller, kind) =>
    taskDenialReason(message, caller, owner, kind),
  );

/** Returns the gRPC handlers of the TaskHost service. */
export function taskHostHandlers(host: TaskHost): TaskHostHandlers {
  return { Host: (stream) => host.serve(stream) };
}
