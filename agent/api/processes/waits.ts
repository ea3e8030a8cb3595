// Lets a caller other than the parent wait for a process or task to exit (krgwait). The wait normally takes
// place on the home node, where the exit is visible: either the process itself exits there, or its stand-in
// does (the deputy of a migrated process, or the krgrun process of a task).
import type { sendUnaryData, ServerUnaryCall, ServiceError } from '@grpc/grpc-js';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type {
  Actor__Output,
  AwaitExitReply,
  AwaitExitReply__Output,
  AwaitExitRequest__Output,
} from '../../../proto';
import type { AgentContext } from '../../context';
import { startProgram } from '../../platform/linux/child-process';
import { passForeignBarrier } from '../../migration/sandbox/tree-barriers';
import { responsibleNodeOf, outerPidOf } from '../../migration/trees/resolve-pid';
import { ThreadResolver } from '../../migration/trees/thread-resolver';
import { describeCallError, toRefusalMessage } from '../../cluster/rpc/peer-client';
import { refusal, failure } from '../../../proto/errors';
import type { HomeTasks } from '../../migration/tasks/home-tasks';
import type { Peers } from '../../cluster/rpc/peers';

export type AwaitCall = ServerUnaryCall<AwaitExitRequest__Output, AwaitExitReply>;
export type AwaitCallback = sendUnaryData<AwaitExitReply>;

export class ProcessWaits {
  private readonly threadResolver: ThreadResolver;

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
  ) {
    this.threadResolver = new ThreadResolver(agent);
  }

  /**
   * Like `waitAnywhere`, for a caller on this node. A caller in a sandbox gets the reply only once its cache
   * reflects the file changes of the process that has exited.
   */
  waitForCaller(call: AwaitCall, actor: Actor__Output, callerOuterPid: number, respond: AwaitCallback): void {
    const { cgroups, guests, peers } = this.agent;
    const guest = callerOuterPid > 0 ? guests.ofCgroup(cgroups.nameOf(callerOuterPid))?.record : undefined;
    // An untrusted node may not ask for barriers, nor wait for the processes of other nodes.
    if (guest?.sandbox?.hasFiles !== true || peers.self.isUntrusted === true)
      return this.waitAnywhere(call, actor, respond);
    const barrier = { target: peers.self.id, uid: actor.uid };
    this.waitAnywhere(call, actor, (error, reply) => {
      void passForeignBarrier(peers, guest.filesNode ?? guest.home, barrier).then(() =>
        respond(error, reply),
      );
    });
  }

  /**
   * Waits for a process of any node on behalf of `actor`. If the home node does not know the PID, searches
   * the cluster for the process.
   */
  private waitAnywhere(call: AwaitCall, actor: Actor__Output | null, respond: AwaitCallback): void {
    const { pid } = call.request;
    const node = responsibleNodeOf(this.agent, pid);
    if (node === undefined) return respond(null, notFoundReply(pid));
    this.waitOnNode(node, call, actor, (error, reply, ...rest) => {
      if (reply?.refusal?.kind !== 'not-found') return respond(error, reply, ...rest);
      void this.threadResolver.resolveInCluster([pid]).then(([search]) => {
        if (search?.ok === false) return respond(null, { refusal: toRefusalMessage(search.error) });
        const found = search?.value;
        if (found?.pid === pid && found.node !== node) this.waitOnNode(found.node, call, actor, respond);
        else respond(null, reply);
      });
    });
  }

  private waitOnNode(
    node: number,
    call: AwaitCall,
    actor: Actor__Output | null,
    respond: AwaitCallback,
  ): void {
    const { peers } = this.agent;
    if (node === peers.self.id) return this.waitLocally(call, actor, respond);
    awaitOnNode(peers, node, call.request.pid, actor, call, respond);
  }

  /** Waits for a process that runs on this node or has a deputy here. */
  waitLocally(call: AwaitCall, actor: Actor__Output | null, respond: AwaitCallback): void {
    const { pid } = call.request;
    const outerPid = outerPidOf(this.agent, pid);
    if (outerPid === undefined) return respond(null, notFoundReply(pid));
    if (actor === null) return respond(null, notPermittedReply(pid));
    const args = ['wait', actor.uid, actor.gid, outerPid].map(String);
    startProgram(join(this.agent.nativeDirectory, 'krg-procctl'), args, { streams: ['stdout'] })
      .then(async ({ stdout, kill }) => {
        // The user can stop the helper, and only SIGKILL ends a stopped process.
        call.on('cancelled', () => kill('SIGKILL'));
        if (call.cancelled) kill('SIGKILL');
        respond(null, parseWaitOutput(pid, await text(stdout)));
      })
      .catch((error: unknown) =>
        respond(null, { refusal: toRefusalMessage(failure(`cannot wait for ${pid}`, error)) }),
      );
  }
}

function notFoundReply(pid: number): AwaitExitReply {
  return { refusal: toRefusalMessage(refusal('pid-not-found', { pid })) };
}

function notPermittedReply(pid: number): AwaitExitReply {
  return { refusal: toRefusalMessage(refusal('wait-not-permitted', { pid })) };
}

/**
 * Converts the output of `krg-procctl wait` into a reply. Empty output means that the process does not exist.
 */
export function parseWaitOutput(pid: number, output: string): AwaitExitReply {
  const ended = /^ended ?(?<status>\d*)$/m.exec(output)?.groups;
  if (ended !== undefined) return { statusKnown: ended['status'] !== '', status: Number(ended['status']) };
  if (output.startsWith('forbidden')) return notPermittedReply(pid);
  return output === ''
    ? notFoundReply(pid)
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
  respond: AwaitCallback,
): void {
  const upstream = peers
    .client(node)
    .awaitExit({ pid, actor }, (error: ServiceError | null, reply?: AwaitExitReply__Output) => {
      if (error === null && reply !== undefined) return respond(null, { ...reply });
      const reason = describeCallError(error, peers.route(node), 0);
      respond(null, { refusal: toRefusalMessage(refusal('wait-connection-lost', { pid, error: reason })) });
    });
  call.on('cancelled', () => upstream.cancel());
}
