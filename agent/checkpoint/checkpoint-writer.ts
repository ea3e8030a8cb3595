// Writes a checkpoint of a process tree that runs on this node: pre-copies the memory while the tree runs,
// freezes the tree, has CRIU dump the rest, and resumes the tree (or kills it, if the request says so).
// Called by checkpoints.ts, which chooses the destination.
import { dirname } from 'node:path';
import {
  toOwnerFields,
  userOf,
  ok,
  refused,
  type CheckpointReply,
  type CheckpointRequest__Output,
  type ProgressReply,
  type Refusal,
  type Result,
  type TreeDescription,
  type Owner,
} from '../../proto';
import { hasCapability } from '../../proto/capabilities';
import { nameForRestart } from '../../proto/capability-cgroup';
import { refusal, RefusalError, withContext, refuse } from '../../proto/errors';
import type { AgentContext } from '../context';
import type { CapabilityStore } from '../migration/trees/capability-store';
import { Cgroups } from '../platform/linux/cgroups';
import { readDiskCapacity, type DiskCapacity } from './disk-capacity';
import {
  completeImages,
  MANIFEST_FORMAT,
  commitCheckpoint,
  unsharedBytes,
  removeUnfinished,
  toCheckpointMessage,
  type Manifest,
  type CheckpointPaths,
} from './store';
import { descriptorLimitReason, ptraceRefusalReason } from '../platform/criu/kernel-settings';
import { PrecopyHelperError, type PrecopyHelper } from '../platform/criu/precopy-helper';
import { precopyMemory } from './precopy';
import { linkBaseCheckpoint } from './incremental';
import { createFinalDirectory } from '../platform/criu/pre-dump-rounds';
import { foreignFilterReason, outsiderOf } from '../migration/source/hidden-confinement';
import { readPrivilegedScheduling } from '../platform/criu/thread-scheduling';
import { toOwner } from '../platform/linux/proc/credentials';
import { processRef } from '../platform/linux/proc/process-ref';
import { readHardLimits } from '../platform/linux/proc/hard-limits';
import { JobFileSnapshotter, collectJobFileNames } from './read-write-files';
import { findWrittenByOthers } from '../migration/home/appended-files';
import { backUpOpenFiles, listWrittenInodes } from '../migration/common/open-file-backups';
import { findPathOwners, storePathOwners, type PathOwners } from '../migration/common/path-owners';
import { reopenedPaths } from '../platform/criu/images';
import { dumpOwnerReason, runDump } from '../migration/source/dump';
import { assertWrittenBack } from '../migration/source/failed-writebacks';
import { withWatchedPaths } from '../migration/source/watched-paths';
import { superviseDump } from '../migration/source/supervise-dump';
import type { SourceOutcome } from '../migration/source/source-outcome';
import {
  beginFreezing,
  freezeTree,
  describeFrozenProcesses,
  checkCanFreeze,
} from '../migration/source/freeze-tree';
import { isIdleSocket } from '../migration/preflight/plan-descriptors';
import { repeatRacedScan } from '../migration/preflight/scan-races';
import { brokenConnectionReason } from '../migration/preflight/socket-queues';
import { createCheckpointLockFinder, servedLockReason } from '../migration/source/file-locks';
import { disconnectSyslog, socketsAfterRestart } from '../migration/source/socket-handover';
import type { FrozenTree, FrozenTrees } from '../migration/source/frozen-trees';
import type { NodeProcess } from '../platform/linux/process-table';
import { clocksOf } from '../platform/linux/proc/clocks';
import { reportedGroupNames, reportedUserName } from '../platform/linux/user-names';
import { readStatus } from '../platform/linux/proc/proc';
import type { TreeInspector } from '../migration/source/tree-inspector';
import { formatBytes } from '../../scheduler/state/format';
import { readSocketOptions } from '../migration/common/socket-options';
import type { TreeManifest } from '../migration/common/tree-manifest';
import { StepTimer } from '../platform/daemon/step-timer';
import type { FileComparison } from '../migration/preflight/file-identity';
import { assertNoneKilled, type TreeFacts } from '../migration/preflight/tree-facts';
import { isServiceConnection } from '../platform/linux/sockets';
import { tracedThreadReason } from '../migration/preflight/traced-threads';
import { readWaits } from '../migration/source/thread-waits';
import { notifyFiltersOf } from '../migration/trees/nested-trees';
import { foreignSandboxOf, sandboxOf } from '../migration/trees/tree-sandbox';
import { WarmWorkers } from '../platform/criu/warm-workers';
import { assertTreeOwner } from '../platform/native/may-signal';
import type { OwnedTree } from '../migration/source/track-memory';
import { isMappedId, withHomeIds } from '../platform/linux/mapped-users';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'criuHealth'
  | 'failpoints'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'homeLocks'
  | 'journal'
  | 'nativeDirectory'
  | 'peers'
  | 'remoteTrees'
  | 'sleepTimes'
  | 'table'
