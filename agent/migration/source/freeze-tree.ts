// Freezes a unit for a move or a checkpoint: whether it may be, its record, its cgroup, and the freeze itself at
// a moment at which CRIU can dump it.
import { setTimeout as pause } from 'node:timers/promises';
import type { Refusal, TreeRef__Output } from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import { decideDump } from '../protocol/source-copy';
import type { AgentContext } from '../../context';
import { diskFullReason } from '../../platform/daemon/private-directory';
import { Cgroups } from '../../platform/linux/cgroups';
import type { DataLink } from '../common/data-link';
import { toFrozenRef, type FrozenProcess, type FrozenTree, type FrozenTrees } from './frozen-trees';
import { freezeWithoutLocks, type BlockingLockFinder } from './file-locks';
import type { LazyProcess } from '../../platform/criu/lazy-pages';
import { enclosingGuestOf, isNestedRoot } from '../trees/nested-trees';
import { findPrivateResources } from './private-resources';
import { readPosixLocks } from '../../platform/linux/proc/machine';
import { hasSocket, listTasks, readArgs, readFdLinks, readStat } from '../../platform/linux/proc/proc';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import type { StepTimer } from '../../platform/daemon/step-timer';
import { recordInterruptedWaits } from './thread-waits';
import { hasEnded, type TreeFacts } from '../preflight/tree-facts';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'files' | 'guests' | 'peers' | 'sleepTimes' | 'table'
>;

const MAX_GATHER_ROUNDS = 100; // 5 s: a unit that forks faster than it can be gathered this often is left alone
const ROUNDS_WITHOUT_DELAY = 3; // after so many at once, others get the CPU in between
const POLL_DELAY_MS = 1;
const SLEEP_CELL = new Int32Array(new SharedArrayBuffer(4)); // nobody ever wakes who waits here
const MAX_STATE_POLLS = 50;
const MAX_FREEZE_ROUNDS = 50;
// a vfork child execs within a fraction of this; grows with the rounds for those that take their time
const RETRY_DELAY_MS = 4;

/** Why the unit must not be frozen now: it is another one than meant, somebody has it already, or the disk is full. */
export function checkCanFreeze(
  agent: Dependencies,
  frozen: FrozenTrees,
  ref: TreeRef__Output,
  root: NodeProcess,
): Refusal | undefined {
  const earlier = frozen.get(ref.pid);
  const running = isAtOrigin(agent, root) ? 0 : agent.guests.get(ref.pid)?.record.generation;
  const verdict = decideDump(running, earlier === undefined ? undefined : toFrozenRef(earlier), ref);
  const node = agent.peers.self.name;
  if (verdict === 'not-found')
    return refusal('stale-generation', { node, pid: ref.pid, generation: ref.generation });
  if (verdict === 'busy') return refusal('still-frozen', { pid: ref.pid, node });
  const overlappingTree = findOverlappingTree(agent, frozen.all(), root);
  if (overlappingTree !== undefined)
    return refusal('relative-migrating', {
      pid: overlappingTree.record.pid,
      comm: overlappingTree.record.comm,
    });
  const capacityError = diskFullReason(agent.config.paths);
  return capacityError === undefined
    ? undefined
    : refusal('node-out-of-disk', { node, shortage: capacityError });
}

// A unit frozen here for a move of its own that has members in common with the one below `root`, or lives in it.
function findOverlappingTree(
  agent: Dependencies,
  frozen: readonly FrozenTree[],
  root: NodeProcess,
): FrozenTree | undefined {
  const outerPids = new Set(agent.table.treeOf(root).map((process) => process.outerPid));
  const enclosingGuest = enclosingGuestOf(agent, root)?.record.pid;
  return frozen.find(({ record }) =>
    record.isOriginal
      ? Object.keys(record.origins).some((outerPid) => outerPids.has(Number(outerPid)))
      : record.pid === enclosingGuest,
  );
}

function isAtOrigin(agent: Dependencies, root: NodeProcess): boolean {
  return root.kind === 'local' || isNestedRoot(agent, root);
}

/**
 * Its record, from which an agent that comes after this one lets it go on; nothing is frozen yet.
 * `directory`: for its images, where that is not the agent's own.
 */
