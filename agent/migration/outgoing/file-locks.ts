// Locks on files that a unit has when it moves: which it must let go of first, and how the others go with it. Its home
// keeps them wherever it serves the unit's files; nodes that share files do not know of each other's locks.
import { constants } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import {
  homeNode,
  type FileLock__Output,
  type Refusal,
  type TargetFiles__Output,
  type UnitRef,
} from '../../../proto';
import { cannotMigrate, refusal, RefusalError, withContext } from '../../../proto/errors';
import { outcomeOf } from '../../cluster/peer-client';
import type { ImageLock } from '../../criu/image-locks';
import type { NodeProcess } from '../../linux/process-table';
import { readPosixLocks, settleLocks } from '../../linux/proc/machine';
import type { ProcFd } from '../../linux/proc/proc';
import { isDatabaseMemory, isEnvironment, PRESENCE, sharedDatabase } from '../../preflight/databases';
import { handedEnvironments, locksOfEnvironments, type Environment } from './environments';
import type { IgnoredLocks, UnitFacts } from '../../preflight/unit-facts';
import type { Machine } from '../../units/machine';
import { foreignRoom, hasHomeFiles, roomRef } from '../../units/unit-room';

const ASK_LIMIT_MS = 2000;
const HAND_LIMIT_MS = 5000;
const LOOKS = 100;
const FREEZES = 100;
const FEW_FREEZES = 10;
const MOST_LOCKED = 150; // krg-inject keeps 256 descriptors open for a deputy, MOST_CHANNELS among them
const PROMISED = 'PROMISED'; // native/room/home/owners.c
const PAUSE_MS = 4; // at most, and never the same: who locks may do so in step
const { O_RDONLY, O_WRONLY } = constants;
const O_ACCMODE = 3; // not among them

/** A lock that a unit must let go of before it can move. */
interface KeepingLock {
  readonly pid: number;
  /** Undefined: the kernel does not say it here. */
  readonly path?: string;
  /** It need not, but costs less if it does. */
  readonly mayLeave?: boolean;
}

/** Names a lock that keeps the unit at this moment, if there is one. */
export type FindLock = () => Promise<KeepingLock | undefined>;

/**
 * POSIX locks belong to a process and cannot be handed to another; for reading two may have them. Who has one for writing
 * comes home when it has let go, and leaves so if it does for moments; else krg-locks keeps them. Between two hosts all stay
 * with the home's server. `files`: how the target has its home's.
 */
export async function keepingLocks(
  agent: Machine,
  root: NodeProcess,
  files: TargetFiles__Output | null,
  home = new HomeAnswer(agent, root),
): Promise<FindLock> {
  const mayLeave = files !== null && leavesLocks(agent, root);
  if (!hasHomeFiles(agent, root)) {
    await settleLocks();
    return () => {
      const lock = heldHere(agent, root, files === null ? 'READ' : 'WRITE');
      return Promise.resolve(lock && { ...lock, mayLeave });
    };
  }
  if (files !== null) return () => Promise.resolve(undefined);
  return async () => {
    const { own, environments } = await home.ask();
    return own.find(({ kind, write, inode }) => kind === 'POSIX' && write && !environments.has(inode));
  };
}

/** So that `keepingLocks` has less to wait for, some ms before it. */
export function expectLocks(agent: Machine, root: NodeProcess): void {
  if (!hasHomeFiles(agent, root)) void settleLocks();
}

/** Whether the locks that it has for itself are kept here when it leaves: it has never done so. */
export function leavesLocks({ peers }: Pick<Machine, 'peers'>, { pid, place }: NodeProcess): boolean {
  return place === 'native' && homeNode(pid) === peers.self.id;
}

function heldHere(agent: Machine, root: NodeProcess, least: 'READ' | 'WRITE'): KeepingLock | undefined {
  const holders = readPosixLocks();
  const holder = agent.table.unitOf(root).find(({ hostPid }) => {
    const writes = holders.get(hostPid);
    return writes === true || (writes === false && least === 'READ');
  });
  return holder && { pid: holder.pid };
}

/** The POSIX locks that the unit cannot do without: none when it was without for a moment, within some tenths of a second. */
export async function lastingLocks(agent: Machine, root: NodeProcess): Promise<'none' | 'READ' | 'WRITE'> {
  let least: 'READ' | 'WRITE' = 'WRITE';
  for (let look = 0; look < LOOKS; look++) {
    if (heldHere(agent, root, 'READ') === undefined) return 'none';
    if (heldHere(agent, root, 'WRITE') === undefined) least = 'READ';
    await pause(Math.random() * PAUSE_MS);
  }
  return least;
}