>;

// Free disk space needed for pre-copy, as a multiple of the tree's memory. Pages that change during pre-copy
// are written again.
const SPACE_FACTOR_SPLIT = 2;
const SPACE_FACTOR_MERGED = 3; // merging the pre-copy rounds needs another copy
// open ports and connections do not prevent a checkpoint
const PREFLIGHT_OPTIONS = { keepsNetwork: true, isCheckpoint: true };
const NO_DATA_ENDPOINT = { id: '', target: 0, token: '' };

/** Where a checkpoint is stored: on this node's disk, or on the home node of the process tree. */
export interface CheckpointDestination {
  /**
   * Whether a large first pre-copy round may stay in its own subdirectory (see incremental.ts), instead of
   * being merged into the final images.
   */
  readonly allowSeparateBase: boolean;
  /**
   * Links the previous checkpoint into the new images directory, as the base of an incremental checkpoint.
   * Resolves with the round number of the base, or 0 if there is no base.
   */
  readonly linkBaseCheckpoint: (paths: CheckpointPaths, owner: Owner) => Promise<number>;
  /**
   * Called after the dump, while the tree is still frozen. The tree does not resume before the promise
   * resolves. `outerPids` lists the dumped processes, and `inodes` is the result of `listWrittenInodes`.
   */
  readonly snapshotFiles?: (
    manifest: Manifest,
    outerPids: readonly number[],
    inodes: readonly number[],
  ) => Promise<void>;
  /** Makes the checkpoint durable. `guestManifest` is undefined if the tree has never migrated. */
  readonly commit: (
    paths: CheckpointPaths,
    guestManifest: TreeManifest<TreeDescription> | undefined,
  ) => Promise<void>;
}

/** The fields of a manifest that are determined before the freeze. */
type ManifestHeader = Pick<Manifest, 'version' | 'userName'>;

interface DumpedTree {
  readonly manifest: Manifest;
  /**
   * For a guest: what a migration would send, so that the home node can restore the checkpoint on any node.
   */
  readonly guestManifest: Omit<TreeManifest<TreeDescription>, 'precopyRounds'> | undefined;
}

export interface CheckpointWriterDeps {
  readonly frozenTrees: FrozenTrees;
  readonly treeInspector: TreeInspector;
  readonly sourceOutcome: SourceOutcome;
  readonly capabilities: CapabilityStore;
}

export class CheckpointWriter {
  private readonly warmWorkers: WarmWorkers;
  /** The checkpoints that are being written, by root PID. */
  private readonly active = new Map<
    number,
    { readonly paths: CheckpointPaths; readonly root: NodeProcess }
  >();

  constructor(
    private readonly agent: Dependencies,
    private readonly deps: CheckpointWriterDeps,
  ) {
    this.warmWorkers = new WarmWorkers(agent, (root) => sandboxOf(agent, root), outsiderOf);
  }

