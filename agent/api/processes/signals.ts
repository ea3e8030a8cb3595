// Sends signals to, and changes the priority of, processes anywhere in the cluster on behalf of the calling
// user. An operation normally runs on the process's home node, in the helper krg-procctl with that user's
// credentials, so the kernel checks the permission. If the process has migrated, the operation reaches its
// deputy (the stand-in on the home node) and is forwarded from there.
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type {
  Actor__Output,
  ControlReply,
  ControlRequest__Output,
  ControlResult,
  ControlTarget__Output,
  Process,
  Result,
} from '../../../proto';
import { failure, formatRefusal } from '../../../proto/errors';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { homeUidOf } from '../../platform/linux/mapped-users';
import type { NodeProcess } from '../../platform/linux/process-table';
import { sendSignals, setPriorities } from '../../platform/native/procctl';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import type { AgentContext } from '../../context';
import type { DirectSignals } from '../../migration/source/direct-signals';
import type { AttributeSync } from '../../migration/trees/attribute-sync';
import { enclosingGuestOf } from '../../migration/trees/nested-trees';
import { createGroupResolver, outerPidOf, responsibleNodeOf } from '../../migration/trees/resolve-pid';
import { ThreadResolver } from '../../migration/trees/thread-resolver';
import { matchListed, type PidHolders } from './pid-holders';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'fileServers'
  | 'gossip'
  | 'guestNamespace'
  | 'guests'
  | 'nativeDirectory'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const PROCESS_CONTROL_TIMEOUT_MS = 5_000;
const TRANSIT_TIMEOUT_MS = 3_000; // how long a request waits for its targets' file barriers and migrations
const TRANSIT_POLL_INTERVAL_MS = 50;
const MAX_SEARCHES = 5; // a target can migrate between a search and the request that follows
const { ESRCH } = constants.errno;
const NOBODY_ID = 65534;
const NO_SUCH_PROCESS: ControlResult = { errno: ESRCH };
const IN_TRANSIT: ControlResult = { message: 'the process is being migrated; try again' };
const KILL_TARGET_KINDS = ['process', 'group'] as const;
const RENICE_TARGET_KINDS = [...KILL_TARGET_KINDS, 'user'] as const;
const HELPER_KINDS = { process: 'TARGET_PROCESS', group: 'TARGET_GROUP', user: 'TARGET_USER' } as const;

/** The result for each target. A target without an entry was not found. */
type ResultsByTarget = ReadonlyMap<ControlTarget__Output, ControlResult>;

/** The routing decision for one target of a kill or renice request. */
interface Route {
  /** The target to send, which names the process's user if the user is known. */
  readonly target: ControlTarget__Output;
  /** The only node to ask, if a process on another node has the same PID. */
  readonly node?: number | undefined;
  /** The result for an ambiguous target, which is sent to no node. */
  readonly failure?: ControlResult;
}

/** A target on this node. */
interface LocalTarget {
  /** The PID, group ID or user ID for the kernel. */
  readonly kernelId: number;
  /** The outer PIDs of the guests that the target denotes directly, and not through a deputy. */
  readonly guests: readonly number[];
}

export class Signals {
  readonly threadResolver: ThreadResolver;

  constructor(
    private readonly agent: Dependencies,
    private readonly priorities: AttributeSync,
    private readonly directSignals: DirectSignals,
    private readonly pidHolders: PidHolders,
  ) {
    this.threadResolver = new ThreadResolver(agent);
  }

  /**
   * Performs a kill or renice request on the home node of each target, or on all nodes if the target is a
   * user. A target that its home node does not know is searched for in the whole cluster. A signal to a
   * thread ID is sent to the thread's process. A target that can mean several processes fails.
   */
  async actOnCluster(request: ControlRequest__Output): Promise<ControlReply> {
    // Many requests can share a query, or get their replies together, and the next step can read every guest.
    const awaitTurn = (): Promise<void> => awaitUserTurn(chargedUidOf(request.actor?.uid ?? NOBODY_ID));
    const routes = await this.findRoutes(request.targets);
    await awaitTurn();
    const onlyNodes = new Map(routes.map(({ target, node }) => [target, node]));
    const targets = routes.flatMap((route) => (route.failure === undefined ? [route.target] : []));
    const results = new Map(
      await this.dispatch(request, targets, (target) => onlyNodes.get(target) ?? this.firstNodeOf(target)),
    );
    const isMissing = (target: ControlTarget__Output): boolean =>
      target.kind !== 'user' &&
      onlyNodes.get(target) === undefined &&
      resultOf(results, target).errno === ESRCH;
    let missing = targets.filter(isMissing);
    for (let count = 0; count < MAX_SEARCHES && missing.length > 0; count++) {
      await awaitTurn();
      const searchResults = await this.searchAndAct(request, missing);
      for (const [target, result] of searchResults) results.set(target, result);
      missing = [...searchResults.keys()].filter(isMissing);
    }
    return replyOf(routes.map((route) => route.failure ?? resultOf(results, route.target)));
  }

