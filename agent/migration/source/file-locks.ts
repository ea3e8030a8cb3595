// Locks on files that a unit has when it moves: which it must let go of first, and how the others go with it. Its home
// keeps them wherever it serves the unit's files; nodes that share files do not know of each other's locks.
import { constants } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import {
  homeNode,
  type FileLock__Output,
  type Refusal,
  type TargetFiles__Output,
  type TreeRef,
} from '../../../proto';
import { cannotMigrate, refusal, RefusalError, withContext } from '../../../proto/errors';
import { refusalOfResult } from '../../cluster/rpc/peer-client';
import type { ImageLock } from '../../platform/criu/image-locks';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readPosixLocks, warmUpProcLocks } from '../../platform/linux/proc/machine';
import type { ProcFd } from '../../platform/linux/proc/proc';
import {
  isSqliteShm,
  isLmdbLockFile,
  SQLITE_DMS_LOCK_OFFSET,
  sharedDatabaseError,
} from '../preflight/databases';
import { lmdbHandoverArgs, lmdbImageLocks, type LmdbLockHolder } from './lmdb-locks';
import type { IgnoredLocks, TreeFacts } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';
import { foreignSandboxOf, hasHomeFiles, sandboxRefOf } from '../trees/tree-sandbox';

type Dependencies = Pick<AgentContext, 'cgroups' | 'files' | 'guests' | 'homeLocks' | 'peers' | 'table'>;

const RPC_TIMEOUT_MS = 2000;
const HANDOVER_TIMEOUT_MS = 5000;
const MAX_LOCK_POLLS = 100;
const MAX_FREEZE_ATTEMPTS = 100;
const MAX_OPTIONAL_FREEZE_ATTEMPTS = 10;
const MAX_LOCKED_FILES = 150; // krg-inject keeps 256 descriptors open for a deputy, MOST_CHANNELS among them
const PROMISED_LOCK_KIND = 'PROMISED'; // native/homefs/home/lock-owners.c
const MAX_JITTER_MS = 4; // at most, and never the same: who locks may do so in step
const { O_RDONLY, O_WRONLY } = constants;
const O_ACCMODE = 3; // not among them

/** A lock that a unit must let go of before it can move. */
interface BlockingLock {
  readonly pid: number;
  /** Undefined: the kernel does not say it here. */
  readonly path?: string;
  /** It need not, but costs less if it does. */
  readonly canStayAtHome?: boolean;
}

/** Names a lock that keeps the unit at this moment, if there is one. */
export type BlockingLockFinder = () => Promise<BlockingLock | undefined>;

/**
 * POSIX locks belong to a process and cannot be handed to another; for reading two may have them. Who has one for writing
 * comes home when it has let go, and leaves so if it does for moments; else krg-locks keeps them. Between two hosts all stay
 * with the home's server. `files`: how the target has its home's.
 */
export async function createBlockingLockFinder(
  agent: Dependencies,
  root: NodeProcess,
  files: TargetFiles__Output | null,
  homeLockQuery = new HomeLockQuery(agent, root),
): Promise<BlockingLockFinder> {
  const canStayAtHome = files !== null && canLeaveLocksAtHome(agent, root);
  if (!hasHomeFiles(agent, root)) {
    await warmUpProcLocks();
    return () => {
      const lock = findLocalPosixLock(agent, root, files === null ? 'READ' : 'WRITE');
      return Promise.resolve(lock && { ...lock, canStayAtHome });
    };
  }
  if (files !== null) return () => Promise.resolve(undefined);
  return async () => {
    const { treeLocks, lmdbLocks } = await homeLockQuery.refresh();
    return treeLocks.find(({ kind, write, inode }) => kind === 'POSIX' && write && !lmdbLocks.has(inode));
  };
}

/** So that `keepingLocks` has less to wait for, some ms before it. */
export function warmUpLockTable(agent: Dependencies, root: NodeProcess): void {
  if (!hasHomeFiles(agent, root)) void warmUpProcLocks();
}