  /**
   * Runs all checks that are possible before the freeze.
   *
   * @returns the tree with its verified owner, or the reason why the tree cannot be checkpointed
   */
  async admit(
    { pid, generation, actor, token, isUserJob }: CheckpointRequest__Output,
    root: NodeProcess,
  ): Promise<Result<OwnedTree>> {
    const {
      agent,
      deps: { capabilities, frozenTrees, treeInspector },
    } = this;
    const label = `${pid} (${root.stat.comm})`;
    const deniedProcess = agent.table
      .treeOf(root)
      .find((treeProcess) => !hasCapability(capabilities.sets(treeProcess).permitted, 'CHECKPOINTABLE'));
    if (deniedProcess !== undefined)
      return refuse('not-checkpointable', { label, deniedPid: deniedProcess.pid });
    const criuObstacle = ptraceRefusalReason(root.uid !== 0) ?? (await agent.criuHealth.check()).obstacle;
    if (criuObstacle !== undefined)
      return refused({
        ...withContext(`${agent.peers.self.name} cannot checkpoint ${label}`, criuObstacle),
        kind: 'failed',
      });
    // Ignore POSIX locks here. SQLite holds such locks only briefly, and the freeze waits for a moment
    // without them.
    const scan = (): Promise<TreeFacts> => {
      agent.table.refreshChanged();
      return treeInspector.facts(root, { ...PREFLIGHT_OPTIONS, ignoresLock: (kind) => kind === 'POSIX' });
    };
    const facts = await repeatRacedScan(scan, ({ reason }) => reason);
    if (facts.reason === undefined) assertTreeOwner(actor, pid, facts.user);
    const obstacle =
      elevatedJobReason(pid, facts, isUserJob) ??
      this.whyBoundToSandbox(root, token !== '') ??
      (await servedLockReason(agent, root)) ??
      (await tracedThreadReason(facts, agent.table));
    if (obstacle !== undefined) return refused(withContext(`${label} cannot be checkpointed`, obstacle));
    const reason =
      checkCanFreeze(agent, frozenTrees, { pid, generation, migrationId: 0 }, root) ??
      checkCheckpointable(pid, root, facts, await treeInspector.checkLocalFiles(root, facts));
    return reason === undefined ? ok({ root, owner: toOwner(facts.user) }) : refused(reason);
  }

  // A mapped user's local IDs mean nothing at a restart, so only the home node can write the manifest.
  private whyBoundToSandbox(root: NodeProcess, isSentHome: boolean): Refusal | undefined {
    if (foreignSandboxOf(this.agent, root) !== null) return refusal('checkpoint-foreign-files');
    return isMappedId(root.uid) && !isSentHome
      ? refusal('mapped-guest', { node: this.agent.peers.self.name })
      : undefined;
  }

  /** Returns the progress of a tree's checkpoint, or undefined if this node is not writing one. */
  async progressOf(pid: number): Promise<ProgressReply | undefined> {
    const { paths, root } = this.active.get(pid) ?? {};
    if (paths === undefined || root === undefined) return undefined;
    // The directory is renamed when all images are written.
    if ((await unsharedBytes(paths.complete)) > 0) return { phase: 'storing the images' };
    const doneBytes = await unsharedBytes(paths.images);
    return { phase: 'writing memory', doneBytes, totalBytes: this.anonymousBytesOf(root) };
  }

  /** Returns the total anonymous memory of the tree's processes, in bytes. */
  anonymousBytesOf(root: NodeProcess): number {
    return this.agent.table
      .treeOf(root)
      .reduce((sum, { outerPid }) => sum + (readStatus(outerPid)?.anonymousBytes ?? 0), 0);
  }

  private localDestination(paths: CheckpointPaths): Required<CheckpointDestination> {
    let owners: PathOwners = [];
    return {
      allowSeparateBase: true,
      linkBaseCheckpoint: async (_paths, owner) =>
        (await linkBaseCheckpoint(paths, { node: this.agent.peers.self.name, owner })).round,
      snapshotFiles: async (manifest) => {
        owners = await findPathOwners(this.agent, userOf(manifest), reopenedPaths(paths.images));
      },
      commit: async () => {
        await storePathOwners(paths.complete, owners);
        await commitCheckpoint(this.agent.nativeDirectory, paths);
      },
    };
  }

  /**
   * Returns the local destination for a periodic checkpoint of a job, which also stores copies of the files
   * that the job has open for reading and writing.
   */
  jobDestination(paths: CheckpointPaths, root: NodeProcess, capacity: DiskCapacity): CheckpointDestination {
    const { agent } = this;
    const { pid } = root;
    const copies = new JobFileSnapshotter(agent, paths, capacity, (paths) =>
      findWrittenByOthers(agent, [pid], paths),
    );
    let backUpAgain: (() => Promise<string | undefined>) | undefined;
    const local = this.localDestination(paths);
    return {
      ...local,
      snapshotFiles: async (manifest, outerPids, inodes) => {
        await local.snapshotFiles(manifest, outerPids, inodes);
        const user = userOf(manifest);
        backUpAgain = () => backUpOpenFiles(agent, paths.complete, user, inodes);
        return copies.takeSnapshot(user, collectJobFileNames(paths.images, inodes));
      },
      commit: async () => {
        const hasBackups = await copies.addToCheckpoint();
        const error = hasBackups ? undefined : await backUpAgain?.();
        if (error !== undefined) throw new RefusalError(refusal('open-file-backup-failed', { error }));
        await local.commit(paths, undefined);
      },
    };
  }

