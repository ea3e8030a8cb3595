// Lets a caller other than the parent wait for a process or task to exit (krgwait). The wait normally takes
// place on the home node, where the exit is visible: either the process itself exits there, or its stand-in
// does (the deputy of a migrated process, or the krgrun process of a task). A process that a guest has forked
// has no deputy, so the wait takes place where the process runs, and starts again after each migration.
import type { sendUnaryData, ServerUnaryCall, ServiceError } from '@grpc/grpc-js';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type {
  Actor__Output,
  AwaitExitReply,
  AwaitExitReply__Output,
  AwaitExitRequest__Output,
} from '../../../proto';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import type { AgentContext } from '../../context';
import { startProgram } from '../../platform/linux/child-process';
import type { WaitEvent } from '../../platform/wire/control';
import { decodeReplies } from '../../platform/linux/helper-calls';
import { passForeignBarrier } from '../../migration/sandbox/tree-barriers';
import type { DirectSignals } from '../../migration/source/direct-signals';
import { outerPidOf, responsibleNodeOf } from '../../migration/trees/resolve-pid';
import { ThreadResolver } from '../../migration/trees/thread-resolver';
import { describeCallError, toRefusalMessage } from '../../cluster/rpc/peer-client';
import { refusal, failure } from '../../../proto/errors';
import type { HomeTasks } from '../../migration/tasks/home-tasks';
import type { PidHolders } from './pid-holders';
import type { Peers } from '../../cluster/rpc/peers';

export type AwaitCall = ServerUnaryCall<AwaitExitRequest__Output, AwaitExitReply>;
export type AwaitCallback = sendUnaryData<AwaitExitReply>;

const TRANSIT_POLL_INTERVAL_MS = 50;
const MAX_SEARCHES = 5; // a process can migrate during a search, or between a search and the wait that follows

export class ProcessWaits {
  private readonly threadResolver: ThreadResolver;
  private readonly activeWaits = new Set<{ readonly outerPid: number; readonly discard: AbortController }>();
  /** The callbacks of the waits for each provisional copy, by outer PID. */
  private readonly provisionalWaits = new Map<number, Set<() => void>>();

  constructor(
    private readonly agent: Pick<
      AgentContext,
      | 'cgroups'
      | 'gossip'
      | 'guests'
      | 'peers'
      | 'nativeDirectory'
      | 'remoteTrees'
      | 'table'
      | 'guestNamespace'
    >,
    private readonly directSignals: Pick<DirectSignals, 'isProvisional'>,
    private readonly pidHolders: Pick<PidHolders, 'whyAmbiguous'>,
  ) {
    this.threadResolver = new ThreadResolver(agent);
    agent.guests.on('discarding', (outerPids) => {
      const discarded = new Set(outerPids);
      for (const { outerPid, discard } of this.activeWaits) if (discarded.has(outerPid)) discard.abort();
    });
  }

  /**
   * Like `waitAnywhere`, for a caller on this node. A caller in a sandbox gets the reply only once its cache
   * reflects the file changes of the process that has exited.
   */
  async waitForCaller(
    call: AwaitCall,
    actor: Actor__Output,
    callerOuterPid: number,
  ): Promise<AwaitExitReply> {
    const { cgroups, guests, peers } = this.agent;
    const guest = callerOuterPid > 0 ? guests.ofCgroup(cgroups.nameOf(callerOuterPid))?.record : undefined;
    const reply = await this.waitAnywhere(call, actor);
    if (guest?.sandbox?.hasFiles === true)
      await passForeignBarrier(peers, guest.filesNode ?? guest.home, {
        target: peers.self.id,
        uid: actor.uid,
      });
    return reply;
  }

