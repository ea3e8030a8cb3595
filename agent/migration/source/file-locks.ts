// Migrates the file locks of a process tree, on the source node. Decides which locks the tree must release
// before the freeze, and hands the other locks over. Locks can migrate only if the tree uses homefs (the FUSE
// mount of its home node's files) while remote, because the home node's file server then holds the locks.
// Nodes that merely share a file system do not see each other's locks.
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
import { readPosixLocks, warmUpProcLocks } from '../../platform/linux/proc/lock-table';
import { MAX_NAMES } from '../../platform/linux/proc/exec-locked-entries';
import { readFdLinks, type ProcFd, type ProcMap } from '../../platform/linux/proc/proc';
import { sharedWritableMaps } from '../preflight/shared-resources';
import type { IgnoredLocks, TreeFacts } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';
import { foreignSandboxOf, hasHomeFiles, sandboxRefOf } from '../trees/tree-sandbox';
import { toOwner } from '../../platform/linux/proc/credentials';
import { anyUserRef, processRefs } from '../../platform/linux/proc/process-ref';
import { O_ACCMODE } from '../../platform/linux/open-flags';

type Dependencies = Pick<AgentContext, 'cgroups' | 'files' | 'guests' | 'homeLocks' | 'peers' | 'table'>;

const RPC_TIMEOUT_MS = 5000;
const MAX_LOCK_POLLS = 100;
const MAX_FREEZE_ATTEMPTS = 100;
const MAX_OPTIONAL_FREEZE_ATTEMPTS = 10;
// krg-inject keeps at most 256 descriptors open for a deputy, and up to MAX_CHANNELS of those are channels.
const MAX_LOCKED_FILES = 150;
// The file server's placeholder for locks that cannot be listed at the moment; see
// native/sandbox/homefs/home/lock-owners.c.
const PROMISED_LOCK_KIND = 'PROMISED';
const SETTLE_TIMEOUT_MS = 8000; // longer than CLAIM_TIMEOUT_US in native/sandbox/homefs/home/mapped-files.c
const SETTLE_POLL_INTERVAL_MS = 50;
// The delay between polls is random, so that the polls do not synchronize with a program that locks
// periodically.
const MAX_JITTER_MS = 4;
// The descriptors that are certainly not on homefs.
const UNSERVED_LINK = /^(pipe:|socket:|anon_inode:|\/dev\/(null|pts\/\d+)$)/;
const MAX_SCANNED_PROCESSES = 4; // bounds the reads of /proc during the freeze
const { O_RDONLY, O_WRONLY } = constants;

/** A lock that a tree must release before the tree can migrate. */
interface BlockingLock {
  readonly pid: number;
  /** The locked file. Undefined if the lock was found in /proc/locks, which lists no paths. */
  readonly path?: string;
  /** The tree can also migrate with this lock held, but releasing the lock first is cheaper. */
  readonly canStayAtHome?: boolean;
  /** The lock blocks a checkpoint, and not a migration. */
  readonly blocksCheckpoint?: boolean;
}

/** Returns a lock that currently blocks the migration, if any. */
export type BlockingLockFinder = () => Promise<BlockingLock | undefined>;

/**
 * Creates the check for locks that block a migration. A POSIX lock belongs to a process and cannot be handed
 * to another process. Two processes can hold the same read lock, so a read lock can be duplicated, but a
 * write lock cannot.
 *
 * - A tree that returns home must first release its write locks.
 * - A tree that leaves home is frozen between two write locks if the tree holds them only briefly. Otherwise
 *   the helper krg-locks keeps the locks on the home node.
 * - Between two remote nodes, all locks stay with the home node's file server.
 *
 * @param files the target's homefs mount, or null if the target will not use homefs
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
    return async () => {
      const lock = await findLocalPosixLock(agent, root, files === null ? 'READ' : 'WRITE');
      return lock && { ...lock, canStayAtHome };
    };
  }
  if (files !== null) return () => Promise.resolve(undefined);
  return async () => {
    const { treeLocks } = await homeLockQuery.refresh();
    return treeLocks.find(({ kind, write }) => kind === 'POSIX' && write);
  };
}

/**
 * Creates the check for locks that block a checkpoint. A restart cannot take over a lock, so no
 * checkpoint may contain a lock. For a tree that uses homefs, the check queries the home node for all kinds of
 * locks. For any other tree, the check finds POSIX locks, and the preflight refuses the other kinds.
 */
