// Dumps a frozen process tree on the source node. Runs CRIU, and then edits the images to fix the state that
// CRIU cannot carry over. See docs/design/criu-workarounds.md.
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { isSameOwner, type Owner, type Refusal } from '../../../proto';
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import {
  dumpRequest,
  explainFailure,
  incompleteDumpRefusal,
  type DumpOptions,
} from '../../platform/criu/criu';
import { unreadableGhostReason } from '../../platform/criu/image-ghosts';
import { encodeWatchFlags } from '../../platform/criu/image-inotify';
import { renamePipes } from '../../platform/criu/image-pipes';
import { changeFileLocks, type ImageLock } from '../../platform/criu/image-locks';
import {
  clearAcceptedSocketNames,
  deletedSocketReason,
  disconnectServices,
} from '../../platform/criu/image-sockets';
import { clearForeignSessions, clearFileSizes, nameExternalFiles } from '../../platform/criu/images';
import { clearLazyFlags } from '../../platform/criu/image-pagemaps';
import {
  readThreadCalls,
  takeAnswers,
  writePrctlCalls,
  type PrctlCall,
} from '../../platform/criu/image-prctl';
import { readProcessFlags, setProcessFlags } from '../../platform/criu/image-process-flags';
import { coreOf, isStopped, pendingSignals } from '../../platform/criu/image-signals';
import { hasSecurebits, removeOldestFilter } from '../../platform/criu/unprivileged-images';
import { hasPosixTimers, makeTimersRelative, rearmTimers } from '../../platform/criu/image-timers';
import { setZombieStatus } from '../../platform/criu/image-zombies';
import type { CriuWorker } from '../../platform/criu/worker';
import { withFreezerAccess } from './freezer-link';
import type { FrozenTree, FrozenTrees } from './frozen-trees';
import { dumpedLandlockReason } from './hidden-confinement';
import { Cgroups } from '../../platform/linux/cgroups';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { parseDescriptorPosixLocks } from '../../platform/linux/proc/lock-table';
import { listTasks } from '../../platform/linux/proc/proc';
import { readSignals } from '../../platform/linux/proc/threads';
import { readZombies } from '../../platform/linux/proc/zombies';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcessFd } from '../../platform/native/channel';
import type { ProcMemoryReader } from '../../platform/native/proc-memory-reader';
import { TimeSlice } from '../../platform/daemon/time-slice';
import type { StepTimer } from '../../platform/daemon/step-timer';
import { asDeputy, readAttributes } from '../trees/process-attributes';
import { patchWaitsInImages, type ThreadWait } from './thread-waits';
import { uncheckedChildReason } from './unchecked-children';

const DUMP_TIMEOUT_MS = 120_000; // A dump that takes longer is considered stuck, and the tree is thawed.
// Per process. The numbers of the pending signals are passed to the deputy (the relay that replaces the
// original process) through the original's memory, where space is limited.
const MAX_PENDING_SIGNALS = 1000;
// As in native/migration/preload/posix-locks.c. Each duplicate of a descriptor lists the descriptor's locks again.
const MAX_POSIX_LOCKS = 65_536;
const MAX_FDINFO_BYTES = 8 << 20; // holds the fdinfo lines of MAX_POSIX_LOCKS locks

/** The facts about a frozen tree that the dump needs in addition to the tree's record. */
export interface DumpInputs {
  /** The IDs that CRIU sees, which differ from the owner's for a mapped user. */
  readonly imageUser: FileUser | 'root';
  /** The system call in which each thread was blocked at the freeze, keyed by the thread ID in the images. */
  readonly waits: ReadonlyMap<number, ThreadWait>;
  /** Whether the images omit some memory, which krg-pages transfers separately. */
  readonly isLazy: boolean;
  /** Whether the restore will open the identical files, and not copies of the files. */
  readonly areSameFiles: boolean;
  /** The paths of files that were opened in another mount namespace, keyed by CRIU's name for each file. */
  readonly foreignMountFiles: ReadonlyMap<string, string>;
  /** True if the tree has an inotify instance. */
  readonly usesInotify: boolean;
  /** True if the tree has a TCP, UDP or ping socket. */
  readonly hasInternetSockets: boolean;
  /** True if the processes have the shim's seccomp filter. */
  readonly hasShimFilter: boolean;
  /** Calls `foreignFilterReason` for the tree. */
  readonly checkFilters: () => Promise<Refusal | undefined>;
  /**
   * The descriptors whose file locks migrate with the tree. `locks` lists further locks to write into the
   * images, such as those reported by the home node, and takes precedence over CRIU's own entries.
   */
  readonly transferredLocks: readonly ProcessFd[];
  readonly locks: readonly ImageLock[];
  /** Reads the ranges of the transferred locks. */
  readonly procMemory: ProcMemoryReader;
  /** The inodes of the tree's Unix socket connections to services on the home node. */
  readonly serviceSocketInodes: ReadonlySet<number>;
}

