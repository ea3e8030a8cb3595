// Freezes a unit for a move or a checkpoint: whether it may be, its record, its cgroup, and the freeze itself at
// a moment at which CRIU can dump it.
import { setTimeout as pause } from 'node:timers/promises';
import type { Refusal, UnitRef__Output } from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import { judgeDump } from '../../../scheduler/handoff/source-copy';
import type { Machine } from '../../units/machine';
import { fullReason } from '../../daemon/own-directory';
import { Cgroups } from '../../linux/cgroups';
import type { DataLink } from '../data-link';
import { frozenRef, type FrozenMember, type FrozenUnit, type FrozenUnits } from './frozen-units';
import { freezeWithoutLocks, type FindLock } from './file-locks';
import type { LazyMember } from '../../criu/lazy-pages';
import { bodyOf, isNested } from '../../units/nested-units';
import { privateResources } from './private-resources';
import { readPosixLocks } from '../../linux/proc/machine';
import { hasSocket, listTasks, readArgs, readFdLinks, readStat } from '../../linux/proc/proc';
import type { NodeProcess, ProcessTable } from '../../linux/process-table';
import type { StepTimer } from '../../daemon/step-timer';
import { noteWaits } from './thread-waits';
import { hasEnded, type UnitFacts } from '../../preflight/unit-facts';

const GATHER_ROUNDS = 100; // 5 s: a unit that forks faster than it can be gathered this often is left alone
const HASTY_ROUNDS = 3; // after so many at once, others get the CPU in between
const PATIENCE_MS = 1;
const NOTHING = new Int32Array(new SharedArrayBuffer(4)); // nobody ever wakes who waits here
const LOOKS = 50;
const FREEZE_ROUNDS = 50;
// a vfork child execs within a fraction of this; grows with the rounds for those that take their time
const PAUSE_MS = 4;

/** Why the unit must not be frozen now: it is another one than meant, somebody has it already, or the disk is full. */
export function whyNotFrozen(
  agent: Machine,
  frozen: FrozenUnits,
  ref: UnitRef__Output,
  root: NodeProcess,
): Refusal | undefined {
  const earlier = frozen.get(ref.pid);
  const running = isBorn(agent, root) ? 0 : agent.bodies.get(ref.pid)?.record.incarnation;
  const verdict = judgeDump(running, earlier === undefined ? undefined : frozenRef(earlier), ref);
  const node = agent.peers.self.name;
  if (verdict === 'not-found')
    return refusal('stale-generation', { node, pid: ref.pid, generation: ref.incarnation });
  if (verdict === 'busy') return refusal('still-frozen', { pid: ref.pid, node });
  const other = overlapping(agent, frozen.all(), root);
  if (other !== undefined)
    return refusal('relative-migrating', { pid: other.record.pid, comm: other.record.comm });
  const full = fullReason(agent.config.paths);
  return full === undefined ? undefined : refusal('node-out-of-disk', { node, shortage: full });
}

// A unit frozen here for a move of its own that has members in common with the one below `root`, or lives in it.
function overlapping(
  agent: Machine,
  frozen: readonly FrozenUnit[],
  root: NodeProcess,
): FrozenUnit | undefined {
  const hostPids = new Set(agent.table.unitOf(root).map((member) => member.hostPid));
  const around = bodyOf(agent, root)?.record.pid;
  return frozen.find(({ record }) =>
    record.native
      ? Object.keys(record.origins).some((hostPid) => hostPids.has(Number(hostPid)))
      : record.pid === around,
  );
}

function isBorn(agent: Machine, root: NodeProcess): boolean {
  return root.place === 'native' || isNested(agent, root);
}

/**
 * Its record, from which an agent that comes after this one lets it go on; nothing is frozen yet.
 * `directory`: for its images, where that is not the agent's own.
 */