/** Whether the locks that it has for itself are kept here when it leaves: it has never done so. */
export function canLeaveLocksAtHome(
  { peers }: Pick<AgentContext, 'peers'>,
  { pid, kind }: NodeProcess,
): boolean {
  return kind === 'local' && homeNode(pid) === peers.self.id;
}

function findLocalPosixLock(
  agent: Dependencies,
  root: NodeProcess,
  weakestKind: 'READ' | 'WRITE',
): BlockingLock | undefined {
  const holders = readPosixLocks();
  const holder = agent.table.treeOf(root).find(({ outerPid }) => {
    const writes = holders.get(outerPid);
    return writes === true || (writes === false && weakestKind === 'READ');
  });
  return holder && { pid: holder.pid };
}

/** The POSIX locks that the unit cannot do without: none when it was without for a moment, within some tenths of a second. */
export async function classifyPersistentLocks(
  agent: Dependencies,
  root: NodeProcess,
): Promise<'none' | 'READ' | 'WRITE'> {
  let weakestKind: 'READ' | 'WRITE' = 'WRITE';
  for (let poll = 0; poll < MAX_LOCK_POLLS; poll++) {
    if (findLocalPosixLock(agent, root, 'READ') === undefined) return 'none';
    if (findLocalPosixLock(agent, root, 'WRITE') === undefined) weakestKind = 'READ';
    await pause(Math.random() * MAX_JITTER_MS);
  }
  return weakestKind;
}

/** Has a frozen unit run on, for moments, until it is frozen without such a lock. Rejects when it never is. */
export async function freezeWithoutLocks(
  root: NodeProcess,
  { freeze, thaw }: { readonly freeze: () => Promise<void>; readonly thaw: () => void },
  findLock: BlockingLockFinder,
): Promise<void> {
  let lock = await findLock();
  for (let attempts = 1; lock !== undefined && attempts < maxFreezeAttemptsFor(lock); attempts++) {
    thaw();
    await pause(Math.random() * MAX_JITTER_MS);
    await freeze();
    lock = await findLock();
  }
  if (lock === undefined || lock.canStayAtHome === true) return;
  throw new RefusalError(lockRefusal(root, lock));
}

function maxFreezeAttemptsFor({ canStayAtHome }: BlockingLock): number {
  return canStayAtHome === true ? MAX_OPTIONAL_FREEZE_ATTEMPTS : MAX_FREEZE_ATTEMPTS;
}

function lockRefusal(root: NodeProcess, { pid, path = 'a file' }: BlockingLock): Refusal {
  return cannotMigrate(root.pid, root.stat.comm, refusal('lock-cannot-migrate', { pid, path }));
}

/** Locks that need not keep a unit at its home: they go where its home serves its files. */
export function transferableLockFilter(files: Pick<TargetFiles__Output, 'shared'> | null): IgnoredLocks {
  if (files === null) return () => false;
  return (kind, path) =>
    kind !== 'LEASE' && !files.shared.some((mount) => path === mount || path.startsWith(`${mount}/`));
}

/** Locks of a frozen unit that CRIU does not find by itself. */
export interface LockHandover {
  /** To be taken where it is restored. */
  readonly toAcquire: readonly ImageLock[];
  /** Their open files are given to it there, at home. */
  readonly toInherit: readonly FileLock__Output[];
}