interface ThreadSignals {
  readonly tid: number;
  readonly innerTid: number;
  readonly pending: bigint;
}

/**
 * Dumps the tree into `tree.directory` with the worker `criu`, and edits the images.
 *
 * @returns undefined on success, or the reason why the tree cannot migrate
 */
export async function runDump(
  frozen: FrozenTrees,
  tree: FrozenTree,
  root: NodeProcess,
  criu: CriuWorker,
  {
    imageUser,
    waits,
    isLazy,
    areSameFiles,
    foreignMountFiles,
    usesInotify,
    hasInternetSockets,
    hasShimFilter,
    checkFilters,
    transferredLocks,
    locks,
    procMemory,
    serviceSocketInodes,
  }: DumpInputs,
  stepTimer: StepTimer,
): Promise<Refusal | undefined> {
  const { isOriginal, channels, processes, pid } = tree.record;
  const isGuest = root.kind === 'guest';
  const obstacle = whyNotDumped(tree, criu.owner);
  if (obstacle !== undefined) return obstacle;
  frozen.releaseOrphans(tree);
  const dumping = requestDump(frozen, criu, tree, {
    pid: isGuest ? root.pid : root.outerPid,
    threadCount: waits.size,
    channels,
    externalKeys: [...foreignMountFiles.keys(), ...[...serviceSocketInodes].map((inode) => `unix[${inode}]`)],
    mayHaveTcpSockets: mayHaveTcpSockets(hasInternetSockets, channels),
    hasFileLocks: transferredLocks.length > 0 || processes.some((process) => process.keptFds.length > 0),
    parent:
      tree.precopyRounds > 0 && tree.precopyTracker === undefined ? String(tree.precopyRounds) : undefined,
  });
  tree.dumped = dumping.catch(() => undefined);
  const readingCalls = readAllThreadCalls(waits); // while CRIU runs, to keep the reads out of the downtime
  const [status, threadCalls] = await Promise.all([dumping, readingCalls]);
  stepTimer.end('dump');
  const answers = takeAnswers(tree.directory, waits);
  const confined = dumpedLandlockReason(tree, root, criu.outsider, answers, waits);
  if (status !== 0)
    return dumpRefusal(pid, root.stat.comm, explainFailure(tree.directory, 'dump', status), confined);
  const confinement = confined ?? (await checkFilters());
  if (confinement !== undefined) return confinement;
  writePrctlCalls(tree.directory, threadCalls, answers);
  if (isLazy) clearLazyFlags(tree.directory);
  clearForeignSessions(
    tree.directory,
    processes.map((process) => process.pid),
  );
  // Remove from the images the locks that do not migrate. Processes on the home node keep holding those
  // locks, so the restore would block forever trying to acquire them.
  const isTransferable = (holderPid: number, fd: number, isPosix: boolean): boolean =>
    transferredLocks.some(
      (descriptor) =>
        descriptor.pid === holderPid && descriptor.fd.fd === fd && !(isPosix && hasPosixLock(descriptor)),
    ) && !locks.some((lock) => lock.pid === holderPid && lock.fd === fd);
  changeFileLocks(tree.directory, isTransferable, [
    ...locks,
    ...(await readTreePosixLocks(procMemory, tree, root.uid, transferredLocks)),
  ]);
  nameExternalFiles(tree.directory, foreignMountFiles);
  clearAcceptedSocketNames(tree.directory);
  disconnectServices(tree.directory, serviceSocketInodes);
  clearFileSizes(tree.directory, areSameFiles);
  renamePipes(tree.directory, channels);
  const rejection = isOriginal ? recordDumpedState(frozen, tree, isGuest) : undefined;
  patchWaitsInImages(tree.directory, waits);
  fixEventDescriptors(tree.directory, usesInotify);
  removeShimFilter(tree.directory, criu.owner, hasShimFilter);
  recordZombieStatuses(tree, isGuest);
  recordProcessFlags(tree, isGuest);
  rearmAllDueTimers(tree, isGuest);
  return rejection ?? imagesReason(tree, imageUser, waits.keys());
}

function mayHaveTcpSockets(hasInternetSockets: boolean, channels: FrozenTree['record']['channels']): boolean {
  return hasInternetSockets || channels.some(({ kind }) => kind === 'sock');
}