  /**
   * Waits for a process of any node on behalf of `actor`. Searches the cluster if the home node does not know
   * the PID, and again whenever the process has migrated without a deputy.
   */
  private async waitAnywhere(call: AwaitCall, actor: Actor__Output): Promise<AwaitExitReply> {
    const { pid } = call.request;
    const firstNode = responsibleNodeOf(this.agent, pid);
    if (firstNode === undefined) return notFoundReply(pid);
    let reply = await this.waitOnNode(firstNode, call, actor);
    if (reply.refusal?.kind === 'not-found') reply = (await this.searchAndWait(call, actor, false)) ?? reply;
    while (reply.refusal?.code === 'wait-lost-track') {
      const next = await this.searchAndWait(call, actor, true);
      if (next === undefined) break;
      reply = next;
    }
    return reply;
  }

  // Waits on the node that runs the process. Returns undefined if no node does, or if the call is cancelled.
  private async searchAndWait(
    call: AwaitCall,
    actor: Actor__Output,
    hasMigrated: boolean,
  ): Promise<AwaitExitReply | undefined> {
    const { pid } = call.request;
    for (let count = 0; count < MAX_SEARCHES && !call.cancelled; count++) {
      if (hasMigrated) await sleep(TRANSIT_POLL_INTERVAL_MS);
      // Thousands of waits can arrive here together, and each search reads every guest of this node.
      await awaitUserTurn(chargedUidOf(actor.uid));
      const [search] = await this.threadResolver.resolveInCluster([pid]);
      if (search?.ok === false) return { refusal: toRefusalMessage(search.error) };
      const found = search?.value;
      if (found?.pid === pid) {
        const reply = await this.waitOnNode(found.node, call, actor);
        if (reply.refusal?.kind !== 'not-found') return reply;
      } else if (!hasMigrated) break;
    }
    return undefined;
  }

  // Checks the PID before each wait, because a duplicate can arise while an earlier wait is in progress.
  private async waitOnNode(node: number, call: AwaitCall, actor: Actor__Output): Promise<AwaitExitReply> {
    const { peers } = this.agent;
    const ambiguity = await this.pidHolders.whyAmbiguous(call.request.pid);
    if (ambiguity !== undefined) return { refusal: toRefusalMessage(ambiguity) };
    if (node === peers.self.id) return this.waitLocally(call, actor);
    return new Promise((resolve) => awaitOnNode(peers, node, call.request.pid, actor, call, resolve));
  }

  /**
   * Waits for a process that runs on this node or has a deputy here. Never rejects. The refusal `wait-lost-track`
   * means that a migration has intervened, so the caller must search for the process.
   */
  async waitLocally(call: AwaitCall, actor: Actor__Output | null): Promise<AwaitExitReply> {
    const { pid } = call.request;
    try {
      const outerPid = outerPidOf(this.agent, pid);
      if (outerPid === undefined) return notFoundReply(pid);
      if (actor === null) return notPermittedReply(pid);
      // A deputy can be in the cgroup of a migrating guest, but is never discarded with that guest.
      const hasDeputy = this.agent.remoteTrees.all().some(({ record }) => record.pids.includes(pid));
      if (hasDeputy || !this.directSignals.isProvisional(outerPid))
        return await this.runHelper(call, actor, outerPid);
      if (!call.cancelled) await this.waitWhileProvisional(call, outerPid);
      return lostTrackReply(pid);
    } catch (error) {
      return { refusal: toRefusalMessage(failure(`cannot wait for ${pid}`, error)) };
    }
  }

  // Also resolves if the call is cancelled. A user can have thousands of waits, so they share one poll per process.
  private waitWhileProvisional(call: AwaitCall, outerPid: number): Promise<void> {
    const callbacks = this.provisionalWaits.get(outerPid) ?? this.startPolling(outerPid);
    return new Promise((resolve) => {
      const finish = (): void => {
        callbacks.delete(finish);
        call.off('cancelled', finish);
        resolve();
      };
      callbacks.add(finish);
      call.on('cancelled', finish);
    });
  }