export function beginFreezing(
  agent: Dependencies,
  frozen: FrozenTrees,
  ref: TreeRef__Output,
  root: NodeProcess,
  data: DataLink,
  directory?: string,
): FrozenTree {
  const { pid, generation, migrationId } = ref;
  const isOriginal = isAtOrigin(agent, root);
  const enclosingGuest = isOriginal ? enclosingGuestOf(agent, root)?.record : undefined;
  const enclosingCgroup = isOriginal ? agent.cgroups.freezerParentOf(root.outerPid) : undefined;
  const parentCgroup =
    enclosingGuest === undefined
      ? enclosingCgroup
      : `guests/${enclosingGuest.pid}.${enclosingGuest.generation}`;
  const optionalFields = {
    ...(parentCgroup === undefined ? {} : { parentCgroup }),
    ...(directory === undefined ? {} : { directory }),
  };
  return frozen.register({
    pid,
    generation,
    migrationId,
    target: data.target,
    comm: root.stat.comm,
    isOriginal,
    ...optionalFields,
    processes: [],
    channels: [],
    origins: {},
    data,
    isPostcopy: false,
  });
}

/**
 * From here on nothing of the unit runs. Rejects with a sentence when that does not come about; it may be
 * frozen then. `findLock`: a lock that it must not have then.
 */
export async function freezeTree(
  agent: Dependencies,
  frozen: FrozenTrees,
  tree: FrozenTree,
  root: NodeProcess,
  stepTimer?: StepTimer,
  findLock?: BlockingLockFinder,
): Promise<void> {
  if (tree.record.isOriginal) {
    await gatherInFreezeCgroup(agent, frozen, tree, root);
    stepTimer?.end('cgroup');
  }
  const freeze = (): Promise<void> => freezeWhenDumpable(agent, tree.freezeCgroup, root);
  const thaw = (): void => thawBriefly(agent, tree.freezeCgroup, root);
  await freeze();
  if (findLock !== undefined) await freezeWithoutLocks(root, { freeze, thaw }, findLock);
  if (tree.record.isOriginal) inheritOrigins(agent.table, frozen, tree, root);
  stepTimer?.end('freeze');
}

// New children are born into the cgroup of their parent, so it ends when no member is left outside.
async function gatherInFreezeCgroup(
  agent: Dependencies,
  frozen: FrozenTrees,
  tree: FrozenTree,
  root: NodeProcess,
): Promise<void> {
  for (let round = 0; round < MAX_GATHER_ROUNDS; round++) {
    // one that is about to end can be moved no more, and ends only when it has had a CPU: on a busy node that takes time
    if (round >= ROUNDS_WITHOUT_DELAY) await pause(POLL_DELAY_MS * round);
    agent.table.refreshChanged();
    if (hasEnded(root)) throw new RefusalError(refusal('process-exited', { pid: root.pid }));
    const missing = agent.table
      .treeOf(root)
      .filter((process) => !Cgroups.pidsIn(tree.freezeCgroup).includes(process.outerPid));
    if (missing.length === 0) return;
    frozen.update(tree, { origins: { ...readOriginCgroups(agent, missing), ...tree.record.origins } });
    // One that ended meanwhile is missing from the next round's table.
    for (const { outerPid } of missing)
      if (tree.record.origins[outerPid] !== undefined) Cgroups.tryAdd(tree.freezeCgroup, outerPid);
  }
  throw new Error('the process tree forks faster than it can be frozen');
}

// Who was born after the gathering belongs where its parent came from.
function inheritOrigins(table: ProcessTable, frozen: FrozenTrees, tree: FrozenTree, root: NodeProcess): void {
  const origins = { ...tree.record.origins };
  for (const { outerPid, parentOuterPid } of table.treeOf(root)) {
    const origin = origins[outerPid] ?? origins[parentOuterPid];
    if (origin !== undefined) origins[outerPid] = origin;
  }
  if (Object.keys(origins).length > Object.keys(tree.record.origins).length) frozen.update(tree, { origins });
}

function readOriginCgroups(agent: Dependencies, processes: readonly NodeProcess[]): Record<number, string> {
  const found = processes.map(({ outerPid }) => [outerPid, agent.cgroups.pathOf(outerPid)] as const);
  return Object.fromEntries(
    found.filter((entry): entry is readonly [number, string] => entry[1] !== undefined),
  );
}