export function beginFreezing(
  agent: Machine,
  frozen: FrozenUnits,
  ref: UnitRef__Output,
  root: NodeProcess,
  data: DataLink,
  directory?: string,
): FrozenUnit {
  const { pid, incarnation, move } = ref;
  const born = isBorn(agent, root);
  const around = born ? bodyOf(agent, root)?.record : undefined;
  const outside = born ? agent.cgroups.frozenBelow(root.hostPid) : undefined;
  const inside = around === undefined ? outside : `bodies/${around.pid}.${around.incarnation}`;
  const optional = {
    ...(inside === undefined ? {} : { inside }),
    ...(directory === undefined ? {} : { directory }),
  };
  return frozen.begin({
    pid,
    incarnation,
    move,
    target: data.target,
    comm: root.stat.comm,
    native: born,
    ...optional,
    members: [],
    channels: [],
    origins: {},
    data,
    follows: false,
  });
}

/**
 * From here on nothing of the unit runs. Rejects with a sentence when that does not come about; it may be
 * frozen then. `findLock`: a lock that it must not have then.
 */
export async function freezeUnit(
  agent: Machine,
  frozen: FrozenUnits,
  unit: FrozenUnit,
  root: NodeProcess,
  stepTimer?: StepTimer,
  findLock?: FindLock,
): Promise<void> {
  if (unit.record.native) {
    await gatherInFreezeCgroup(agent, frozen, unit, root);
    stepTimer?.end('gather');
  }
  const freeze = (): Promise<void> => freezeWhenDumpable(agent, unit.freezeCgroup, root);
  const thaw = (): void => letGoOn(agent, unit.freezeCgroup, root);
  await freeze();
  if (findLock !== undefined) await freezeWithoutLocks(root, { freeze, thaw }, findLock);
  if (unit.record.native) inheritOrigins(agent.table, frozen, unit, root);
  stepTimer?.end('freeze');
}

// New children are born into the cgroup of their parent, so it ends when no member is left outside.
async function gatherInFreezeCgroup(
  agent: Machine,
  frozen: FrozenUnits,
  unit: FrozenUnit,
  root: NodeProcess,
): Promise<void> {
  for (let round = 0; round < GATHER_ROUNDS; round++) {
    // one that is about to end can be moved no more, and ends only when it has had a CPU: on a busy node that takes time
    if (round >= HASTY_ROUNDS) await pause(PATIENCE_MS * round);
    agent.table.refreshRan();
    if (hasEnded(root)) throw new RefusalError(refusal('process-exited', { pid: root.pid }));
    const missing = agent.table
      .unitOf(root)
      .filter((member) => !Cgroups.members(unit.freezeCgroup).includes(member.hostPid));
    if (missing.length === 0) return;
    frozen.write(unit, { origins: { ...originsOf(agent, missing), ...unit.record.origins } });
    // One that ended meanwhile is missing from the next round's table.
    for (const { hostPid } of missing)
      if (unit.record.origins[hostPid] !== undefined) Cgroups.tryAdd(unit.freezeCgroup, hostPid);
  }
  throw new Error('it forks faster than it can be frozen');
}

// Who was born after the gathering belongs where its parent came from.
function inheritOrigins(table: ProcessTable, frozen: FrozenUnits, unit: FrozenUnit, root: NodeProcess): void {
  const origins = { ...unit.record.origins };
  for (const { hostPid, parentHostPid } of table.unitOf(root)) {
    const origin = origins[hostPid] ?? origins[parentHostPid];
    if (origin !== undefined) origins[hostPid] = origin;
  }
  if (Object.keys(origins).length > Object.keys(unit.record.origins).length) frozen.write(unit, { origins });
}

function originsOf(agent: Machine, members: readonly NodeProcess[]): Record<number, string> {
  const found = members.map(({ hostPid }) => [hostPid, agent.cgroups.pathOf(hostPid)] as const);
  return Object.fromEntries(
    found.filter((entry): entry is readonly [number, string] => entry[1] !== undefined),
  );
}

