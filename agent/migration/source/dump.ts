// Writes the images of a frozen unit: runs CRIU and puts right in them what CRIU cannot carry.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import {
  dumpRequest,
  explainFailure,
  incompleteDumpRefusal,
  type DumpOptions,
} from '../../platform/criu/criu';
import { renamePipes } from '../../platform/criu/image-pipes';
import { changeFileLocks, type ImageLock } from '../../platform/criu/image-locks';
import { disconnectServices, clearAcceptedSocketNames } from '../../platform/criu/image-sockets';
import { clearForeignSessions, clearFileSizes, nameExternalFiles } from '../../platform/criu/images';
import { clearLazyFlags } from '../../platform/criu/image-pagemaps';
import { coreOf, isStopped, pendingSignals } from '../../platform/criu/image-signals';
import { hasPosixTimers, makeTimersRelative, rearmTimers } from '../../platform/criu/image-timers';
import { collectImages } from '../../platform/criu/unprivileged-images';
import { SANDBOX_FREEZER_PATH, type CriuWorker } from '../../platform/criu/worker';
import { withFreezerLink } from './freezer-link';
import type { FrozenTree, FrozenTrees } from './frozen-trees';
import { Cgroups } from '../../platform/linux/cgroups';
import { listTasks } from '../../platform/linux/proc/proc';
import { readSignals } from '../../platform/linux/proc/threads';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcessFd } from '../../platform/native/channel';
import type { StepTimer } from '../../platform/daemon/step-timer';
import { patchWaitsInImages, type ThreadWait } from './thread-waits';

const DUMP_TIMEOUT_MS = 120_000; // a dump that takes longer than this is stuck; the unit is thawed
// their numbers are handed to the deputy through the memory of the program it replaces
const MAX_PENDING_SIGNALS = 1000;

/** What is known of a frozen unit besides its record. */
export interface DumpInputs {
  /** What its threads waited for when they were frozen. */
  readonly waits: ReadonlyMap<number, ThreadWait>;
  /** Some of its memory stays out of the images. */
  readonly isLazy: boolean;
  /** Whoever restores it finds the very files that it has here, not copies. */
  readonly areSameFiles: boolean;
  /** As UnitFacts has it. */
  readonly foreignMountFiles: ReadonlyMap<string, string>;
  /** Descriptors with locks on files that go along, and locks that are its home's to know: those count. */
  readonly transferredLocks: readonly ProcessFd[];
  readonly locks: readonly ImageLock[];
  /** Inodes of its connections to services of its home. */
  readonly serviceSocketInodes: ReadonlySet<number>;
}

interface ThreadSignals {
  readonly tid: number;
  readonly innerTid: number;
  readonly pending: bigint;
}

/** Dumps into the unit's directory by way of this worker. */
export async function runDump(
  frozen: FrozenTrees,
  tree: FrozenTree,
  root: NodeProcess,
  criu: CriuWorker,
  {
    waits,
    isLazy,
    areSameFiles,
    foreignMountFiles,
    transferredLocks,
    locks,
    serviceSocketInodes,
  }: DumpInputs,
  stepTimer: StepTimer,
): Promise<Refusal | undefined> {
  const { isOriginal, channels, processes, pid } = tree.record;
  const isGuest = root.kind === 'guest';
  const dumping = requestDump(frozen, criu, tree, {
    pid: isGuest ? root.pid : root.outerPid,
    channels,
    externalKeys: [...foreignMountFiles.keys(), ...[...serviceSocketInodes].map((inode) => `unix[${inode}]`)],
    hasFileLocks: transferredLocks.length > 0 || processes.some((process) => process.keptFds.length > 0),
    parent:
      tree.precopyRounds > 0 && tree.precopyTracker === undefined ? String(tree.precopyRounds) : undefined,
  });
  tree.dumped = dumping.catch(() => undefined);
  const status = await dumping;
  stepTimer.end('dump');
  if (status !== 0)
    return refusal('criu-dump-failed', {
      pid,
      comm: root.stat.comm,
      error: explainFailure(tree.directory, 'dump', status),
    });
  if (isLazy) clearLazyFlags(tree.directory);
  clearForeignSessions(
    tree.directory,
    processes.map((process) => process.pid),
  );
  // Those that stay are held by processes there; taken at the target they would wait for those for ever.
  const isTransferable = (holderPid: number, fd: number): boolean =>
    transferredLocks.some((descriptor) => descriptor.pid === holderPid && descriptor.fd.fd === fd) &&
    !locks.some((lock) => lock.pid === holderPid && lock.fd === fd);
  changeFileLocks(tree.directory, isTransferable, locks);
  nameExternalFiles(tree.directory, foreignMountFiles);
  clearAcceptedSocketNames(tree.directory);
  disconnectServices(tree.directory, serviceSocketInodes);
  clearFileSizes(tree.directory, areSameFiles);
  renamePipes(tree.directory, channels);
  const rejection = isOriginal ? recordPendingSignals(frozen, tree, isGuest) : undefined;
  patchWaitsInImages(tree.directory, waits);
  makeTimersRelative(tree.directory);
  for (const { outerPid } of processes)
    rearmDueTimers(tree.directory, outerPid, ({ tid, innerTid }) => (isGuest ? innerTid : tid));
  return rejection ?? incompleteDumpRefusal(pid, tree.directory);
}

// Resolves with CRIU's status when the images are in the unit's directory. In a room it has the rights of the user
// whose room it is, writes where he may, and insists on being able to freeze the unit.
async function requestDump(
  frozen: FrozenTrees,
  criu: CriuWorker,
  tree: FrozenTree,
  options: Omit<DumpOptions, 'directory' | 'freezeCgroup' | 'isUnprivileged'>,
): Promise<number | null> {
  const { directory, freezeCgroup } = tree;
  const { sandbox } = criu;
  if (sandbox === undefined)
    return withFreezerLink(frozen, tree, (freezer) =>
      criu.request(dumpRequest({ ...options, directory, freezeCgroup: freezer }), DUMP_TIMEOUT_MS),
    );
  const runsAsUser = sandbox.user !== null;
  const request = dumpRequest({
    ...options,
    directory: '.',
    freezeCgroup: SANDBOX_FREEZER_PATH,
    isUnprivileged: runsAsUser,
  });
  if (runsAsUser) Cgroups.chownFreezer(freezeCgroup, sandbox.user.uid);
  try {
    return await criu.request(request, DUMP_TIMEOUT_MS);
  } finally {
    if (runsAsUser) Cgroups.chownFreezer(freezeCgroup, 0);
    await collectImages(sandbox.place, directory);
  }
}

// The process is still frozen. `numberOf`: by which number the images know a thread.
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

// By what criu found, not by what /proc says now: a signal that came after it waits for the deputy.
function recordPendingSignals(frozen: FrozenTrees, tree: FrozenTree, isGuest: boolean): Refusal | undefined {
  const processes = tree.record.processes.map((process) => {
    const core = coreOf(tree.directory, isGuest ? process.pid : process.outerPid);
    return { ...process, dumpedSignals: pendingSignals(core), wasStopped: isStopped(core) };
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