/** Has the home's server for the target hold the locks of a frozen unit. Rejects with why they cannot go. */
export async function handOverLocks(
  agent: Dependencies,
  root: NodeProcess,
  facts: TreeFacts,
  tree: TreeRef,
  target: number,
  lmdbLocks: readonly LmdbLockHolder[],
  homeLockQuery: HomeLockQuery,
): Promise<LockHandover> {
  const pids = facts.processes.map(({ pid }) => pid);
  if (!hasHomeFiles(agent, root)) {
    if (facts.transferredLocks.length > 0) await handOverLocalLocks(agent, root, facts, lmdbLocks);
    return { toAcquire: lmdbImageLocks(lmdbLocks), toInherit: [] };
  }
  const { treeLocks, sandboxLocks, lmdbLocks: lmdbLockNumbers, sharer } = await homeLockQuery.get();
  if (sharer !== undefined)
    throw sharedDatabaseError(root, sharer.pid, isSqliteShm(sharer) ? undefined : sharer.path);
  assertNoForeignLocks(agent, root, [...treeLocks, ...sandboxLocks]);
  const isReturningHome = target === homeNode(root.pid);
  // Of a room's own locks only that on memory is in the way of a program that comes home.
  const locks = isReturningHome
    ? sandboxLocks.filter(({ start }) => start === SQLITE_DMS_LOCK_OFFSET)
    : [...treeLocks, ...sandboxLocks];
  // Of an LMDB database it has the room's own lock from then on.
  const files = treeLocks.map((lock) => ({
    ...lock,
    ownerId: lmdbLockNumbers.get(lock.inode) ?? lock.ownerId,
  }));
  const isInherited = ({ kind, inode }: (typeof treeLocks)[number]): boolean =>
    kind !== 'POSIX' || lmdbLockNumbers.has(inode);
  const toAcquire = isReturningHome ? treeLocks.filter((lock) => !isInherited(lock)) : treeLocks;
  const toInherit = isReturningHome ? files.filter(isInherited) : [];
  if (locks.length === 0) return { toAcquire, toInherit };
  const request = { tree, target, treePids: pids, locks };
  const refusal = refusalOfResult(
    await agent.peers.call(homeNode(root.pid) ?? 0, 'TransferLocks', request, HANDOVER_TIMEOUT_MS),
  );
  if (refusal !== undefined) throw new RefusalError(refusal);
  return { toAcquire, toInherit };
}

// What programs lock in memory that they share is for those alone who share it.
async function handOverLocalLocks(
  agent: Dependencies,
  root: NodeProcess,
  { processes, transferredLocks, ownLocked }: TreeFacts,
  lmdbLocks: readonly LmdbLockHolder[],
): Promise<void> {
  const writer = findLocalPosixLock(agent, root, 'WRITE');
  const shared = transferredLocks.find(
    ({ fd }) => fd.locks.includes('POSIX') && (isLmdbLockFile(fd) || isSqliteShm({ path: fd.link })),
  );
  if (writer !== undefined && shared !== undefined)
    throw new RefusalError(lockRefusal(root, { pid: writer.pid, path: shared.fd.link }));
  if (writer !== undefined && ownLocked.length > MAX_LOCKED_FILES)
    throw new RefusalError(
      withContext(
        `${root.pid} (${root.stat.comm}) cannot migrate`,
        refusal('too-many-locked-files', { limit: MAX_LOCKED_FILES }),
      ),
    );
  const otherLocks = transferredLocks.filter(
    ({ pid, fd }) => !lmdbLocks.some((item) => item.pid === pid && item.fd.fd === fd.fd),
  );
  await agent.homeLocks.takeFromLocal(processes, otherLocks, lmdbHandoverArgs(lmdbLocks));
}

// Its home, which coordinates the move, is not where they are held.
function assertNoForeignLocks(
  agent: Dependencies,
  root: NodeProcess,
  [lock]: readonly FileLock__Output[],
): void {
  if (lock !== undefined && foreignSandboxOf(agent, root) !== null)
    throw new RefusalError(lockRefusal(root, lock));
}

interface LocksAtHome {
  /** Each with a descriptor that it belongs to. */
  readonly treeLocks: readonly (FileLock__Output & ImageLock)[];
  /** The room's, for all who have a database open there. */
  readonly sandboxLocks: readonly FileLock__Output[];
  /** Lock files of LMDB's databases among them, and the numbers of the room's locks. */
  readonly lmdbLocks: ReadonlyMap<number, number>;
  /** A lock of somebody else who has one of the unit's databases open there. */
  readonly sharer: FileLock__Output | undefined;
}