// A process that waits for its vfork child counts as frozen, but no tracer can stop it: CRIU would wait for it
// in vain. Tries for about 5 s, and freezes no more often than it must: epoll_wait(2) fails each time.
async function freezeWhenDumpable(agent: Machine, cgroup: string, root: NodeProcess): Promise<void> {
  const { table } = agent;
  for (let round = 1; round <= FREEZE_ROUNDS; round++) {
    table.refreshRan();
    // the CRIU that restored a body is in its cgroup for some ms
    if (!isAccompanied(agent, root)) {
      await Cgroups.freeze(cgroup);
      table.refreshRan();
      const members = table.unitOf(root);
      if (waitsForChild(members) === undefined && !(await isCalled(agent, members))) return;
      letGoOn(agent, cgroup, root);
    }
    await pause(PAUSE_MS * round);
  }
  await Cgroups.freeze(cgroup);
  table.refreshRan();
  const waiting = waitsForChild(table.unitOf(root));
  if (isAccompanied(agent, root)) throw new Error(`the CRIU that restored ${root.pid} does not end`);
  if (waiting !== undefined)
    throw new Error(`${waiting.pid} (${waiting.stat.comm}) is always just starting a child (vfork)`);
}

// It will be frozen again in a moment.
function letGoOn({ sleepTimes, table }: Machine, cgroup: string, root: NodeProcess): void {
  noteWaits(
    sleepTimes,
    table.unitOf(root).map(({ hostPid }) => hostPid),
  );
  Cgroups.thaw(cgroup);
}

// Somebody has connected to a socket of theirs and is not accepted yet: what he has sent CRIU cannot read.
async function isCalled({ files }: Machine, members: readonly NodeProcess[]): Promise<boolean> {
  const [root] = members;
  if (root === undefined || !members.some(({ hostPid }) => hasSocket(hostPid))) return false;
  const called = [...(await files.unixSockets(root.hostPid)).values()].filter(({ waiting }) => waiting > 0);
  if (called.length === 0) return false;
  const links = new Set(members.flatMap(({ hostPid }) => readFdLinks(hostPid).map(({ link }) => link)));
  return called.some(({ inode }) => links.has(`socket:[${inode}]`));
}

// Its shim is the parent of both; what was born here has none.
function isAccompanied({ table, bodies }: Machine, root: NodeProcess): boolean {
  return (
    bodies.get(root.pid) !== undefined &&
    table
      .all()
      .some(
        (process) =>
          process.place === 'krg' &&
          process.parentHostPid === root.parentHostPid &&
          process.stat.state !== 'Z',
      )
  );
}

// Who has a thread that waits for its vfork child, or is on its way into such a wait or out of it: what is frozen
// otherwise sleeps interruptibly.
function waitsForChild(members: readonly NodeProcess[]): NodeProcess | undefined {
  const parents = new Set(members.map((member) => member.parentHostPid));
  return members.find(({ hostPid, stat }) => {
    const threads = stat.threads > 1 && parents.has(hostPid) ? listTasks(hostPid) : [hostPid];
    return threads.some((tid) => /[DR]/.test(restingState(tid)));
  });
}

// The kernel counts a thread as frozen a moment before it leaves its CPU, which takes ms on a busy machine.
function restingState(tid: number): string {
  let state = readStat(tid)?.state ?? '';
  for (let looks = 1; state === 'R' && looks < LOOKS; looks++) {
    Atomics.wait(NOTHING, 0, 0, PATIENCE_MS);
    state = readStat(tid)?.state ?? '';
  }
  return state;
}

/** What its record says of the members, once they are frozen. */
export function frozenMembers(
  { members, locked, ownLocked, terminals }: UnitFacts,
  lazy: readonly LazyMember[],
): FrozenMember[] {
  const own = privateResources(members, new Set(terminals?.own?.map(({ index }) => index ?? 0)));
  const writers = ownLocked.length > 0 ? readPosixLocks() : new Map<number, boolean>();
  return members.map(({ pid, hostPid, stat }) => {
    const kept = locked.filter((held) => held.pid === pid).map((held) => held.fd.fd);
    return {
      pid,
      hostPid,
      startTicks: stat.startTicks,
      comm: stat.comm,
      args: readArgs(hostPid),
      seen: [],
      kept,
      ownLocked:
        writers.get(hostPid) === true ? ownLocked.flatMap((one) => (one.pid === pid ? one.fd.fd : [])) : [],
      own: own.get(hostPid) ?? [],
      isLazy: lazy.some((member) => member.pid === pid),
    };
  });
}