function whyNotDumped(tree: FrozenTree, owner: Owner): Refusal | undefined {
  const { pid, processes } = tree.record;
  return delegatedFreezerReason(tree, owner) ?? uncheckedChildReason(pid, tree.freezeCgroup, processes);
}

// A user's CRIU cannot read filters, and the target removes their placeholders.
function removeShimFilter(directory: string, owner: Owner, hasShimFilter: boolean): void {
  if (hasShimFilter && owner.kind === 'root') removeOldestFilter(directory);
}

function fixEventDescriptors(directory: string, usesInotify: boolean): void {
  makeTimersRelative(directory);
  if (usesInotify) encodeWatchFlags(directory);
}

async function readAllThreadCalls(threads: ReadonlyMap<number, ThreadWait>): Promise<PrctlCall[]> {
  const calls: PrctlCall[] = [];
  const timeSlice = new TimeSlice();
  await yieldToEventLoop(); // lets the request reach CRIU first
  for (const [imageTid, { tid }] of threads) {
    await timeSlice.yieldIfExpired();
    calls.push(...readThreadCalls(tid, imageTid));
  }
  return calls;
}

function dumpRefusal(pid: number, comm: string, error: string, confined: Refusal | undefined): Refusal {
  if (confined?.code === 'process-confined') return confined; // the dump ends at such a process
  if (error.includes('recvmsg fail: error: Too many references'))
    return cannotMigrate(pid, comm, refusal('descriptors-just-arrived')); // see migration/preload/passed-descriptors.c
  // Only kcmp(2) reveals a shared address space, and the case is too rare to check for each migration.
  return error.startsWith("Can't make VM id")
    ? cannotMigrate(pid, comm, refusal('shared-address-space'))
    : refusal('criu-dump-failed', { pid, comm, error });
}

// Root reads the statuses, because a user's CRIU cannot read that of a zombie that is not dumpable.
function recordZombieStatuses({ record, directory }: FrozenTree, isGuest: boolean): void {
  for (const { outerPid, innerPid, status } of record.processes.flatMap((parent) =>
    readZombies(parent.outerPid),
  ))
    setZombieStatus(directory, isGuest ? innerPid : outerPid, status);
}

function recordProcessFlags({ record, directory }: FrozenTree, isGuest: boolean): void {
  for (const { pid, outerPid } of record.processes)
    setProcessFlags(directory, isGuest ? pid : outerPid, readProcessFlags(outerPid));
}

async function imagesReason(
  { record, directory }: FrozenTree,
  user: FileUser | 'root',
  tids: Iterable<number>,
): Promise<Refusal | undefined> {
  const reason = incompleteDumpRefusal(record.pid, directory) ?? deletedSocketReason(directory);
  if (reason !== undefined || user === 'root') return reason;
  const timeSlice = new TimeSlice();
  for (const tid of tids) {
    await timeSlice.yieldIfExpired();
    if (hasSecurebits(coreOf(directory, tid))) return refusal('securebits-unverifiable');
  }
  return unreadableGhostReason(directory, user);
}

/** Returns a refusal unless the frozen tree's `owner` is the one for whom the dump was prepared. */
export function dumpOwnerReason({ record }: FrozenTree, owner: Owner, expected: Owner): Refusal | undefined {
  return isSameOwner(owner, expected) ? undefined : refusal('credentials-changed', { pid: record.pid });
}

/**
 * Returns a refusal if root's CRIU must not dump the tree, because the user may have kept a descriptor of the
 * tree's freezer. The user could thaw the tree after the checks, and have root dump a setuid program.
 */
export function delegatedFreezerReason(
  { record, freezeCgroup }: FrozenTree,
  owner: Owner,
): Refusal | undefined {
  return owner.kind === 'root' && Cgroups.wasFreezerDelegated(freezeCgroup)
    ? refusal('freezer-delegated', { pid: record.pid })
    : undefined;
}

// Sends the dump request, and resolves with CRIU's exit status once the images are in the tree's directory.
async function requestDump(
  frozen: FrozenTrees,
  criu: CriuWorker,
  tree: FrozenTree,
  options: Omit<DumpOptions, 'directory' | 'freezeCgroup' | 'isUnprivileged'>,
): Promise<number | null> {
  recordDeputyAttributes(tree);
  const directory = criu.isConfined ? '.' : tree.directory;
  const isUnprivileged = criu.owner.kind === 'user';
  if (criu.isConfined) criu.setImageDirectory(tree.directory);
  return withFreezerAccess(frozen, tree, criu, (freezeCgroup) =>
    criu.request(dumpRequest({ ...options, directory, freezeCgroup, isUnprivileged }), DUMP_TIMEOUT_MS),
  );
}

