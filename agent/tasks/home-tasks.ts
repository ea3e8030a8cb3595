// All tasks whose home is this node, by the PID of their krgrun: hands them over to it, shows them and moves
// them.
import { basename } from 'node:path';
import { randomBytes } from 'node:crypto';
import { loadPackageDefinition, type ServerDuplexStream } from '@grpc/grpc-js';
import {
  alias,
  nativeRange,
  ok,
  packageDefinition,
  legacyRefuse,
  type MigrateReply,
  type Process,
  type Refusal,
  type Result,
  type TaskChunk,
  type TaskChunk__Output,
  type TaskPackage,
  type TaskStart__Output,
} from '../../proto';
import type { PlacedDecision } from '../../scheduler/state/decisions';
import type { BirthSpec } from '../../scheduler/state/requests';
import { shortArguments } from '../native/memory-texts';
import type { Caller } from '../native/peer-credentials';
import { HomeTask } from './home-task';
import type { Hosts } from './incarnation';
import type { Offer } from '../cluster/handlers';
import type { Journal } from '../daemon/log';
import { withoutHosts } from '../cluster/hosts';
import type { ClusterNode } from '../cluster/member-names';
import { readStat, readStatus, readUptimeMs, TICK_MS } from '../linux/proc/proc';
import { terminalName } from '../linux/terminal';
import { failure } from '../../proto/errors';
import { toldName } from '../linux/user-names';
import { toMessage } from '../cluster/peer-client';
import type { TaskMemory } from './task-memory';
import { ChunkReader, sendInChunks, type TaskMessage } from './task-messages';
import type { ReadRights } from './task-rights';

const KEY_BYTES = 32;
const UNKNOWN_BYTES = 0; // nobody knows what it will need
const LATE_MS = 1000; // a task has the state ready sooner, or is worth a word

/** A task and its krgrun. */
interface Entry {
  readonly task: HomeTask;
  readonly hostPid: number;
  readonly uid: number;
  readonly file: string;
  readonly args: readonly string[];
}

/** Where a task begins. */
interface Place {
  readonly node: ClusterNode;
  /** The node refuses when it has more runnable tasks; 0: come what may. */
  readonly limitRunnable: number;
}

export class HomeTasks {
  private readonly entries = new Map<number, Entry>();

  /** `place`: where a task is to begin whose user has not said it. */
  constructor(
    private readonly hosts: Hosts,
    private readonly journal: Journal,
    private readonly place: (spec: BirthSpec) => Promise<PlacedDecision>,
    private readonly memory: TaskMemory,
    private readonly readRights: ReadRights,
  ) {}

  /** Answers a krgrun --task: the very process that has made the connection. */
  serve(stream: ServerDuplexStream<TaskChunk__Output, TaskChunk>, caller: Caller): void {
    const send = (message: TaskMessage): boolean =>
      sendInChunks((chunk) => !stream.writable || stream.write(chunk), message);
    const room = (): number => this.memory.roomFor(caller.uid);
    let task: HomeTask | undefined;
    let state: Buffer | undefined;
    const chunks = new ChunkReader((message) => {
      if (message.kind === 'state') state = message.data;
      if (message.kind === 'end') task?.signal(message.signal ?? 'SIGTERM');
      if (message.kind !== 'launch' || message.start === undefined || task !== undefined) return;
      const start = this.startFor(message.start, caller);
      if (!start.ok)
        return void send({
          kind: 'refused',
          refusalKind: start.error.kind,
          refusalCode: start.error.code,
          text: start.error.sentence,
        });
      const isKept = message.start.key.length > 0; // and has to be sealed with the key of whoever keeps it
      const bundle = message.data ?? Buffer.alloc(0);
      task = new HomeTask(this.hosts, { start: start.value, bundle, send, state, isKept, room });
      state = undefined;
      void this.launch(caller, task);
    }, room);
    const holder = {
      uid: caller.uid,
      get heldBytes() {
        return chunks.heldBytes + (state?.length ?? 0) + (task?.heldBytes ?? 0);
      },
    };
    this.memory.add(holder);
    stream.on('data', (chunk: TaskChunk__Output) => chunks.push(chunk)).on('drain', () => task?.drained());
    for (const event of ['end', 'cancelled', 'error', 'close'] as const)
      stream.on(event, () => {
        this.memory.remove(holder);
        chunks.close();
        state = undefined;
        task?.close(); // nobody waits for it any more
      });
    stream.once('end', () => stream.end());
  }