  private startPolling(outerPid: number): Set<() => void> {
    const callbacks = new Set<() => void>();
    this.provisionalWaits.set(outerPid, callbacks);
    const isProvisional = (): boolean => {
      try {
        return this.directSignals.isProvisional(outerPid);
      } catch {
        return true; // /proc is unreadable while the node is out of descriptors
      }
    };
    const timer = setInterval(() => {
      if (callbacks.size > 0 && isProvisional()) return;
      clearInterval(timer);
      this.provisionalWaits.delete(outerPid);
      for (const finish of callbacks) finish();
    }, TRANSIT_POLL_INTERVAL_MS);
    return callbacks;
  }

  // Call in the same turn of the event loop as `isProvisional`, so that no discard goes unnoticed.
  private async runHelper(call: AwaitCall, actor: Actor__Output, outerPid: number): Promise<AwaitExitReply> {
    const { pid } = call.request;
    const wait = { outerPid, discard: new AbortController() };
    const { signal } = wait.discard;
    this.activeWaits.add(wait);
    try {
      const args = ['wait', actor.uid, outerPid].map(String);
      const helper = await startProgram(join(this.agent.nativeDirectory, 'krg-procctl'), args, {
        streams: ['stdout'],
      });
      // The user can stop the helper, and only SIGKILL ends a stopped process.
      const stop = (): void => void helper.kill('SIGKILL');
      call.on('cancelled', stop);
      signal.addEventListener('abort', stop);
      if (call.cancelled || signal.aborted) stop();
      const output = await buffer(helper.stdout).finally(() => call.off('cancelled', stop));
      return signal.aborted
        ? lostTrackReply(pid)
        : toWaitReply(pid, decodeReplies('WaitEvent', output).at(-1));
    } finally {
      this.activeWaits.delete(wait);
    }
  }
}

function lostTrackReply(pid: number): AwaitExitReply {
  return { refusal: toRefusalMessage(refusal('wait-lost-track', { pid })) };
}

function notFoundReply(pid: number): AwaitExitReply {
  return { refusal: toRefusalMessage(refusal('pid-not-found', { pid })) };
}

function notPermittedReply(pid: number): AwaitExitReply {
  return { refusal: toRefusalMessage(refusal('wait-not-permitted', { pid })) };
}

/** Converts the last event of `krg-procctl wait` into a reply. Without an event, the process does not exist. */
export function toWaitReply(pid: number, event: WaitEvent | undefined): AwaitExitReply {
  if (event === undefined) return notFoundReply(pid);
  if (event.state === 'WAIT_FORBIDDEN') return notPermittedReply(pid);
  return event.state === 'WAIT_ENDED'
    ? { statusKnown: event.status !== undefined, status: event.status ?? 0 }
    : { refusal: toRefusalMessage(refusal('wait-helper-killed', { pid })) };
}

/**
 * Replies when a task of this home node has ended, or immediately with a refusal if there is no such task.
 */
export function awaitTask(tasks: HomeTasks, pid: number, call: AwaitCall, respond: AwaitCallback): void {
  const unsubscribe = tasks.onceEnded(pid, (status) =>
    respond(null, { statusKnown: status !== undefined, status: status ?? 0 }),
  );
  if (unsubscribe === undefined)
    return respond(null, {
      refusal: toRefusalMessage(refusal('task-not-found', { pid })),
    });
  call.on('cancelled', unsubscribe);
}

/**
 * Forwards a wait to another node, normally the home node of the process or task. The call has no deadline,
 * because a program may run for weeks. The connection's keepalive pings detect a dead peer.
 */
export function awaitOnNode(
  peers: Peers,
  node: number,
  pid: number,
  actor: Actor__Output | null,
  call: AwaitCall,
  respond: (reply: AwaitExitReply) => void,
): void {
  const cancel = (): void => upstream.cancel();
  const upstream = peers
    .client(node)
    .awaitExit({ pid, actor }, (error: ServiceError | null, reply?: AwaitExitReply__Output) => {
      call.off('cancelled', cancel);
      if (error === null && reply !== undefined) return respond({ ...reply });
      const reason = describeCallError(error, peers.route(node), 0);
      respond({ refusal: toRefusalMessage(refusal('wait-connection-lost', { pid, error: reason })) });
    });
  call.on('cancelled', cancel);
  if (call.cancelled) cancel();
}