export async function createCheckpointLockFinder(
  agent: Dependencies,
  root: NodeProcess,
): Promise<BlockingLockFinder> {
  const findLock = hasHomeFiles(agent, root)
    ? async () => (await queryLocksAtHome(agent, root)).treeLocks[0]
    : await createBlockingLockFinder(agent, root, null);
  return async () => {
    const lock = await findLock();
    return lock && { ...lock, blocksCheckpoint: true };
  };
}

/**
 * Returns the preflight's refusal for a `flock` or an open file description lock that a tree holds through
 * homefs. Programs hold such locks for long, so repeated freezes would not find a moment without them.
 */
export async function servedLockReason(agent: Dependencies, root: NodeProcess): Promise<Refusal | undefined> {
  if (!hasHomeFiles(agent, root)) return undefined;
  const lock = (await queryLocksAtHome(agent, root)).treeLocks.find(({ kind }) => kind !== 'POSIX');
  return lock && refusal('holds-file-lock', { pid: lock.pid, lock: lock.kind, path: lock.path, fd: lock.fd });
}

/**
 * Starts the slow first read of /proc/locks (10 ms or more) early, so that `createBlockingLockFinder` waits
 * less for its own read.
 */
export function warmUpLockTable(agent: Dependencies, root: NodeProcess): void {
  if (!hasHomeFiles(agent, root)) void warmUpProcLocks();
}

/**
 * Returns whether krg-locks can keep the tree's POSIX write locks on this node. That is possible only for a
 * tree that is on its home node and has never migrated.
 */
export function canLeaveLocksAtHome(
  { peers }: Pick<AgentContext, 'peers'>,
  { pid, kind }: NodeProcess,
): boolean {
  return kind === 'local' && homeNode(pid) === peers.self.id;
}

/**
 * Finds a process of the tree that holds a POSIX lock of at least the given kind in this node's kernel.
 *
 * @throws {RefusalError} if the tree has POSIX locks and the node's table of locks is too long
 */
export async function findLocalPosixLock(
  agent: Pick<Dependencies, 'files' | 'table'>,
  root: NodeProcess,
  weakestKind: 'READ' | 'WRITE',
): Promise<BlockingLock | undefined> {
  const holders = await readPosixLocks().catch(async (error: unknown) => {
    // Other users' locks must not keep a tree without locks from migrating.
    const found = await agent.files.descriptors(agent.table.treeOf(root).map(anyUserRef));
    if ('reason' in found || found.open.flat().some(({ locks }) => locks.includes('POSIX'))) throw error;
    return new Map<number, boolean>();
  });
  const holder = agent.table.treeOf(root).find(({ outerPid }) => {
    const writes = holders.get(outerPid);
    return writes === true || (writes === false && weakestKind === 'READ');
  });
  return holder && { pid: holder.pid };
}

/**
 * Samples the tree's POSIX locks for a few tenths of a second, to find out which locks the tree never
 * releases.
 *
 * @returns `none` if a sample had no lock, `WRITE` if every sample had a write lock, and `READ` otherwise
 */
export async function classifyPersistentLocks(
  agent: Dependencies,
  root: NodeProcess,
): Promise<'none' | 'READ' | 'WRITE'> {
  let weakestKind: 'READ' | 'WRITE' = 'WRITE';
  for (let poll = 0; poll < MAX_LOCK_POLLS; poll++) {
    if ((await findLocalPosixLock(agent, root, 'READ')) === undefined) return 'none';
    if ((await findLocalPosixLock(agent, root, 'WRITE')) === undefined) weakestKind = 'READ';
    await pause(Math.random() * MAX_JITTER_MS);
  }
  return weakestKind;
}

/**
 * Briefly thaws and refreezes a frozen tree until a freeze catches the tree without a blocking lock.
 *
 * @throws {RefusalError} if every attempt finds a lock, unless the lock can stay on the home node
 */
