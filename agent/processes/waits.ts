// Waiting for the end of processes and tasks on behalf of others than their parents: at the home, where the
// process, its deputy or its krgrun ends with the status.
import type { sendUnaryData, ServerUnaryCall, ServiceError } from '@grpc/grpc-js';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Actor__Output, AwaitReply, AwaitReply__Output, AwaitRequest__Output } from '../../proto';
import type { Machine } from '../units/machine';
import { startProgram } from '../linux/child-process';
import { nodeAskedFor, hostPidOf } from '../units/resolve-pid';
import { ThreadResolver } from '../units/thread-resolver';
import { sentenceOf, toMessage } from '../cluster/peer-client';
import { legacyRefusal, failure } from '../../proto/errors';
import type { HomeTasks } from '../tasks/home-tasks';
import type { Peers } from '../cluster/peers';

export type AwaitCall = ServerUnaryCall<AwaitRequest__Output, AwaitReply>;
export type AwaitAnswer = sendUnaryData<AwaitReply>;

export class Waits {
  private readonly threadResolver: ThreadResolver;

  constructor(
    private readonly agent: Pick<Machine, 'peers' | 'nativeDirectory' | 'awayUnits' | 'table' | 'guest'>,
  ) {
    this.threadResolver = new ThreadResolver(agent);
  }

  /** Waits for a process of any node, in the name of a user. */
  cluster(call: AwaitCall, actor: Actor__Output | null, answer: AwaitAnswer): void {
    const { pid } = call.request;
    const node = nodeAskedFor(this.agent, pid);
    if (node === undefined) return answer(null, nobody(pid));
    this.at(node, call, actor, (error, reply, ...more) => {
      if (reply?.refusal?.kind !== 'not-found') return answer(error, reply, ...more);
      void this.threadResolver.cluster([pid]).then(([found]) => {
        if (found?.pid === pid && found.node !== node) this.at(found.node, call, actor, answer);
        else answer(null, reply);
      });
    });
  }

  private at(node: number, call: AwaitCall, actor: Actor__Output | null, answer: AwaitAnswer): void {
    const { peers } = this.agent;
    if (node === peers.self.id) return this.own(call, actor, answer);
    awaitAt(peers, node, call.request.pid, actor, call, answer);
  }

  /** Waits for a process whose home is this node. */
  own(call: AwaitCall, actor: Actor__Output | null, answer: AwaitAnswer): void {
    const { pid } = call.request;
    const hostPid = hostPidOf(this.agent, pid);
    if (hostPid === undefined) return answer(null, nobody(pid));
    if (actor === null) return answer(null, forbidden(pid));
    const words = ['wait', actor.uid, actor.gid, hostPid].map(String);
    startProgram(join(this.agent.nativeDirectory, 'krg-act'), words, { streams: ['stdout'] })
      .then(async ({ stdout, kill }) => {
        call.on('cancelled', () => kill('SIGTERM'));
        if (call.cancelled) kill('SIGTERM');
        answer(null, replyOf(pid, await text(stdout)));
      })
      .catch((error: unknown) =>
        answer(null, { refusal: toMessage(failure(`cannot wait for ${pid}`, error)) }),
      );
  }
}

function nobody(pid: number): AwaitReply {
  return { refusal: toMessage(legacyRefusal('not-found', `there is no process ${pid}`)) };
}

function forbidden(pid: number): AwaitReply {
  return { refusal: toMessage(legacyRefusal('not-permitted', `(${pid}): Operation not permitted`)) };
}

/** What krg-act said, as an answer. */
export function replyOf(pid: number, said: string): AwaitReply {
  const ended = /^ended ?(?<status>\d*)$/m.exec(said)?.groups;
  if (ended !== undefined) return { known: ended['status'] !== '', status: Number(ended['status']) };
  if (said.startsWith('forbidden')) return forbidden(pid);
  return said === ''
    ? nobody(pid)
    : { refusal: toMessage(legacyRefusal('failed', `who waited for ${pid} was ended`)) };
}

/** Answers when the task of this home has ended; at once when there is none. */
export function awaitTask(tasks: HomeTasks, pid: number, call: AwaitCall, answer: AwaitAnswer): void {
  const giveUp = tasks.onceEnded(pid, (status) =>
    answer(null, { known: status !== undefined, status: status ?? 0 }),
  );
  if (giveUp === undefined)
    return answer(null, { refusal: toMessage(legacyRefusal('not-found', `there is no task ${pid}`)) });
  call.on('cancelled', giveUp);
}

/**
 * Waits at another node, the home of a process or task. There is no deadline, since a job may take weeks: the
 * connection's own pings tell when the other end is gone.
 */
export function awaitAt(
  peers: Peers,
  node: number,
  pid: number,
  actor: Actor__Output | null,
  call: AwaitCall,
  answer: AwaitAnswer,
): void {
  const there = peers
    .client(node)
    .await({ pid, actor }, (error: ServiceError | null, reply?: AwaitReply__Output) => {
      if (error === null && reply !== undefined) return answer(null, { ...reply });
      const sentence = `cannot wait for ${pid} any longer: ${sentenceOf(error, peers.name(node), 0)}`;
      answer(null, { refusal: toMessage(legacyRefusal('unreachable', sentence)) });
    });
  call.on('cancelled', () => there.cancel());
}
