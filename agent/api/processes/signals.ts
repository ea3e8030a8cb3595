// Sends signals to, and changes the priority of, processes anywhere in the cluster on behalf of the calling
// user. An operation normally runs on the process's home node, in the helper krg-procctl with that user's
// credentials, so the kernel checks the permission. If the process has migrated, the operation reaches its
// deputy (the stand-in on the home node) and is forwarded from there.
import { constants } from 'node:os';
import { join } from 'node:path';
import type {
  ControlReply,
  ControlRequest__Output,
  ControlResult,
  ControlTarget__Output,
  Result,
} from '../../../proto';
import { failure } from '../../../proto/errors';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { execFile } from '../../platform/linux/child-process';
import type { AgentContext } from '../../context';
import type { PrioritySync } from '../../migration/trees/priority-sync';
import { createGroupResolver, outerPidOf, responsibleNodeOf } from '../../migration/trees/resolve-pid';
import { ThreadResolver } from '../../migration/trees/thread-resolver';

type Dependencies = Pick<
  AgentContext,
  'fileServers' | 'guestNamespace' | 'guests' | 'nativeDirectory' | 'peers' | 'remoteTrees' | 'table'
>;

const PROCESS_CONTROL_TIMEOUT_MS = 5_000;
const { ESRCH } = constants.errno;
const NOBODY_ID = 65534;
const NO_SUCH_PROCESS: ControlResult = { errno: ESRCH };
const KILL_TARGET_KINDS = ['process', 'group'];
const RENICE_TARGET_KINDS = [...KILL_TARGET_KINDS, 'user'];

/** The result for each target. A target without an entry was not found. */
type ResultsByTarget = ReadonlyMap<ControlTarget__Output, ControlResult>;

export class Signals {
  readonly threadResolver: ThreadResolver;

  constructor(
    private readonly agent: Dependencies,
    private readonly priorities: PrioritySync,
  ) {
    this.threadResolver = new ThreadResolver(agent);
  }

  /**
   * Performs a kill or renice request on the home node of each target, or on all nodes if the target is a
   * user. A target that its home node does not know is searched for in the whole cluster. A signal to a
   * thread ID is sent to the thread's process.
   */
  async actOnCluster(request: ControlRequest__Output): Promise<ControlReply> {
    const { targets } = request;
    const results = await this.dispatch(request, targets, (target) =>
      responsibleNodeOf(this.agent, target.id),
    );
    const missing = targets.filter(
      (target) => target.kind !== 'user' && resultOf(results, target).errno === ESRCH,
    );
    const found = await this.locateTargets(request, missing);
    const nodes = new Map([...found.values()].map(({ process, node }) => [process, node]));
    const retryResults = await this.dispatch(request, [...nodes.keys()], (target) => nodes.get(target));
    return {
      results: targets.map((target) => {
        const process = found.get(target)?.process;
        return process === undefined ? resultOf(results, target) : resultOf(retryResults, process);
      }),
    };
  }

  // Searches the cluster for targets that their home nodes did not know. For each target found, returns the
  // target to retry and the node to call: for a thread, its process and that process's home node; for a
  // process, the node where the process runs.
  private async locateTargets(
    { action }: ControlRequest__Output,
    targets: readonly ControlTarget__Output[],
  ): Promise<Map<ControlTarget__Output, { process: ControlTarget__Output; node: number | undefined }>> {
    const found =
      targets.length === 0 ? [] : await this.threadResolver.resolveInCluster(targets.map(({ id }) => id));
    return new Map(
      targets.flatMap((target, index) => {
        const { pid = 0, node } = found[index] ?? {};
        if (pid === target.id) return [[target, { process: { ...target }, node }] as const];
        if (pid === 0 || action !== 'kill' || target.kind !== 'process') return [];
        return [
          [target, { process: { ...target, id: pid }, node: responsibleNodeOf(this.agent, pid) }] as const,
        ];
      }),
    );
  }

  private async dispatch(
    request: ControlRequest__Output,
    targets: readonly ControlTarget__Output[],
    nodeOf: (target: ControlTarget__Output) => number | undefined,
  ): Promise<ResultsByTarget> {
    const results = new Map<ControlTarget__Output, ControlResult>();
    await Promise.all(
      this.agent.peers.members.map(async ({ id, owner }) => {
        const nodeTargets = targets.filter((target) =>
          target.kind === 'user' ? owner === undefined : nodeOf(target) === id,
        );
        if (nodeTargets.length === 0) return;
        for (const [target, result] of await this.actOnNode(id, { ...request, targets: nodeTargets }))
          results.set(target, mergeResults(resultOf(results, target), result));
      }),
    );
    return results;
  }

  private async actOnNode(node: number, request: ControlRequest__Output): Promise<ResultsByTarget> {
    const { targets } = request;
    const answer = await this.request(node, request);
    return answer.ok
      ? zipResults(targets, answer.value.results ?? [])
      : new Map(targets.map((target) => [target, { message: answer.error.message }]));
  }