  /**
   * Writes a checkpoint. The tree resumes after any failure. If pre-copy fails or the disk is too small for
   * pre-copy, all memory is written while the tree is frozen.
   *
   * @param admitted the result of `admit`. The helpers and the dump refuse any later change of the owner.
   */
  async write(
    paths: CheckpointPaths,
    request: CheckpointRequest__Output,
    admitted: OwnedTree,
    capacity: DiskCapacity,
    destination: CheckpointDestination = this.localDestination(paths),
  ): Promise<Result<CheckpointReply>> {
    const { maxBytes: freeBytes } = await readDiskCapacity(dirname(paths.directory), undefined);
    const spaceFactor = destination.allowSeparateBase ? SPACE_FACTOR_SPLIT : SPACE_FACTOR_MERGED;
    if (freeBytes < spaceFactor * this.anonymousBytesOf(admitted.root))
      return this.writeAttempt(
        paths,
        request,
        admitted,
        capacity,
        destination,
        'not enough disk space for two copies of the memory',
      );
    try {
      return await this.writeAttempt(paths, request, admitted, capacity, destination);
    } catch (error) {
      if (!(error instanceof PrecopyHelperError)) throw error;
      return this.writeAttempt(paths, request, admitted, capacity, destination, error.message);
    }
  }

  private async killCheckpointed(tree: FrozenTree): Promise<void> {
    const { agent } = this;
    const { pid, generation } = tree.record;
    const guest = tree.record.isOriginal ? undefined : agent.guests.get(pid);
    if (guest !== undefined) guest.isKillRequested = true;
    await guest?.resumeStreams(); // lets the guest's shim report the exit to the home node
    const members = tree.record.processes.map(({ outerPid }) => outerPid);
    // Processes in the guest's cgroup that were not checkpointed keep running.
    agent.guests.leaveBehind({ pid, generation }, members);
    await Cgroups.kill(tree.freezeCgroup);
  }

  private async writeAttempt(
    paths: CheckpointPaths,
    request: CheckpointRequest__Output,
    { root, owner }: OwnedTree,
    capacity: DiskCapacity,
    destination: CheckpointDestination,
    noPrecopyReason = '',
  ): Promise<Result<CheckpointReply>> {
    const {
      agent,
      deps: { frozenTrees, sourceOutcome },
    } = this;
    const { pid, generation, kill } = request;
    let tree: FrozenTree | undefined;
    let memory: PrecopyHelper | undefined;
    this.active.set(pid, { paths, root });
    try {
      tree = beginFreezing(
        agent,
        frozenTrees,
        { pid, generation, migrationId: 0 },
        root,
        { ...NO_DATA_ENDPOINT, target: agent.peers.self.id },
        paths.images,
      );
      const userName = await reportedUserName(owner.kind === 'user' ? owner.credentials.uid : 0);
      const baseRound = noPrecopyReason === '' ? await destination.linkBaseCheckpoint(paths, owner) : 0;
      const precopyPaths = {
        directory: paths.images,
        skipFile: this.warmWorkers.skipFilePath(pid),
        previousCheckpoint: baseRound,
      };
      memory = await precopyMemory(agent, { root, owner }, precopyPaths, noPrecopyReason === '');
      // start CRIU now, to keep its startup out of the downtime
      this.warmWorkers.prewarm(root, owner);
      await agent.failpoints.trigger('checkpoint-prewarmed');
      await memory.copyRound();
      await memory.prepareFreeze();
      const freezeStartMs = performance.now();
      const dumped = await this.dump(
        tree,
        { root, owner },
        { version: paths.version, userName },
        memory,
        destination.snapshotFiles,
      );
      if (!dumped.ok) return dumped;
      const { manifest, guestManifest } = dumped.value;
      let downtimeMs = 0;
      await completeImages(paths, manifest, async () => {
        if (!kill && tree !== undefined) await sourceOutcome.rollBack(tree);
        if (!kill) tree = undefined;
        downtimeMs = performance.now() - freezeStartMs;
      });
      await agent.failpoints.trigger('source-dumped');
      const sharedBytes = await memory.complete(destination);
      const precopyRounds = sharedBytes > 0 ? Math.max(baseRound, 1) : 0;
      createFinalDirectory(paths.complete, precopyRounds);
      // Check the size again, because the images also contain deleted files that are still open.
      const noSpaceRefusal = checkCapacity(root, await unsharedBytes(paths.complete), capacity);
      if (noSpaceRefusal !== undefined) return { ok: false, error: noSpaceRefusal };
      await destination.commit(paths, guestManifest && { ...guestManifest, precopyRounds });
      if (tree !== undefined) {
        await this.killCheckpointed(tree);
        frozenTrees.forget(tree);
        tree = undefined;
      }
      return ok({
        checkpoint: await toCheckpointMessage({ manifest, directory: paths.directory }),
        downtimeMs,
        noPrecopyReason,
      });
    } finally {
      if (tree !== undefined) await sourceOutcome.rollBack(tree);
      this.active.delete(pid);
      this.warmWorkers.drop(pid);
      await memory?.stop();
      await removeUnfinished(paths);
    }
  }