/** Has a frozen unit run on, for moments, until it is frozen without such a lock. Rejects when it never is. */
export async function freezeWithoutLocks(
  root: NodeProcess,
  { freeze, thaw }: { readonly freeze: () => Promise<void>; readonly thaw: () => void },
  find: FindLock,
): Promise<void> {
  let lock = await find();
  for (let freezes = 1; lock !== undefined && freezes < freezesFor(lock); freezes++) {
    thaw();
    await pause(Math.random() * PAUSE_MS);
    await freeze();
    lock = await find();
  }
  if (lock === undefined || lock.mayLeave === true) return;
  throw new RefusalError(whyLocked(root, lock));
}

function freezesFor({ mayLeave }: KeepingLock): number {
  return mayLeave === true ? FEW_FREEZES : FREEZES;
}

function whyLocked(root: NodeProcess, { pid, path = 'a file' }: KeepingLock): Refusal {
  return cannotMigrate(root.pid, root.stat.comm, refusal('lock-cannot-migrate', { pid, path }));
}

/** Locks that need not keep a unit at its home: they go where its home serves its files. */
export function goingLocks(files: Pick<TargetFiles__Output, 'shared'> | null): IgnoredLocks {
  if (files === null) return () => false;
  return (kind, path) =>
    kind !== 'LEASE' && !files.shared.some((mount) => path === mount || path.startsWith(`${mount}/`));
}

/** Locks of a frozen unit that CRIU does not find by itself. */
export interface HandedLocks {
  /** To be taken where it is restored. */
  readonly taken: readonly ImageLock[];
  /** Their open files are given to it there, at home. */
  readonly given: readonly FileLock__Output[];
}

/** Has the home's server for the target hold the locks of a frozen unit. Rejects with why they cannot go. */
export async function handLocks(
  agent: Machine,
  root: NodeProcess,
  facts: UnitFacts,
  unit: UnitRef,
  target: number,
  environments: readonly Environment[],
  home: HomeAnswer,
): Promise<HandedLocks> {
  const members = facts.members.map(({ pid }) => pid);
  if (!hasHomeFiles(agent, root)) {
    if (facts.going.length > 0) await leaveWithLocks(agent, root, facts, environments);
    return { taken: locksOfEnvironments(environments), given: [] };
  }
  const { own, rooms, environments: theirs, sharer } = await home.answer();
  if (sharer !== undefined)
    throw sharedDatabase(root, sharer.pid, isDatabaseMemory(sharer) ? undefined : sharer.path);
  checkLent(agent, root, [...own, ...rooms]);
  const comesHome = target === homeNode(root.pid);
  // Of a room's own locks only that on memory is in the way of a program that comes home.
  const locks = comesHome ? rooms.filter(({ start }) => start === PRESENCE) : [...own, ...rooms];
  // Of an LMDB database it has the room's own lock from then on.
  const files = own.map((lock) => ({ ...lock, number: theirs.get(lock.inode) ?? lock.number }));
  const isGiven = ({ kind, inode }: (typeof own)[number]): boolean => kind !== 'POSIX' || theirs.has(inode);
  const taken = comesHome ? own.filter((lock) => !isGiven(lock)) : own;
  const given = comesHome ? files.filter(isGiven) : [];
  if (locks.length === 0) return { taken, given };
  const request = { unit, target, members, locks };
  const refusal = outcomeOf(
    await agent.peers.ask(homeNode(root.pid) ?? 0, 'HandLocks', request, HAND_LIMIT_MS),
  );
  if (refusal !== undefined) throw new RefusalError(refusal);
  return { taken, given };
}

// What programs lock in memory that they share is for those alone who share it.
async function leaveWithLocks(
  agent: Machine,
  root: NodeProcess,
  { members, going, ownLocked }: UnitFacts,
  environments: readonly Environment[],
): Promise<void> {
  const writer = heldHere(agent, root, 'WRITE');
  const shared = going.find(
    ({ fd }) => fd.locks.includes('POSIX') && (isEnvironment(fd) || isDatabaseMemory({ path: fd.link })),
  );
  if (writer !== undefined && shared !== undefined)
    throw new RefusalError(whyLocked(root, { pid: writer.pid, path: shared.fd.link }));
  if (writer !== undefined && ownLocked.length > MOST_LOCKED)
    throw new RefusalError(
      withContext(
        `${root.pid} (${root.stat.comm}) cannot migrate`,
        refusal('too-many-locked-files', { limit: MOST_LOCKED }),
      ),
    );
  const others = going.filter(
    ({ pid, fd }) => !environments.some((one) => one.pid === pid && one.fd.fd === fd.fd),
  );
  await agent.homeLocks.take(members, others, handedEnvironments(environments));
}