function rearmAllDueTimers({ record, directory }: FrozenTree, isGuest: boolean): void {
  for (const { outerPid } of record.processes)
    rearmDueTimers(directory, outerPid, ({ tid, innerTid }) => (isGuest ? innerTid : tid));
}

// Rearms the timers that expired during the dump, after CRIU had read the pending signals. Such a signal is
// pending in /proc but missing from the images, and would be lost. The process must still be frozen.
// `imageTidOf` returns a thread's ID in the images.
function rearmDueTimers(
  directory: string,
  outerPid: number,
  imageTidOf: (thread: ThreadSignals) => number,
): void {
  const read = (tid: number): ThreadSignals[] => {
    const signals = readSignals(outerPid, tid);
    return signals === undefined ? [] : [{ ...signals, tid }];
  };
  const [first] = read(outerPid);
  if (first === undefined) return;
  const threads = hasPosixTimers(coreOf(directory, imageTidOf(first)))
    ? listTasks(outerPid).flatMap(read)
    : [first];
  const pendingMask = threads.reduce((all, { pending }) => all | pending, 0n);
  if (pendingMask === 0n) return;
  const dumpedSignals = threads.flatMap((thread) => pendingSignals(coreOf(directory, imageTidOf(thread))));
  const lateMask = dumpedSignals.reduce((mask, signal) => mask & ~(1n << BigInt(signal - 1)), pendingMask);
  if (lateMask !== 0n) rearmTimers(directory, imageTidOf(first), lateMask);
}

// Runs before the dump, so that a change that the images may have missed counts as a change of the deputy.
function recordDeputyAttributes(tree: FrozenTree): void {
  if (!tree.record.isOriginal) return;
  tree.deputyAttributes = Object.fromEntries(
    tree.record.processes.flatMap(({ pid, outerPid, keptFds }) => {
      const attributes = readAttributes(outerPid);
      return attributes === undefined ? [] : [[pid, asDeputy(attributes, keptFds.length)]];
    }),
  );
}

// Records the pending signals that travel in the images, so that the deputy does not forward them a second
// time. Reads the images instead of /proc, because a signal that arrives after the dump must still be forwarded.
function recordDumpedState(frozen: FrozenTrees, tree: FrozenTree, isGuest: boolean): Refusal | undefined {
  const processes = tree.record.processes.map((process) => {
    const core = coreOf(tree.directory, isGuest ? process.pid : process.outerPid);
    return {
      ...process,
      dumpedSignals: pendingSignals(core),
      wasStopped: isStopped(core),
    };
  });
  if (processes.some((process) => process.dumpedSignals.length > 0 || process.wasStopped))
    frozen.update(tree, { processes });
  const overLimit = processes.find((process) => process.dumpedSignals.length > MAX_PENDING_SIGNALS);
  return overLimit === undefined
    ? undefined
    : refusal('too-many-pending-signals', {
        count: overLimit.dumpedSignals.length,
        pid: overLimit.pid,
        comm: overLimit.comm,
        limit: MAX_PENDING_SIGNALS,
      });
}

function hasPosixLock({ fd }: ProcessFd): boolean {
  return fd.locks.includes('POSIX');
}

/**
 * Reads the POSIX locks of a frozen tree. CRIU records the locks of an open file description only for the first
 * process that has the description, and would thus drop a child's POSIX lock on an inherited descriptor. Rejects
 * unless all locks are known.
 */
export async function readTreePosixLocks(
  procMemory: ProcMemoryReader,
  { record }: FrozenTree,
  uid: number,
  descriptors: readonly ProcessFd[],
): Promise<ImageLock[]> {
  const outerPids = new Map(record.processes.map(({ pid, outerPid }) => [pid, outerPid]));
  const locks: ImageLock[] = [];
  for (const { pid, fd } of descriptors.filter(hasPosixLock)) {
    const holder = { outerPid: outerPids.get(pid) ?? 0, uid };
    const [info] = await procMemory.read(`fdinfo/${fd.fd}`, [holder], MAX_FDINFO_BYTES);
    if (info === undefined) throw new RefusalError(refusal('file-query-timeout'));
    if (info.length === 0) throw new Error(`cannot read the locks of descriptor ${fd.fd} of process ${pid}`);
    const ranges = parseDescriptorPosixLocks(info.toString('latin1'));
    if (info.length === MAX_FDINFO_BYTES || locks.length + ranges.length > MAX_POSIX_LOCKS)
      throw new RefusalError(refusal('lock-table-too-long'));
    for (const range of ranges) locks.push({ ...range, pid, fd: fd.fd, kind: 'POSIX' });
  }
  return locks;
}