  /** Performs a request on one node, without a search. The result is an error if the node does not answer. */
  async request(node: number, request: ControlRequest__Output): Promise<Result<ControlReply>> {
    const { peers } = this.agent;
    if (node === peers.self.id) return { ok: true, value: await this.actLocally(request) };
    // A process that a guest has forked has no deputy, so its signal bypasses the relay and the relay's barrier.
    if (request.action === 'kill' && request.actor !== null)
      await this.agent.fileServers.passBarriers(node, request.actor.uid);
    return peers.call(node, 'Control', request, PROCESS_CONTROL_TIMEOUT_MS);
  }

  /** Performs a kill or renice request on this node, without searching other nodes for the targets. */
  async actLocally(request: ControlRequest__Output): Promise<ControlReply> {
    const { targets, actor, action } = request;
    if (actor === null)
      return { results: targets.map(() => ({ message: 'the request has no user credentials' })) };
    const results = new Map<ControlTarget__Output, ControlResult>();
    // A request can have 65,536 targets, and a refresh for each target would take minutes.
    const [isTableCurrent, timeSlice] = [targets.length > 1, new TimeSlice()];
    if (isTableCurrent) this.agent.table.refreshChanged();
    const outerGroupOf = createGroupResolver(this.agent);
    const kernelIdOf = ({ kind, id }: ControlTarget__Output): number | undefined => {
      if (kind === 'user') return id;
      return kind === 'group' ? outerGroupOf(id) : outerPidOf(this.agent, id, isTableCurrent);
    };
    for (const kind of action === 'kill' ? KILL_TARGET_KINDS : RENICE_TARGET_KINDS) {
      const kernelIds = new Map<ControlTarget__Output, number>();
      for (const target of targets.filter((candidate) => candidate.kind === kind)) {
        await timeSlice.yieldIfExpired();
        const kernelId = kernelIdOf(target);
        if (kernelId !== undefined) kernelIds.set(target, kernelId);
      }
      if (kernelIds.size === 0) continue;
      for (const { id } of kernelIds.keys()) this.announceKill(request, id, actor.uid);
      const helperResults = await this.runProcessControl(request, kind, [...kernelIds.values()]);
      for (const [target, result] of zipResults([...kernelIds.keys()], helperResults))
        results.set(target, result);
    }
    // Propagate the new priorities from the deputies to the migrated processes before reporting success.
    if (action === 'renice') await this.priorities.poll();
    return { results: targets.map((target) => resultOf(results, target)) };
  }

  // A process group that a guest has created has no deputy, so its SIGKILL does not come through the home node.
  private announceKill({ action, value }: ControlRequest__Output, pid: number, actorUid: number): void {
    if (action !== 'kill' || value !== constants.signals.SIGKILL) return;
    const guest = this.agent.guests.get(pid);
    if (guest !== undefined && (actorUid === 0 || actorUid === this.agent.table.byPid(pid)?.uid))
      guest.isKillRequested = true;
  }

  // Runs krg-procctl, which prints one line per ID: the errno and, for renice, the previous priority.
  private async runProcessControl(
    { action, value, actor }: ControlRequest__Output,
    kind: string,
    kernelIds: readonly number[],
  ): Promise<readonly ControlResult[]> {
    const credentials = [actor?.uid ?? NOBODY_ID, actor?.gid ?? NOBODY_ID];
    const args =
      action === 'kill'
        ? [
            actor?.pid ?? 0,
            value,
            ...kernelIds.map((kernelId) => (kind === 'group' ? `-${kernelId}` : kernelId)),
          ]
        : [kind, value, ...kernelIds];
    try {
      const { stdout } = await execFile(
        join(this.agent.nativeDirectory, 'krg-procctl'),
        [action, ...credentials, ...args].map(String),
        { timeout: PROCESS_CONTROL_TIMEOUT_MS, killSignal: 'SIGKILL' }, // the user can stop the helper
      );
      return stdout
        .trim()
        .split('\n')
        .map((line) => line.split(' ').map(Number))
        .map(([errno = ESRCH, oldPriority = 0]) => ({ errno, oldPriority }));
    } catch (error) {
      const { message } = failure(`krg-procctl failed on ${this.agent.peers.self.name}`, error);
      return kernelIds.map(() => ({ message }));
    }
  }
}

function zipResults(
  targets: readonly ControlTarget__Output[],
  results: readonly ControlResult[],
): ResultsByTarget {
  return new Map(targets.map((target, index) => [target, results[index] ?? NO_SUCH_PROCESS]));
}

function resultOf(results: ResultsByTarget, target: ControlTarget__Output): ControlResult {
  return results.get(target) ?? NO_SUCH_PROCESS;
}

// Merges two nodes' results for the same user. Success on any node counts as success, and any other error is
// more informative than ESRCH.
function mergeResults(left: ControlResult, right: ControlResult): ControlResult {
  const isSuccess = (result: ControlResult): boolean =>
    (result.errno ?? 0) === 0 && (result.message ?? '') === '';
  if (isSuccess(left) || isSuccess(right)) return isSuccess(left) ? left : right;
  return left.errno === ESRCH ? right : left;
}