  private firstNodeOf({ kind, id }: ControlTarget__Output): number | undefined {
    return responsibleNodeOf(this.agent, kind === 'user' ? 0 : id);
  }

  private async findRoutes(targets: readonly ControlTarget__Output[]): Promise<Route[]> {
    const holders = await this.pidHolders.find(
      targets.flatMap(({ kind, id }) => (kind === 'user' ? [] : id)),
    );
    return targets.map((target) =>
      this.routeTo(target, target.kind === 'user' ? [] : (holders.get(target.id) ?? [])),
    );
  }

  // Chooses among the processes that have the target's ID. For a group, those processes are its possible leaders.
  private routeTo(target: ControlTarget__Output, holders: readonly Process[]): Route {
    const matches = target.listed === null ? holders : matchListed(holders, target.listed);
    if (matches.length > 1) {
      const message = formatRefusal(this.pidHolders.ambiguityRefusal(target.id, matches));
      return { target, failure: { message } };
    }
    // Without a match, the ID can still be that of a thread, a leaderless group, or a process on a slow node.
    if (matches[0] === undefined) return { target };
    const { node = 0, uid = 0 } = matches[0];
    return { target: { ...target, listed: { node, uid } }, node: holders.length > 1 ? node : undefined };
  }

  // Searches the cluster for targets that the home node did not know, and performs the request. A thread's request
  // goes to the home node of the thread's process. Any other request goes to the node that has found the target.
  // The result omits unknown targets.
  private async searchAndAct(
    request: ControlRequest__Output,
    targets: readonly ControlTarget__Output[],
  ): Promise<ResultsByTarget> {
    const searches = await this.threadResolver.resolveInCluster(targets.map(({ id }) => id));
    const results = new Map<ControlTarget__Output, ControlResult>();
    const retries = new Map<
      ControlTarget__Output,
      { target: ControlTarget__Output; node: number | undefined }
    >();
    for (const [index, target] of targets.entries()) {
      const search = searches[index];
      if (search?.ok === false) results.set(target, { message: search.error.message });
      if (search?.ok !== true || search.value === undefined) continue;
      const { pid, node } = search.value;
      if (pid === target.id) retries.set(target, { target, node });
      else if (request.action === 'kill' && target.kind === 'process' && target.listed === null)
        retries.set({ ...target, id: pid }, { target, node: undefined });
    }
    const retryResults = await this.dispatch(
      request,
      [...retries.keys()],
      (retry) => retries.get(retry)?.node ?? this.firstNodeOf(retry),
    );
    for (const [retry, { target }] of retries) results.set(target, resultOf(retryResults, retry));
    return results;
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
    return peers.call(node, 'Control', request, PROCESS_CONTROL_TIMEOUT_MS);
  }

  /** Performs a kill or renice request on this node, without searching other nodes for the targets. */
  async actLocally(request: ControlRequest__Output): Promise<ControlReply> {
    const { targets, actor, action } = request;
    if (actor === null)
      return { results: targets.map(() => ({ message: 'the request has no user credentials' })) };
    const results = new Map<ControlTarget__Output, ControlResult>();
    const deadlineMs = performance.now() + TRANSIT_TIMEOUT_MS;
    await this.passFileBarriers(request, actor.uid);
    for (const kind of action === 'kill' ? KILL_TARGET_KINDS : RENICE_TARGET_KINDS) {
      let pending = targets.filter((target) => target.kind === kind);
      while (pending.length > 0) {
        const skipped = await this.actOnSettled({ ...request, actor, targets: pending }, kind, results);
        pending = skipped.targets;
        if (!(await this.waitUntilSettled(skipped.outerPid, deadlineMs))) break;
      }
      for (const target of pending) results.set(target, IN_TRANSIT);
    }
    // Propagate the new priorities from the deputies to the migrated processes before reporting success.
    if (action === 'renice') await this.priorities.poll();
    return replyOf(targets.map((target) => resultOf(results, target)));
  }