  // As it is told to nodes, whatever krgrun says of itself.
  private startFor(said: TaskStart__Output, caller: Caller): Result<TaskStart__Output> {
    const pid = this.shown(caller.pid);
    if (this.entries.has(pid)) return legacyRefuse('busy', `${pid} has a task already`);
    const rights = this.readRights(caller);
    const { uid, gid } = this.hosts.peers.self.owner ?? caller; // as machines know him
    const key = said.key.length > 0 ? said.key : randomBytes(KEY_BYTES);
    const userName = this.hosts.peers.self.owner === undefined ? toldName(uid) : '';
    return rights.ok ? ok({ ...said, pid, uid, gid, userName, rights: rights.value, key }) : rights;
  }

  private async launch({ pid: hostPid, uid }: Caller, task: HomeTask): Promise<void> {
    const { start, send } = task.launched;
    const { pid, args } = start;
    const file = basename(start.file);
    this.entries.set(pid, {
      task,
      hostPid,
      uid,
      file,
      args: shortArguments(['krgrun', '--task', start.file, ...args]),
    });
    task.on('ended', () => this.entries.delete(pid));
    task.on('note', (text) => this.journal.add('note', `${pid} (${file}): ${text}`, { pid }));
    const refusal = await this.beginSomewhere(task).catch((error: unknown) =>
      failure('it cannot begin', error),
    );
    if (refusal === undefined) return;
    send({ kind: 'refused', refusalKind: refusal.kind, refusalCode: refusal.code, text: refusal.sentence });
    task.close();
  }

  private async beginSomewhere(task: HomeTask): Promise<Refusal | undefined> {
    const place = await this.placeFor(task.launched.start);
    return place.ok ? this.begin(task, place.value) : place.error;
  }

  // Where nobody has asked for a node there is always this one.
  private async begin(task: HomeTask, { node, limitRunnable }: Place): Promise<Refusal | undefined> {
    const { self } = this.hosts.peers;
    const refusal = await task.begin(node.id, limitRunnable);
    if (refusal === undefined) return undefined;
    const sentence = `${node.name} did not take the task: ${refusal.sentence}`;
    if (node.id === self.id || limitRunnable === 0) return { ...refusal, sentence };
    this.journal.add('note', `${task.launched.start.pid} begins here: ${sentence}`);
    return task.begin(self.id);
  }

  private async placeFor({ node, wish, pid, uid }: TaskStart__Output): Promise<Result<Place>> {
    const { peers } = this.hosts;
    if (node !== '') {
      const found = peers.findMember(node);
      return found.ok
        ? ok({ node: found.value, limitRunnable: 0 })
        : legacyRefuse('bad-input', found.error.sentence);
    }
    const placed =
      wish === 'home'
        ? undefined
        : await this.place({
            wish: wish === 'best' ? 'best' : 'auto',
            pid,
            rssBytes: UNKNOWN_BYTES,
            ...withoutHosts({}, peers, { pid, isRoots: uid === 0 }),
          });
    return ok({
      node: peers.nodes.find(({ id }) => id === placed?.nodeId) ?? peers.self,
      limitRunnable: placed?.limitRunnable ?? 0,
    });
  }

  get count(): number {
    return this.entries.size;
  }

  /** Those that run on other nodes. */
  get away(): readonly { readonly pid: number; readonly comm: string }[] {
    return [...this.entries]
      .filter(([, { task }]) => task.node !== this.hosts.peers.self.id)
      .map(([pid, { file }]) => ({ pid, comm: file }));
  }

  /** Id of the node on which a task of this home runs; undefined when there is none of this PID. */
  nodeOf(pid: number): number | undefined {
    return this.entries.get(pid)?.task.node;
  }

  /** CPU time of a task of this home, on all nodes, in ms; undefined when there is none of this PID. */
  cpuMsOf(pid: number): number | undefined {
    return this.entries.get(pid)?.task.cpuMs;
  }