/** What its home says of the locks of a unit that has its files from there. Once that is frozen one answer is enough. */
export class HomeLockQuery {
  private lastQuery: Promise<LocksAtHome> | undefined;

  constructor(
    private readonly agent: Dependencies,
    private readonly root: NodeProcess,
  ) {}

  refresh(): Promise<LocksAtHome> {
    this.lastQuery = queryLocksAtHome(this.agent, this.root);
    this.lastQuery.catch(() => undefined); // for whoever waits for it later
    return this.lastQuery;
  }

  /** Asks where there is something to ask, so that the answer need not be waited for. */
  prefetch(): void {
    if (hasHomeFiles(this.agent, this.root)) void this.get();
  }

  /** The last one; asks when there is none. */
  get(): Promise<LocksAtHome> {
    return this.lastQuery ?? this.refresh();
  }
}

async function queryLocksAtHome(agent: Dependencies, root: NodeProcess): Promise<LocksAtHome> {
  const sandbox = sandboxRefOf(agent, root);
  const reply = await agent.peers.call(sandbox?.home ?? 0, 'FileLocks', { id: sandbox?.id }, RPC_TIMEOUT_MS);
  if (!reply.ok) throw new RefusalError(reply.error);
  const { locks } = reply.value;
  if (locks.length === 0) return { treeLocks: [], sandboxLocks: [], lmdbLocks: new Map(), sharer: undefined };
  const processes = agent.table.treeOf(root);
  if (
    locks.some(
      ({ kind, pid }) => kind === PROMISED_LOCK_KIND && processes.some((process) => process.pid === pid),
    )
  )
    throw new RefusalError(
      withContext(`${root.pid} (${root.stat.comm}) cannot migrate`, refusal('lock-transfer-in-progress')),
    );
  const found = await agent.files.descriptors(processes.map(({ outerPid }) => outerPid));
  if ('reason' in found) throw new RefusalError(found.reason);
  const inodes = new Set(locks.map(({ inode }) => inode));
  const openFiles = processes.flatMap(({ pid, outerPid }, index) =>
    (found.open[index] ?? [])
      .filter(({ inode }) => inodes.has(inode))
      .map((file) => ({ ...file, pid, outerPid })),
  );
  const numbers = await agent.files.lockNumbers(openFiles);
  const treeLocks = locks.flatMap((lock) => {
    const holder = openFiles.find((_, index) => numbers[index] === String(lock.ownerId));
    if (holder !== undefined) return [{ ...lock, pid: holder.pid, fd: holder.fd }];
    const treeLocks = openFiles.find(
      (file) => file.pid === lock.pid && file.inode === lock.inode && accessModeAllowsLock(file, lock),
    );
    // An open file's that is none of these is another program's.
    return treeLocks === undefined || lock.kind === 'FLOCK'
      ? []
      : [{ ...lock, kind: 'POSIX', fd: treeLocks.fd }];
  });
  const sandboxLocks = locks.flatMap((lock) => {
    const matchingLocks = treeLocks.filter(({ inode }) => lock.pid === 0 && inode === lock.inode);
    return [...new Set(matchingLocks.map(({ pid }) => pid))].map((pid) => ({ ...lock, pid }));
  });
  const lmdbLocks = new Map(
    sandboxLocks.filter(({ start }) => start === 0).map(({ inode, ownerId }) => [inode, ownerId]),
  );
  const sharer = locks.find(
    (lock) =>
      (lmdbLocks.has(lock.inode) || (lock.start === SQLITE_DMS_LOCK_OFFSET && isSqliteShm(lock))) &&
      treeLocks.some(({ inode }) => inode === lock.inode) &&
      lock.pid !== 0 &&
      !processes.some(({ pid }) => pid === lock.pid),
  );
  return { treeLocks, sandboxLocks, lmdbLocks, sharer };
}

function accessModeAllowsLock({ flags }: Pick<ProcFd, 'flags'>, { write }: FileLock__Output): boolean {
  return (flags & O_ACCMODE) !== (write ? O_RDONLY : O_WRONLY);
}