export async function freezeWithoutLocks(
  root: NodeProcess,
  { freeze, thaw }: { readonly freeze: () => Promise<void>; readonly thaw: () => Promise<void> },
  findLock: BlockingLockFinder,
): Promise<void> {
  let lock = await findLock();
  for (let attempts = 1; lock !== undefined && attempts < maxFreezeAttemptsFor(lock); attempts++) {
    await thaw();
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

function lockRefusal(root: NodeProcess, { pid, path = 'a file', blocksCheckpoint }: BlockingLock): Refusal {
  const cause = refusal('lock-cannot-migrate', { pid, path });
  return blocksCheckpoint === true
    ? withContext(`${root.pid} (${root.stat.comm}) cannot be checkpointed`, cause)
    : cannotMigrate(root.pid, root.stat.comm, cause);
}

/**
 * Returns a predicate for the locks that can migrate: any lock other than a lease, on a file that homefs
 * serves to the target. With `files` null, the target has no homefs and no lock can migrate.
 */
export function transferableLockFilter(files: Pick<TargetFiles__Output, 'shared'> | null): IgnoredLocks {
  if (files === null) return () => false;
  return (kind, path) =>
    kind !== 'LEASE' && !files.shared.some((mount) => path === mount || path.startsWith(`${mount}/`));
}

/** The locks of a frozen tree that CRIU cannot discover itself. */
export interface LockHandover {
  /** The locks to acquire during the restore. */
  readonly toAcquire: readonly ImageLock[];
  /**
   * For a tree that returns home: the locks whose open file descriptions the restored tree inherits from the
   * file server.
   */
  readonly toInherit: readonly FileLock__Output[];
}

/**
 * Hands the locks of a frozen tree to the homefs server that serves the target.
 *
 * @param destination `isServed` is true if the tree will use homefs on the target
 * @returns the locks that the restore must acquire or inherit
 * @throws {RefusalError} if a lock cannot migrate
 */
export async function handOverLocks(
  agent: Dependencies,
  root: NodeProcess,
  facts: TreeFacts,
  tree: TreeRef,
  { target, isServed }: { readonly target: number; readonly isServed: boolean },
  homeLockQuery: HomeLockQuery,
): Promise<LockHandover> {
  const pids = facts.processes.map(({ pid }) => pid);
  // The target's file server must know the tree before the restore opens the tree's mapped files.
  const mapped = isServed ? sharedWritableMaps(facts.maps) : [];
  const usesHomefs = hasHomeFiles(agent, root);
  const announcesMappings = mapped.length > 0 && isServedByHome(agent, root, usesHomefs);
  if (!usesHomefs) {
    if (facts.transferredLocks.length > 0 || announcesMappings)
      await handOverLocalLocks(agent, root, facts, mapped);
    return { toAcquire: [], toInherit: [] };
  }
  const held = await homeLockQuery.getForHandover(facts.maps);
  assertTransferable(agent, root, held);
  const isReturningHome = target === homeNode(root.pid);
  const { locks, toAcquire, toInherit } = planHandover(held, isReturningHome);
  if (locks.length === 0 && !announcesMappings) return { toAcquire, toInherit };
  const request = { tree, target, treePids: pids, locks };
  const failure = refusalOfResult(
    await agent.peers.call(homeNode(root.pid) ?? 0, 'TransferLocks', request, RPC_TIMEOUT_MS),
  );
  if (failure !== undefined) throw new RefusalError(failure);
  return { toAcquire, toInherit };
}

// Returns whether the target's files come from the tree's own home node, and not from another node.
function isServedByHome(agent: Dependencies, root: NodeProcess, usesHomefs: boolean): boolean {
  return usesHomefs ? foreignSandboxOf(agent, root) === null : homeNode(root.pid) === agent.peers.self.id;
}

function assertTransferable(
  agent: Dependencies,
  root: NodeProcess,
  { treeLocks, sandboxLocks, sharer }: LocksAtHome,
): void {
  if (sharer !== undefined) {
    const cause = refusal('shared-mapped-file', { path: sharer.path, other: sharer.pid });
    throw new RefusalError(cannotMigrate(root.pid, root.stat.comm, cause));
  }
  assertNoForeignLocks(agent, root, [...treeLocks, ...sandboxLocks]);
}

// `locks` lists the locks for the TransferLocks call. For a tree that returns home, the file server only has
// to give up the sandbox's locks on mapped files.
function planHandover(
  { treeLocks, sandboxLocks }: LocksAtHome,
  isReturningHome: boolean,
): LockHandover & { readonly locks: FileLock__Output[] } {
  if (!isReturningHome)
    return { locks: [...treeLocks, ...sandboxLocks], toAcquire: treeLocks, toInherit: [] };
  return {
    locks: [...sandboxLocks],
    toAcquire: treeLocks.filter(({ kind }) => kind === 'POSIX'),
    toInherit: treeLocks.filter(({ kind }) => kind !== 'POSIX'),
  };
}

// Hands over the locks of a tree that does not use homefs yet.
async function handOverLocalLocks(
  agent: Dependencies,
  root: NodeProcess,
  { processes, user, transferredLocks, ownLocked }: TreeFacts,
  mapped: readonly ProcMap[],
): Promise<void> {
  if (ownLocked.length > MAX_LOCKED_FILES && (await findLocalPosixLock(agent, root, 'WRITE')) !== undefined)
    throw new RefusalError(
      withContext(
        `${root.pid} (${root.stat.comm}) cannot migrate`,
        refusal('too-many-locked-files', { limit: MAX_LOCKED_FILES }),
      ),
    );
  const holders = processRefs(processes, toOwner(user));
  await agent.homeLocks.takeFromLocal(holders, transferredLocks, mapped);
}

// Refuses to migrate a tree that holds a lock in the sandbox of another home node. The tree's own home node
// coordinates the migration, but does not hold such locks.
function assertNoForeignLocks(
  agent: Dependencies,
  root: NodeProcess,
  [lock]: readonly FileLock__Output[],
): void {
  if (lock !== undefined && foreignSandboxOf(agent, root) !== null)
    throw new RefusalError(lockRefusal(root, lock));
}

interface LocksAtHome {
  /** The tree's locks, each with a descriptor of the locked file. */
  readonly treeLocks: readonly (FileLock__Output & ImageLock)[];
  /** The locks that the file server holds for the whole sandbox, on files with shared writable mappings. */
  readonly sandboxLocks: readonly FileLock__Output[];
  /** A lock that a process outside the tree, in the same sandbox, holds on one of those files. */
  readonly sharer: FileLock__Output | undefined;
}

const NO_OPEN_FILES: LocksAtHome = { treeLocks: [], sandboxLocks: [], sharer: undefined };

// Returns false only if all descriptors of a frozen tree are known. An empty list can mean a stalled process.
function mayHaveServedFile(processes: readonly NodeProcess[]): boolean {
  if (processes.length > MAX_SCANNED_PROCESSES) return true;
  return processes.some(({ outerPid }) => {
    const links = readFdLinks(outerPid);
    return [0, MAX_NAMES].includes(links.length) || links.some(({ link }) => !UNSERVED_LINK.test(link));
  });
}

/**
 * Queries the home node for the locks of a tree that uses homefs, and caches the reply. The locks of a frozen
 * tree cannot change, so one reply after the freeze is enough. Only the locks of open files migrate, so a tree
 * without open files saves the round trip.
 */
export class HomeLockQuery {
  private lastQuery: Promise<LocksAtHome> | undefined;

  constructor(
    private readonly agent: Dependencies,
    private readonly root: NodeProcess,
  ) {}

  refresh(): Promise<LocksAtHome> {
    this.lastQuery = mayHaveServedFile(this.agent.table.treeOf(this.root))
      ? queryLocksAtHome(this.agent, this.root)
      : Promise.resolve(NO_OPEN_FILES);
    // Prevents an unhandled rejection. A later `await` still gets the error.
    this.lastQuery.catch(() => undefined);
    return this.lastQuery;
  }

  /** Starts the query early if the tree uses homefs, so that `get` does not have to wait. */
  prefetch(): void {
    if (hasHomeFiles(this.agent, this.root)) void this.get();
  }

  /** Returns the result of the latest query, and starts a query if there has been none. */
  get(): Promise<LocksAtHome> {
    return this.lastQuery ?? this.refresh();
  }

  /** Like `get`, but also waits for the pending claim of a file that the tree has mapped and then closed. */
  async getForHandover(maps: readonly ProcMap[]): Promise<LocksAtHome> {
    const held = await this.get();
    const needsQuery = held === NO_OPEN_FILES && sharedWritableMaps(maps).length > 0;
    return needsQuery ? queryLocksAtHome(this.agent, this.root) : held;
  }
}

/**
 * Returns a refusal of kind `busy` while the file server has yet to claim a file that the tree has locked and
 * mapped. The home node then repeats the preflight, so the tree keeps running during the wait. Only the home node
 * knows the tree's locks, so the check costs a round trip if the tree has a shared writable mapping. A failed
 * query is ignored, because the query after the freeze is the binding one.
 */
export async function pendingClaimReason(
  agent: Dependencies,
  root: NodeProcess,
  { maps }: Pick<TreeFacts, 'maps'>,
): Promise<Refusal | undefined> {
  const sandbox = sharedWritableMaps(maps).length === 0 ? undefined : sandboxRefOf(agent, root);
  if (sandbox === undefined) return undefined;
  const reply = await agent.peers.call(sandbox.home, 'FileLocks', { id: sandbox.id }, RPC_TIMEOUT_MS);
  return reply.ok && hasPendingLock(agent, root, reply.value.locks)
    ? refusal('lock-transfer-in-progress')
    : undefined;
}

function hasPendingLock(agent: Dependencies, root: NodeProcess, locks: readonly FileLock__Output[]): boolean {
  const pids = new Set(locks.filter(({ kind }) => kind === PROMISED_LOCK_KIND).map(({ pid }) => pid));
  return pids.size > 0 && agent.table.treeOf(root).some(({ pid }) => pids.has(pid));
}

// Lists the locks of the tree's sandbox, and waits while a lock of the tree is still being transferred. Call only
// for a tree that uses homefs. Such a tree lacks a sandbox only after its exit.
async function listSettledLocks(agent: Dependencies, root: NodeProcess): Promise<FileLock__Output[]> {
  const sandbox = sandboxRefOf(agent, root);
  if (sandbox === undefined) throw new RefusalError(refusal('process-exited', { pid: root.pid }));
  for (const deadlineMs = performance.now() + SETTLE_TIMEOUT_MS; performance.now() < deadlineMs;) {
    const reply = await agent.peers.call(sandbox.home, 'FileLocks', { id: sandbox.id }, RPC_TIMEOUT_MS);
    if (!reply.ok) throw new RefusalError(reply.error);
    const { locks } = reply.value;
    if (!hasPendingLock(agent, root, locks)) return locks;
    await pause(SETTLE_POLL_INTERVAL_MS);
  }
  throw new RefusalError(
    withContext(`${root.pid} (${root.stat.comm}) cannot migrate`, refusal('lock-transfer-in-progress')),
  );
}

async function queryLocksAtHome(agent: Dependencies, root: NodeProcess): Promise<LocksAtHome> {
  const locks = await listSettledLocks(agent, root);
  if (locks.length === 0) return { treeLocks: [], sandboxLocks: [], sharer: undefined };
  const processes = agent.table.treeOf(root);
  const found = await agent.files.descriptors(processes.map(anyUserRef));
  if ('reason' in found) throw new RefusalError(found.reason);
  const inodes = new Set(locks.map(({ inode }) => inode));
  const openFiles = processes.flatMap((process, index) =>
    (found.open[index] ?? [])
      .filter(({ inode }) => inodes.has(inode))
      .map((file) => ({ ...file, pid: process.pid, ...anyUserRef(process) })),
  );
  const numbers = await agent.files.lockNumbers(openFiles);
  const treeLocks = matchLockHolders(locks, openFiles, numbers);
  const pidsByInode = new Map<number, Set<number>>();
  for (const { inode, pid } of treeLocks)
    pidsByInode.set(inode, (pidsByInode.get(inode) ?? new Set<number>()).add(pid));
  const sandboxLocks = locks
    .filter(({ pid }) => pid === 0)
    .flatMap((lock) => Array.from(pidsByInode.get(lock.inode) ?? [], (pid) => ({ ...lock, pid })));
  const sandboxInodes = new Set(sandboxLocks.map(({ inode }) => inode));
  const treePids = new Set(processes.map(({ pid }) => pid));
  const sharer = locks.find(({ inode, pid }) => sandboxInodes.has(inode) && pid !== 0 && !treePids.has(pid));
  return { treeLocks, sandboxLocks, sharer };
}

// Returns the locks that belong to the open files, each with its first holder. `owners` has the lock owner ID of
// each file. A user can have thousands of both, so the files are indexed.
function matchLockHolders(
  locks: readonly FileLock__Output[],
  openFiles: readonly (ProcFd & { readonly pid: number })[],
  owners: readonly (string | undefined)[],
): FileLock__Output[] {
  const byOwner = new Map(openFiles.map((file, index) => [`#${owners[index]}`, file] as const).reverse());
  const byAccess = new Map(
    openFiles
      .flatMap((file) =>
        [false, true]
          .filter((write) => accessModeAllowsLock(file, { write }))
          .map((write) => [`${file.pid} ${file.inode} ${write}`, file] as const),
      )
      .reverse(),
  );
  return locks.flatMap((lock) => {
    const holder = byOwner.get(`#${lock.ownerId}`);
    if (holder !== undefined) return [{ ...lock, pid: holder.pid, fd: holder.fd }];
    const file = byAccess.get(`${lock.pid} ${lock.inode} ${lock.write}`);
    // A flock that matches none of the tree's open file descriptions belongs to another program.
    return file === undefined || lock.kind === 'FLOCK' ? [] : [{ ...lock, kind: 'POSIX', fd: file.fd }];
  });
}

function accessModeAllowsLock(
  { flags }: Pick<ProcFd, 'flags'>,
  { write }: Pick<FileLock__Output, 'write'>,
): boolean {
  return (flags & O_ACCMODE) !== (write ? O_RDONLY : O_WRONLY);
}