  /** The PID under which the cluster sees a process of this node. */
  shown(hostPid: number): number {
    const { id } = this.hosts.peers.self;
    const { low, high } = nativeRange(id);
    return hostPid >= low && hostPid <= high ? hostPid : alias(id, hostPid);
  }

  /** The PID here of a task's krgrun; undefined when it is none. */
  hostPid(pid: number): number | undefined {
    return this.entries.get(pid)?.hostPid;
  }

  /**
   * Calls back when a task of this home has ended, as HomeTask's `ended` does; returns what takes that back,
   * undefined when there is no such task.
   */
  onceEnded(pid: number, listener: (status: number | undefined) => void): (() => void) | undefined {
    const task = this.entries.get(pid)?.task;
    task?.once('ended', listener);
    return task === undefined ? undefined : () => void task.off('ended', listener);
  }

  /**
   * Has a task go on at another node, which refuses when it has more runnable tasks than `limitRunnable`; 0:
   * come what may.
   */
  async move(pid: number, target: ClusterNode, reason: string, limitRunnable: number): Promise<MigrateReply> {
    const entry = this.entries.get(pid);
    if (entry === undefined)
      return { refusal: toMessage(legacyRefuse('not-found', `there is no task ${pid}`).error) };
    const source = entry.task.node;
    const done = await entry.task.move(target.id, limitRunnable);
    const name = `${pid} (${entry.file})`;
    if (!done.ok) {
      this.journal.add(
        'refused',
        `${name} was not moved to ${target.name} (${reason}): ${done.error.sentence}`,
        { pid },
      );
      return {
        refusal: toMessage({
          ...done.error,
          sentence: `${pid} was not moved to ${target.name}: ${done.error.sentence}`,
        }),
      };
    }
    const { frozenMs, totalMs } = done.value;
    const move = { pid, comm: entry.file, source, target: target.id, reason, frozenMs };
    if (totalMs > 0)
      this.journal.add(
        'migration',
        `${name} moved to ${target.name}, ${reason}: stood still for ${frozenMs.toFixed(1)} ms of ${totalMs.toFixed(1)} ms`,
        { pid },
        move,
      );
    return { node: target.id, frozenMs, totalMs };
  }

  /** One task as krgps shows it; undefined when there is none of this PID. */
  shownAs(pid: number): Process | undefined {
    const entry = this.entries.get(pid);
    return entry === undefined ? undefined : this.row(pid, entry);
  }

  /** All tasks, or those asked for, as krgps shows them. */
  list(pids: readonly number[]): Process[] {
    const wanted = new Set(pids);
    return [...this.entries]
      .filter(([pid]) => wanted.size === 0 || wanted.has(pid))
      .map(([pid, entry]) => this.row(pid, entry));
  }

  private row(pid: number, { task, hostPid, uid, file, args }: Entry): Process {
    const stat = readStat(hostPid);
    const lateMs = task.lateMs(performance.now());
    return {
      pid,
      ppid: stat === undefined ? 0 : this.shown(stat.ppid),
      node: task.node,
      home: this.hosts.peers.self.id,
      nmigs: task.nmigs,
      state: 'R',
      uid: readStatus(hostPid)?.uid ?? uid,
      cpuMs: task.cpuMs,
      rssBytes: task.figures.rssBytes,
      comm: file,
      args: [...args],
      load: 1,
      mayMigrate: true,
      unitRoot: pid,
      tty: terminalName(stat?.ttyNr ?? 0),
      ageMs: stat === undefined ? 0 : readUptimeMs() - stat.startTicks * TICK_MS,
      progress: task.progress,
      cantmove: lateMs < LATE_MS ? '' : `has not reached a checkpoint for ${Math.round(lateMs / 1000)} s`,
    };
  }

  close(): void {
    for (const { task } of this.entries.values()) task.close();
  }
}

type LaunchStream = ServerDuplexStream<TaskChunk__Output, TaskChunk>;

/** What krgrun --task asks, as one caller is offered it. */
export function taskOffer(tasks: HomeTasks, caller: Caller): Offer {
  const { service } = (loadPackageDefinition(packageDefinition) as unknown as TaskPackage).krg.Tasks;
  return { service, handlers: { Launch: (stream: LaunchStream) => tasks.serve(stream, caller) } };
}
