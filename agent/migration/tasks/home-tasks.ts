// The registry of the tasks whose home is this node. A task is a JavaScript program that migrates by
// serializing its state. A task is launched by `krgrun --task` and has the PID of that krgrun. This module
// serves krgrun's connection, lists the tasks for krgps, and migrates tasks on request.
import { basename } from 'node:path';
import { randomBytes } from 'node:crypto';
import { loadPackageDefinition, type ServerDuplexStream } from '@grpc/grpc-js';
import {
  alias,
  localRange,
  ok,
  packageDefinition,
  refuse,
  refused,
  withContext,
  type MigrateReply,
  type Process,
  type Refusal,
  type Result,
  type TaskChunk,
  type TaskChunk__Output,
  type TaskPackage,
  type TaskStart__Output,
} from '../../../proto';
import type { PlacedDecision } from '../../../scheduler/state/decisions';
import type { PlacementSpec } from '../../../scheduler/state/requests';
import { truncateArguments } from '../../platform/native/proc-memory-reader';
import type { Caller } from '../../platform/native/peer-credentials';
import { HomeTask } from './home-task';
import type { TaskHostContext } from './task-generation';
import type { ServiceBinding } from '../../cluster/rpc/handlers';
import type { Journal } from '../../platform/daemon/log';
import { NumberSet } from '../../../proto/number-set';
import { taskNodeSets } from '../../cluster/rpc/worker-placement';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { readStat, readStatus, readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import { terminalName } from '../../platform/linux/terminal';
import { failure } from '../../../proto/errors';
import { reportedGroupNames, UNKNOWN_USER_NAME } from '../../platform/linux/user-names';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import type { TaskMemoryQuota } from './task-memory';
import { ChunkReader, ChunkWriter, type TaskMessage } from './task-messages';
import { groupsOf, type ReadCredentials } from './task-credentials';

const KEY_BYTES = 32;
const UNKNOWN_BYTES = 0; // a new task's memory use is unknown
const OVERDUE_THRESHOLD_MS = 1000; // A checkpoint normally arrives sooner; a longer delay is shown in krgps.

/** A task, and the krgrun process that launched the task. */
interface TaskEntry {
  readonly task: HomeTask;
  readonly outerPid: number;
  /** The start time of krgrun, in clock ticks since boot. */
  readonly startTicks: number | undefined;
  readonly uid: number;
  readonly file: string;
  readonly args: readonly string[];
  /** Resolves when the task has started, or with the reason why the task cannot start. */
  readonly started: Promise<Refusal | undefined>;
}

/** The process that has connected to launch a task. */
interface TaskCaller extends Caller {
  /**
   * True on the private socket of a rootless agent. The caller is then the agent's own user, and the agent
   * trusts the PID in the request, because Node.js cannot query the peer of a socket.
   */
  readonly isOwner?: boolean;
}

/** The node chosen for a new task. */
interface TaskPlacement {
  readonly node: ClusterNode;
  /** The node refuses the task if the node has more runnable threads than this; 0 for no limit. */
  readonly limitRunnable: number;
}

/** The tasks whose home is this node, by cluster-wide PID. */
export class HomeTasks {
  /** True while `krgadm nodes del` drains this node. No task may then start on or migrate to another node. */
  isLeavingCluster = false;
  private readonly entries = new Map<number, TaskEntry>();
  /** The launches and migrations in progress, each with the PID of its task. */
  private readonly operations = new Map<Promise<unknown>, number>();

  /** @param choosePlacement asks the scheduler for a node when the user has not specified one */
  constructor(
    private readonly hostContext: TaskHostContext,
    private readonly journal: Journal,
    private readonly choosePlacement: (spec: PlacementSpec) => Promise<PlacedDecision>,
    private readonly procMemory: TaskMemoryQuota,
    private readonly readCredentials: ReadCredentials,
  ) {}

  /** Serves the launch stream of a `krgrun --task`. `peer` is the process that opened the connection. */
  serve(stream: ServerDuplexStream<TaskChunk__Output, TaskChunk>, peer: TaskCaller): void {
    const writer = new ChunkWriter(stream);
    const send = (message: TaskMessage): boolean => writer.send(message);
    const freeBytes = (): number => this.procMemory.freeBytesFor(peer.uid);
    let task: HomeTask | undefined;
    let state: Buffer | undefined;
    const chunks = new ChunkReader((message) => {
      if (message.kind === 'state') state = message.data;
      if (message.kind === 'end') task?.signal(message.signal ?? 'SIGTERM');
      if (message.kind !== 'launch' || message.start === undefined || task !== undefined) return;
      const caller = peer.isOwner === true ? { ...peer, pid: message.start.pid } : peer;
      const start = this.buildTaskStart(message.start, caller);
      if (!start.ok) {
        chunks.close(); // a caller that reads no replies must not get a refusal for each further launch
        const { kind, code, message: text } = start.error;
        return void send({ kind: 'refused', refusalKind: kind, refusalCode: code, text });
      }
      // a krgrun that saves checkpoints supplies its own signing key
      const persistsState = message.start.key.length > 0;
      const bundle = message.data ?? Buffer.alloc(0);
      task = new HomeTask(
        this.hostContext,
        {
          start: start.value,
          bundle,
          send,
          persistsState,
          freeBytes,
        },
        state,
      );
      state = undefined;
      // The caller can keep the stream open, which must not keep the task's memory.
      task.once('ended', () => {
        task = state = undefined;
        chunks.close();
      });
      void this.launch(caller, task);
    }, freeBytes);
    const holder = {
      uid: peer.uid,
      get bufferedBytes() {
        return (
          chunks.bufferedBytes +
          (state?.length ?? 0) +
          (task?.bufferedBytes ?? 0) +
          writer.unsentBytes(task?.buffers)
        );
      },
    };
    this.procMemory.addForCall(holder, stream);
    stream.on('data', (chunk: TaskChunk__Output) => chunks.push(chunk)).on('drain', () => task?.onDrain());
    for (const event of ['end', 'cancelled', 'error', 'close'] as const)
      stream.on(event, () => {
        chunks.close();
        state = undefined;
        task?.close(); // krgrun has disconnected
      });
    stream.once('end', () => stream.end());
  }

  // Builds the launch description for other nodes. The PID, user and credentials come from the caller's
  // identity, and not from the request.
  private buildTaskStart(requested: TaskStart__Output, caller: TaskCaller): Result<TaskStart__Output> {
    if (caller.isOwner === true && readStatus(caller.pid) === undefined)
      return refuse('task-caller-exited', { pid: caller.pid });
    const pid = this.clusterPid(caller.pid);
    if (this.find(pid) !== undefined) return refuse('task-already-running', { pid });
    const credentials = this.readCredentials(caller);
    // A rootless agent sends its owner's IDs and name on the cluster's machines, instead of the caller's.
    const { uid, gid, userName = UNKNOWN_USER_NAME } = this.hostContext.peers.self.owner ?? caller;
    const key = requested.key.length > 0 ? requested.key : randomBytes(KEY_BYTES);
    if (!credentials.ok) return credentials;
    const start = { ...requested, pid, uid, gid, userName, ...credentials.value, key };
    return ok({ ...start, groupNames: reportedGroupNames({ groups: groupsOf(start) }) });
  }

  private async launch({ pid: outerPid, uid }: Caller, task: HomeTask): Promise<void> {
    const { start, send } = task.launch;
    const { pid, args } = start;
    const file = basename(start.file);
    const started = this.track(pid, this.placeAndStart(task)).catch((error: unknown) =>
      failure('the task could not be started', error),
    );
    this.entries.set(pid, {
      task,
      started,
      outerPid,
      startTicks: readStat(outerPid)?.startTicks,
      uid,
      file,
      args: truncateArguments(['krgrun', '--task', start.file, ...args]),
    });
    task.on('ended', () => this.entries.get(pid)?.task === task && this.entries.delete(pid));
    task.on('note', (text) => this.journal.add('note', `${pid} (${file}): ${text}`, { pid }));
    const refusal = await started;
    if (refusal === undefined) return;
    send({ kind: 'refused', refusalKind: refusal.kind, refusalCode: refusal.code, text: refusal.message });
    task.close();
  }

  private async placeAndStart(task: HomeTask): Promise<Refusal | undefined> {
    const placement = await this.resolvePlacement(task.launch.start);
    if (!placement.ok) return placement.error;
    const prohibition = this.leavingReason(placement.value.node);
    if (prohibition === undefined) return this.startOnNode(task, placement.value);
    const isSchedulersChoice = task.launch.start.node === '';
    const { self } = this.hostContext.peers;
    return isSchedulersChoice ? this.startOnNode(task, { node: self, limitRunnable: 0 }) : prohibition;
  }

  private leavingReason(target: ClusterNode): Refusal | undefined {
    if (!this.isLeavingCluster) return undefined;
    const { self } = this.hostContext.peers;
    return target.id === self.id ? undefined : refuse('home-leaving-cluster', { node: self.name }).error;
  }

  private track<T>(pid: number, operation: Promise<T>): Promise<T> {
    this.operations.set(operation, pid);
    return operation.finally(() => this.operations.delete(operation));
  }

  /** Returns the PIDs of the tasks that are starting or migrating. */
  listBusy(): number[] {
    return [...this.operations.values()];
  }

  // If a node that the scheduler chose refuses the task, the task starts on this node instead.
  private async startOnNode(
    task: HomeTask,
    { node, limitRunnable }: TaskPlacement,
  ): Promise<Refusal | undefined> {
    const { self } = this.hostContext.peers;
    const refusal = await task.start(node.id, limitRunnable);
    if (refusal === undefined) return undefined;
    const rejection = withContext(`${node.name} cannot accept the task`, refusal);
    if (node.id === self.id || limitRunnable === 0) return rejection;
    this.journal.add('note', `${task.launch.start.pid} starts locally: ${rejection.message}`);
    return task.start(self.id);
  }

  private async resolvePlacement({
    node,
    placement,
    pid,
  }: TaskStart__Output): Promise<Result<TaskPlacement>> {
    const { peers } = this.hostContext;
    if (node !== '') {
      const found = peers.findMember(node);
      return found.ok
        ? ok({ node: found.value, limitRunnable: 0 })
        : refused({ ...found.error, kind: 'bad-input' });
    }
    const decision =
      placement === 'home'
        ? undefined
        : await this.choosePlacement({
            mode: placement === 'best' ? 'best' : 'auto',
            pid,
            rssBytes: UNKNOWN_BYTES,
            ...taskNodeSets(peers, pid),
          });
    return ok({
      node: peers.nodes.find(({ id }) => id === decision?.nodeId) ?? peers.self,
      limitRunnable: decision?.limitRunnable ?? 0,
    });
  }

  get count(): number {
    return this.entries.size;
  }

  /** The tasks that currently run on other nodes. */
  get remoteTasks(): readonly { readonly pid: number; readonly comm: string }[] {
    return [...this.entries]
      .filter(([, { task }]) => task.node !== this.hostContext.peers.self.id)
      .map(([pid, { file }]) => ({ pid, comm: file }));
  }

  // A user can keep the connection open after krgrun has exited. The task then ends as soon as it would be taken
  // for a later holder of the PID.
  private find(pid: number): TaskEntry | undefined {
    const entry = this.entries.get(pid);
    const holder = entry && readStat(entry.outerPid);
    if (entry === undefined || holder === undefined || holder.startTicks === entry.startTicks) return entry;
    this.entries.delete(pid);
    entry.task.close();
    return undefined;
  }

  /** Returns the ID of the node that runs the task, or undefined if this node has no task with this PID. */
  nodeOf(pid: number): number | undefined {
    return this.find(pid)?.task.node;
  }

  /** Returns the UID of the user who launched the task, or undefined if this node has no task with this PID. */
  uidOf(pid: number): number | undefined {
    return this.find(pid)?.uid;
  }

  /** Returns the task's total CPU time on all nodes, or undefined if this node has no task with this PID. */
  cpuMsOf(pid: number): number | undefined {
    return this.find(pid)?.task.cpuMs;
  }

  /**
   * Converts a PID in the agent's namespace to the cluster-wide PID. A PID outside this node's range gets an
   * alias, a cluster-wide number above all real PIDs (see proto/pid.ts).
   */
  clusterPid(outerPid: number): number {
    const { id } = this.hostContext.peers.self;
    const { low, high } = localRange(id);
    return outerPid >= low && outerPid <= high ? outerPid : alias(id, outerPid);
  }

  /** Returns the PID of the task's krgrun in the agent's namespace, or undefined if there is no such task. */
  outerPid(pid: number): number | undefined {
    return this.find(pid)?.outerPid;
  }

  /**
   * Calls `listener` with the wait status when the task ends; see the `ended` event of HomeTask.
   *
   * @returns a function that removes the listener, or undefined if there is no such task
   */
  onceEnded(pid: number, listener: (status: number | undefined) => void): (() => void) | undefined {
    const task = this.find(pid)?.task;
    task?.once('ended', listener);
    return task === undefined ? undefined : () => void task.off('ended', listener);
  }

  /**
   * Migrates a task to `target` and records the outcome in the journal.
   *
   * @param limitRunnable the target refuses if it has more runnable threads than this; 0 for no limit
   */
  async migrate(
    pid: number,
    target: ClusterNode,
    reason: string,
    limitRunnable: number,
  ): Promise<MigrateReply> {
    const entry = this.find(pid);
    // krgps lists a task before the task runs, so a request waits for the start.
    if (entry === undefined || (await entry.started) !== undefined)
      return { refusal: toRefusalMessage(refuse('task-not-found', { pid }).error) };
    const source = entry.task.node;
    const prohibition = this.leavingReason(target);
    const result =
      prohibition === undefined
        ? await this.track(pid, entry.task.migrate(target.id, limitRunnable))
        : refused(prohibition);
    const name = `${pid} (${entry.file})`;
    if (!result.ok) {
      this.journal.add(
        'refused',
        `${name} was not migrated to ${target.name} (${reason}): ${result.error.message}`,
        { pid },
      );
      return {
        refusal: toRefusalMessage(withContext(`${pid} was not migrated to ${target.name}`, result.error)),
      };
    }
    const { downtimeMs, totalMs } = result.value;
    const loggedMigration = { pid, comm: entry.file, source, target: target.id, reason, downtimeMs };
    if (totalMs > 0)
      this.journal.add(
        'migration',
        `${name} migrated to ${target.name}, ${reason}: frozen for ${downtimeMs.toFixed(1)} ms of ${totalMs.toFixed(1)} ms`,
        { pid },
        loggedMigration,
      );
    return { node: target.id, downtimeMs, totalMs };
  }

  /** Returns the task's row for krgps, or undefined if this node has no task with this PID. */
  rowOf(pid: number): Process | undefined {
    const entry = this.find(pid);
    return entry === undefined ? undefined : this.toRow(pid, entry);
  }

  /** Returns the krgps rows of the tasks in `pids`, or of all tasks if `pids` is empty. */
  list(pids: readonly number[]): Process[] {
    const wantedPids = new NumberSet(pids);
    return [...this.entries.keys()]
      .filter((pid) => wantedPids.size === 0 || wantedPids.has(pid))
      .flatMap((pid) => this.rowOf(pid) ?? []);
  }

  private toRow(pid: number, { task, outerPid, uid, file, args }: TaskEntry): Process {
    const stat = readStat(outerPid);
    const overdueMs = task.overdueMs(performance.now());
    return {
      pid,
      ppid: stat === undefined ? 0 : this.clusterPid(stat.ppid),
      node: task.node,
      home: this.hostContext.peers.self.id,
      nmigs: task.nmigs,
      state: 'R',
      uid: readStatus(outerPid)?.uid ?? uid,
      cpuMs: task.cpuMs,
      rssBytes: task.usage.rssBytes,
      comm: file,
      args: [...args],
      load: 1,
      autoMigratable: true,
      treeRoot: pid,
      tty: terminalName(stat?.ttyNr ?? 0),
      ageMs: stat === undefined ? 0 : readUptimeMs() - stat.startTicks * TICK_MS,
      progress: task.progress,
      cantmove:
        overdueMs < OVERDUE_THRESHOLD_MS
          ? ''
          : `has not reached a checkpoint for ${Math.round(overdueMs / 1000)} s`,
    };
  }

  close(): void {
    for (const { task } of this.entries.values()) task.close();
  }
}

type LaunchStream = ServerDuplexStream<TaskChunk__Output, TaskChunk>;

/** Creates the gRPC service that `krgrun --task` calls, bound to one caller. */
export function createTasksService(tasks: HomeTasks, caller: TaskCaller): ServiceBinding {
  const { service } = (loadPackageDefinition(packageDefinition) as unknown as TaskPackage).krg.Tasks;
  return { service, handlers: { Launch: (stream: LaunchStream) => tasks.serve(stream, caller) } };
}