// A process that waits for its vfork child counts as frozen, but no tracer can stop it: CRIU would wait for it
// in vain. Tries for about 5 s, and freezes no more often than it must: epoll_wait(2) fails each time.
async function freezeWhenDumpable(agent: Dependencies, cgroup: string, root: NodeProcess): Promise<void> {
  const { table } = agent;
  for (let round = 1; round <= MAX_FREEZE_ROUNDS; round++) {
    table.refreshChanged();
    // the CRIU that restored a body is in its cgroup for some ms
    if (!isRestorerStillRunning(agent, root)) {
      await Cgroups.freeze(cgroup);
      table.refreshChanged();
      const processes = table.treeOf(root);
      if (findVforkParent(processes) === undefined && !(await hasUnacceptedConnection(agent, processes)))
        return;
      thawBriefly(agent, cgroup, root);
    }
    await pause(RETRY_DELAY_MS * round);
  }
  await Cgroups.freeze(cgroup);
  table.refreshChanged();
  const vforkParent = findVforkParent(table.treeOf(root));
  if (isRestorerStillRunning(agent, root))
    throw new Error(`the CRIU that restored ${root.pid} has not exited`);
  if (vforkParent !== undefined)
    throw new Error(
      `${vforkParent.pid} (${vforkParent.stat.comm}) was in vfork() at every attempt to freeze it`,
    );
}

// It will be frozen again in a moment.
function thawBriefly({ sleepTimes, table }: Dependencies, cgroup: string, root: NodeProcess): void {
  recordInterruptedWaits(
    sleepTimes,
    table.treeOf(root).map(({ outerPid }) => outerPid),
  );
  Cgroups.thaw(cgroup);
}

// Somebody has connected to a socket of theirs and is not accepted yet: what he has sent CRIU cannot read.
async function hasUnacceptedConnection(
  { files }: Dependencies,
  processes: readonly NodeProcess[],
): Promise<boolean> {
  const [root] = processes;
  if (root === undefined || !processes.some(({ outerPid }) => hasSocket(outerPid))) return false;
  const listenersWithBacklog = [...(await files.unixSockets(root.outerPid)).values()].filter(
    ({ pendingConnections }) => pendingConnections > 0,
  );
  if (listenersWithBacklog.length === 0) return false;
  const links = new Set(processes.flatMap(({ outerPid }) => readFdLinks(outerPid).map(({ link }) => link)));
  return listenersWithBacklog.some(({ inode }) => links.has(`socket:[${inode}]`));
}

// Its shim is the parent of both; what was born here has none.
function isRestorerStillRunning({ table, guests }: Dependencies, root: NodeProcess): boolean {
  return (
    guests.get(root.pid) !== undefined &&
    table
      .all()
      .some(
        (process) =>
          process.kind === 'krg' &&
          process.parentOuterPid === root.parentOuterPid &&
          process.stat.state !== 'Z',
      )
  );
}

// Who has a thread that waits for its vfork child, or is on its way into such a wait or out of it: what is frozen
// otherwise sleeps interruptibly.
function findVforkParent(processes: readonly NodeProcess[]): NodeProcess | undefined {
  const parents = new Set(processes.map((process) => process.parentOuterPid));
  return processes.find(({ outerPid, stat }) => {
    const threads = stat.threads > 1 && parents.has(outerPid) ? listTasks(outerPid) : [outerPid];
    return threads.some((tid) => /[DR]/.test(readSettledState(tid)));
  });
}

// The kernel counts a thread as frozen a moment before it leaves its CPU, which takes ms on a busy machine.
function readSettledState(tid: number): string {
  let state = readStat(tid)?.state ?? '';
  for (let polls = 1; state === 'R' && polls < MAX_STATE_POLLS; polls++) {
    Atomics.wait(SLEEP_CELL, 0, 0, POLL_DELAY_MS);
    state = readStat(tid)?.state ?? '';
  }
  return state;
}

/** What its record says of the members, once they are frozen. */
export function describeFrozenProcesses(
  { processes, locked, ownLocked, terminals }: TreeFacts,
  lazy: readonly LazyProcess[],
): FrozenProcess[] {
  const privateByPid = findPrivateResources(
    processes,
    new Set(terminals?.internal?.map(({ index }) => index ?? 0)),
  );
  const writers = ownLocked.length > 0 ? readPosixLocks() : new Map<number, boolean>();
  return processes.map(({ pid, outerPid, stat }) => {
    const keptFds = locked
      .filter((descriptor) => descriptor.pid === pid)
      .map((descriptor) => descriptor.fd.fd);
    return {
      pid,
      outerPid,
      startTicks: stat.startTicks,
      comm: stat.comm,
      args: readArgs(outerPid),
      dumpedSignals: [],
      keptFds,
      ownLocked:
        writers.get(outerPid) === true
          ? ownLocked.flatMap((item) => (item.pid === pid ? item.fd.fd : []))
          : [],
      privateResources: privateByPid.get(outerPid) ?? [],
      isLazy: lazy.some((process) => process.pid === pid),
    };
  });
}