  private async dump(
    tree: FrozenTree,
    { root, owner }: OwnedTree,
    header: ManifestHeader,
    memory: PrecopyHelper,
    snapshotFiles: CheckpointDestination['snapshotFiles'],
  ): Promise<Result<DumpedTree>> {
    const {
      agent,
      deps: { frozenTrees, treeInspector },
    } = this;
    const stepTimer = new StepTimer(agent.peers.self.id);
    const { pid } = tree.record;
    await freezeTree(
      agent,
      frozenTrees,
      tree,
      root,
      stepTimer,
      await createCheckpointLockFinder(agent, root),
    );
    const copied = memory.notifyFrozen({ wipes: true });
    copied.catch(() => undefined); // awaited before the dump
    // Stop the streams before the inspection. After an EOF in between, the shim would close a pipe that the facts list
    // as a channel, and could not read back the pipe's unread input.
    const streams = tree.record.isOriginal ? undefined : await agent.guests.get(pid)?.detachStreams();
    const facts = await treeInspector.facts(root, PREFLIGHT_OPTIONS);
    const files = await treeInspector.checkLocalFiles(root, facts);
    const preflightRefusal =
      checkCheckpointable(pid, root, facts, files) ?? dumpOwnerReason(tree, toOwner(facts.user), owner);
    if (preflightRefusal !== undefined) return { ok: false, error: preflightRefusal };
    await disconnectSyslog(agent, facts);
    const threads = await readWaits(
      agent,
      facts.processes.map((process) => processRef(process, toOwner(facts.user))),
      tree.sleepStartsMs,
    );
    const processes = await describeFrozenProcesses(agent, facts, []);
    frozenTrees.update(tree, { processes, channels: facts.channels });
    await agent.failpoints.trigger('source-frozen');
    const criu = this.warmWorkers.take(root, toOwner(facts.user), tree.freezeCgroup);
    tree.criu = criu;
    tree.waits = { threads, atMs: performance.now() };
    const dumpFacts = {
      imageUser: withHomeIds(agent.config, facts.user),
      usesInotify: facts.inotifyInstances.length > 0,
      hasInternetSockets: facts.internetSockets.length > 0,
      hasShimFilter: notifyFiltersOf(agent, root) > 0,
      checkFilters: () => foreignFilterReason(agent, root, facts.processes),
      waits: threads,
      isLazy: false,
      areSameFiles: false,
      foreignMountFiles: facts.foreignMountFiles,
      transferredLocks: [],
      procMemory: agent.files.procMemory,
      locks: [],
      serviceSocketInodes: new Set(facts.sockets.filter(isServiceConnection).map(({ inode }) => inode)),
    };
    await copied;
    const dumping = withWatchedPaths(agent, root, facts, () =>
      runDump(frozenTrees, tree, root, criu, dumpFacts, stepTimer),
    );
    const refusal = await superviseDump(agent, tree, criu, dumping);
    if (refusal !== undefined) return { ok: false, error: refusal };
    await assertWrittenBack(agent, root, facts);
    await agent.failpoints.trigger('checkpoint-dumped');
    const manifest = { ...this.buildManifest(tree, root, facts, header), rootOpened: files.rootOpened };
    const guestManifest = tree.record.isOriginal
      ? undefined
      : await this.describeGuest(tree, root, facts, manifest, streams);
    assertNoneKilled(facts);
    // The snapshot follows the dump, because CRIU's inspection of the mapped files flushes the tree's changes
    // to those files to the home node.
    await snapshotFiles?.(
      manifest,
      processes.map(({ outerPid }) => outerPid),
      await listWrittenInodes(agent, tree.directory, facts),
    );
    return ok({ manifest, guestManifest });
  }