// Its home, which coordinates the move, is not where they are held.
function checkLent(agent: Machine, root: NodeProcess, [lock]: readonly FileLock__Output[]): void {
  if (lock !== undefined && foreignRoom(agent, root) !== null) throw new RefusalError(whyLocked(root, lock));
}

interface LocksAtHome {
  /** Each with a descriptor that it belongs to. */
  readonly own: readonly (FileLock__Output & ImageLock)[];
  /** The room's, for all who have a database open there. */
  readonly rooms: readonly FileLock__Output[];
  /** Lock files of LMDB's databases among them, and the numbers of the room's locks. */
  readonly environments: ReadonlyMap<number, number>;
  /** A lock of somebody else who has one of the unit's databases open there. */
  readonly sharer: FileLock__Output | undefined;
}

/** What its home says of the locks of a unit that has its files from there. Once that is frozen one answer is enough. */
export class HomeAnswer {
  private last: Promise<LocksAtHome> | undefined;

  constructor(
    private readonly agent: Machine,
    private readonly root: NodeProcess,
  ) {}

  ask(): Promise<LocksAtHome> {
    this.last = locksAtHome(this.agent, this.root);
    this.last.catch(() => undefined); // for whoever waits for it later
    return this.last;
  }

  /** Asks where there is something to ask, so that the answer need not be waited for. */
  prepare(): void {
    if (hasHomeFiles(this.agent, this.root)) void this.answer();
  }

  /** The last one; asks when there is none. */
  answer(): Promise<LocksAtHome> {
    return this.last ?? this.ask();
  }
}

async function locksAtHome(agent: Machine, root: NodeProcess): Promise<LocksAtHome> {
  const room = roomRef(agent, root);
  const reply = await agent.peers.ask(room?.home ?? 0, 'FileLocks', { id: room?.id }, ASK_LIMIT_MS);
  if (!reply.ok) throw new RefusalError(reply.error);
  const { locks } = reply.value;
  if (locks.length === 0) return { own: [], rooms: [], environments: new Map(), sharer: undefined };
  const members = agent.table.unitOf(root);
  if (locks.some(({ kind, pid }) => kind === PROMISED && members.some((member) => member.pid === pid)))
    throw new RefusalError(
      withContext(`${root.pid} (${root.stat.comm}) cannot migrate`, refusal('lock-transfer-in-progress')),
    );
  const found = await agent.files.descriptors(members.map(({ hostPid }) => hostPid));
  if ('reason' in found) throw new RefusalError(found.reason);
  const inodes = new Set(locks.map(({ inode }) => inode));
  const open = members.flatMap(({ pid, hostPid }, at) =>
    (found.open[at] ?? [])
      .filter(({ inode }) => inodes.has(inode))
      .map((file) => ({ ...file, pid, hostPid })),
  );
  const numbers = await agent.files.lockNumbers(open);
  const own = locks.flatMap((lock) => {
    const holder = open.find((_, at) => numbers[at] === String(lock.number));
    if (holder !== undefined) return [{ ...lock, pid: holder.pid, fd: holder.fd }];
    const own = open.find(
      (file) => file.pid === lock.pid && file.inode === lock.inode && mayLock(file, lock),
    );
    // An open file's that is none of these is another program's.
    return own === undefined || lock.kind === 'FLOCK' ? [] : [{ ...lock, kind: 'POSIX', fd: own.fd }];
  });
  const rooms = locks.flatMap((lock) => {
    const users = own.filter(({ inode }) => lock.pid === 0 && inode === lock.inode);
    return [...new Set(users.map(({ pid }) => pid))].map((pid) => ({ ...lock, pid }));
  });
  const environments = new Map(
    rooms.filter(({ start }) => start === 0).map(({ inode, number }) => [inode, number]),
  );
  const sharer = locks.find(
    (lock) =>
      (environments.has(lock.inode) || (lock.start === PRESENCE && isDatabaseMemory(lock))) &&
      own.some(({ inode }) => inode === lock.inode) &&
      lock.pid !== 0 &&
      !members.some(({ pid }) => pid === lock.pid),
  );
  return { own, rooms, environments, sharer };
}

function mayLock({ flags }: Pick<ProcFd, 'flags'>, { write }: FileLock__Output): boolean {
  return (flags & O_ACCMODE) !== (write ? O_RDONLY : O_WRONLY);
}