  // A process that a guest has forked has no deputy, so its signal bypasses the relay and the relay's barrier.
  // SIGKILL waits too, because the target's parent learns of the signal through wait(2).
  private async passFileBarriers(
    { action, value, targets }: ControlRequest__Output,
    actorUid: number,
  ): Promise<void> {
    if (action !== 'kill' || value === 0) return;
    const processes = guestsOf(await this.findLocally(targets))
      .flatMap((outerPid) => this.agent.table.byOuterPid(outerPid) ?? [])
      .filter(({ uid }) => actorUid === 0 || actorUid === uid);
    await passGuestBarriers(this.agent, processes, TRANSIT_TIMEOUT_MS);
  }

  // Performs a request for targets of a single kind, and adds to `results`. Skips migrating targets (see
  // direct-signals.ts). Returns the skipped targets, and the outer PID of a migrating process to wait for.
  private async actOnSettled(
    request: ControlRequest__Output & { readonly actor: Actor__Output },
    kind: keyof typeof HELPER_KINDS,
    results: Map<ControlTarget__Output, ControlResult>,
  ): Promise<{ targets: ControlTarget__Output[]; outerPid: number | undefined }> {
    const { action, value, actor } = request;
    const found = await this.findLocally(request.targets);
    const isProbe = action === 'kill' && value === 0;
    // Only a permitted request may delay a dump, because the user can stop the helper.
    const isAffected = (outerPid: number): boolean =>
      !isProbe && (actor.uid === 0 || actor.uid === this.agent.table.byOuterPid(outerPid)?.uid);
    const affected = guestsOf(found).filter(isAffected);
    const inTransit = new Set(affected.filter((outerPid) => this.directSignals.isInTransit(outerPid)));
    const blockedLists = new Set(
      guestListsOf(found).filter((guests) => guests.some((pid) => inTransit.has(pid))),
    );
    const targets = [...found].filter(([, { guests }]) => blockedLists.has(guests)).map(([target]) => target);
    const skipped = { targets, outerPid: [...inTransit][0] };
    for (const target of targets) found.delete(target);
    if (found.size === 0) return skipped;
    for (const { id } of found.keys()) this.announceKill(request, id, actor.uid);
    const kernelIds = [...found.values()].map(({ kernelId }) => kernelId);
    const helperResults = await this.directSignals.track(
      affected,
      this.runProcessControl(request, kind, kernelIds),
    );
    for (const [target, result] of zipResults([...found.keys()], helperResults)) results.set(target, result);
    return skipped;
  }

  // Returns false after a timeout, or if there is no process to wait for.
  private async waitUntilSettled(outerPid: number | undefined, deadlineMs: number): Promise<boolean> {
    while (outerPid !== undefined && performance.now() < deadlineMs) {
      await sleep(TRANSIT_POLL_INTERVAL_MS);
      if (!this.directSignals.isInTransit(outerPid)) return true;
    }
    return false;
  }

  private async findLocally(
    targets: readonly ControlTarget__Output[],
  ): Promise<Map<ControlTarget__Output, LocalTarget>> {
    const { table } = this.agent;
    // A request can have thousands of targets, and a refresh for each target would take many seconds.
    const [isTableCurrent, timeSlice] = [targets.length > 1, new TimeSlice()];
    if (isTableCurrent) table.refreshChanged();
    const groupOf = createGroupResolver(this.agent);
    const find = ({ kind, id, listed }: ControlTarget__Output): LocalTarget | undefined => {
      if (kind === 'user') return { kernelId: id, guests: [] };
      if (kind === 'group') {
        const group = groupOf(id);
        return group && { kernelId: group.outerId, guests: group.guests };
      }
      const outerPid = outerPidOf(this.agent, id, isTableCurrent);
      if (outerPid === undefined) return undefined;
      const holder = table.byOuterPid(outerPid);
      // The PID may have been reused since the listing, or have a duplicate that the search has missed.
      const mustVerify = listed !== null && holder !== undefined;
      if (mustVerify && homeUidOf(this.agent.config, holder.uid) !== listed.uid) return undefined;
      return { kernelId: outerPid, guests: holder?.kind === 'guest' ? [outerPid] : [] };
    };
    const found = new Map<ControlTarget__Output, LocalTarget>();
    for (const target of targets) {
      await timeSlice.yieldIfExpired();
      const local = find(target);
      if (local !== undefined) found.set(target, local);
    }
    return found;
  }