  private async describeGuest(
    { record }: FrozenTree,
    root: NodeProcess,
    facts: TreeFacts,
    { scheduling }: Manifest,
    streams: Buffer = Buffer.alloc(0),
  ): Promise<DumpedTree['guestManifest']> {
    const description = {
      ...(await this.deps.treeInspector.description(record, root, facts)),
      socketOptions: await readSocketOptions(this.agent, facts),
      sockets: socketsAfterRestart(facts),
      scheduling: [...scheduling],
    };
    return { description, mode: 'copy', lazy: [], streams };
  }

  private buildManifest(
    tree: FrozenTree,
    root: NodeProcess,
    facts: TreeFacts,
    { version, userName }: ManifestHeader,
  ): Manifest {
    const { processes, channels, user, terminals } = facts;
    const { peers } = this.agent;
    const uid = user === 'root' ? 0 : user.uid;
    const capabilityNameOf = this.deps.treeInspector.capabilityNamesFor(tree.record.pid, facts);
    return {
      format: MANIFEST_FORMAT,
      pid: tree.record.pid,
      version,
      comm: root.stat.comm,
      command: tree.record.processes[0]?.args.join(' ') ?? '',
      timeMs: Date.now(),
      node: peers.self.name,
      uid,
      userName,
      groupNames: reportedGroupNames(toOwnerFields(user).user),
      ...toOwnerFields(user),
      hardLimits: readHardLimits(processes, toOwner(user)),
      scheduling: readPrivilegedScheduling(facts, root.kind === 'guest'),
      // A session leader in the tree can only control a terminal outside the tree, because a tree that holds
      // a pty master cannot be checkpointed.
      ledTerminal: (terminals?.sessionLeaders?.length ?? 0) > 0,
      clocks: clocksOf(root.outerPid),
      criuVersion: this.agent.criuHealth.status?.version ?? '',
      members: processes.map((treeProcess) => treeProcess.pid),
      capabilities: nameForRestart(
        [root, ...processes].map((member) => ({ pid: member.pid, capabilities: capabilityNameOf(member) })),
      ),
      lost: socketsAfterRestart(facts)
        .filter(({ state }) => state === 'lost')
        .map(({ pid, fd }) => ({ pid, fd })),
      channels: channels.map(({ id, kind, direction, fd, restoreKey }) => ({
        id,
        kind,
        direction,
        fd,
        restoreKey,
      })),
    };
  }
}

/** Returns a refusal if a checkpoint of `bytes` exceeds the capacity, and otherwise undefined. */
export function checkCapacity(
  { pid, stat }: NodeProcess,
  bytes: number,
  { maxBytes, limitReason }: DiskCapacity,
): Refusal | undefined {
  return bytes > maxBytes
    ? withContext(
        `${pid} (${stat.comm}) cannot be checkpointed`,
        refusal('checkpoint-too-large', { size: formatBytes(bytes), quota: limitReason }),
      )
    : undefined;
}

// A job can leave its capability cgroup, after which only the job's record shows that a user started the job.
function elevatedJobReason(pid: number, { user }: TreeFacts, isUserJob = false): Refusal | undefined {
  return isUserJob && user === 'root' ? refusal('elevated-program', { pid }) : undefined;
}

function checkCheckpointable(
  pid: number,
  { stat: { comm } }: NodeProcess,
  { reason, terminals, highestDescriptor, brokenConnections }: TreeFacts,
  files: FileComparison,
): Refusal | undefined {
  const ownTerminalPath = terminals?.internal?.[0]?.path;
  const obstacle =
    reason ??
    (ownTerminalPath === undefined
      ? undefined
      : refusal('checkpoint-owns-terminal', { path: ownTerminalPath })) ??
    // A restart can reset a TCP socket (`socketsAfterRestart`), but not a Unix socket. Only an Internet socket
    // counts as idle.
    brokenConnectionReason(brokenConnections.filter(({ fd }) => !isIdleSocket(fd))) ??
    files.reason ??
    descriptorLimitReason(highestDescriptor);
  return obstacle === undefined
    ? undefined
    : withContext(`${pid} (${comm}) cannot be checkpointed`, obstacle);
}