  // A process group that a guest has created may have no deputy. Its SIGKILL then bypasses the home node.
  private announceKill({ action, value }: ControlRequest__Output, pid: number, actorUid: number): void {
    if (action !== 'kill' || value !== constants.signals.SIGKILL) return;
    const guest = this.agent.guests.get(pid);
    if (guest !== undefined && (actorUid === 0 || actorUid === this.agent.table.byPid(pid)?.uid))
      guest.isKillRequested = true;
  }

  private async runProcessControl(
    { action, value, actor }: ControlRequest__Output & { readonly actor: Actor__Output },
    kind: keyof typeof HELPER_KINDS,
    kernelIds: readonly number[],
  ): Promise<readonly ControlResult[]> {
    const { nativeDirectory } = this.agent;
    const targets = { uid: actor.uid, gid: actor.gid, kind: HELPER_KINDS[kind], ids: kernelIds };
    try {
      const results = await (action === 'kill'
        ? sendSignals(
            nativeDirectory,
            { ...targets, signal: value, sender: actor.pid },
            PROCESS_CONTROL_TIMEOUT_MS,
          )
        : setPriorities(nativeDirectory, { ...targets, nice: value }, PROCESS_CONTROL_TIMEOUT_MS));
      return results.map(({ error, oldNice = 0 }) => ({ errno: error, oldPriority: oldNice }));
    } catch (error) {
      const { message } = failure(`krg-procctl failed on ${this.agent.peers.self.name}`, error);
      return kernelIds.map(() => ({ message }));
    }
  }
}

/**
 * Waits until this node's caches show all earlier changes to the files of the given guest processes. Also resolves
 * if a home node is unreachable or takes longer than `timeoutMs`, so that such guests still get their signals.
 */
async function passGuestBarriers(
  agent: Pick<AgentContext, 'cgroups' | 'config' | 'guests' | 'peers'>,
  processes: readonly NodeProcess[],
  timeoutMs: number,
): Promise<void> {
  const { config, peers } = agent;
  const timeSlice = new TimeSlice();
  const calls = new Map<string, Promise<unknown>>();
  for (const process of processes) {
    await timeSlice.yieldIfExpired();
    const guest = enclosingGuestOf(agent, process)?.record;
    if (guest?.sandbox?.hasFiles !== true) continue;
    const filesHome = guest.filesNode ?? guest.home;
    const request = { target: peers.self.id, uid: homeUidOf(config, process.uid) };
    const key = `${filesHome}:${request.uid}`;
    if (!calls.has(key)) calls.set(key, peers.call(filesHome, 'FileBarrier', request, timeoutMs));
  }
  await Promise.all(calls.values());
}

// The sets here and in `guestsOf` keep repeated targets from multiplying the work.
function guestListsOf(found: ReadonlyMap<ControlTarget__Output, LocalTarget>): (readonly number[])[] {
  return [...new Set([...found.values()].map(({ guests }) => guests))];
}

function guestsOf(found: ReadonlyMap<ControlTarget__Output, LocalTarget>): number[] {
  return [...new Set(guestListsOf(found).flat())];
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

// One long error can apply to each of 65,536 targets.
const MAX_TOTAL_MESSAGE_LENGTH = 1 << 20;
const OMITTED_MESSAGE: ControlResult = { message: 'failed; see the earlier errors' };

/** Builds a reply. Shortens the messages of the remaining targets once the messages add up to 1 MiB. */
export function replyOf(results: readonly ControlResult[]): ControlReply {
  let totalLength = 0;
  return {
    results: results.map((result) => {
      const length = result.message?.length ?? 0;
      totalLength += length;
      return length > 0 && totalLength > MAX_TOTAL_MESSAGE_LENGTH ? OMITTED_MESSAGE : result;
    }),
  };
}
