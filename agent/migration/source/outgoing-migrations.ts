// The source node's part of a migration, up to the commit: freezes a process tree, dumps the tree with CRIU,
// and sends the images to the target. The tree's home node drives these steps by RPC. source-outcome.ts
// handles the frozen tree after the home node's decision.
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import {
  ownerOf,
  parseRequestedMode,
  type OwnerFields,
  ok,
  type DataEndpoint__Output,
  type TerminateRequest__Output,
  type Outcome,
  type TargetFiles__Output,
  type Refusal,
  type Result,
  type Step,
  type MigrationMode,
  type TreeDescription,
  type TreeRef,
  type TreeRef__Output,
} from '../../../proto';
import { cannotMigrate, failure, refusal, refuse, refused } from '../../../proto/errors';
import type { ModeChoice } from '../policy/transfer-mode';
import type { NodeProcess } from '../../platform/linux/process-table';
import { isServiceConnection } from '../../platform/linux/sockets';
import type { AgentContext } from '../../context';
import { offerSharedFiles, sharedFilesOf } from '../trees/shared-files';
import { connectSender } from '../common/data-link';
import { dumpOwnerReason, runDump } from './dump';
import { superviseDump } from './supervise-dump';
import type { SourceOutcome } from './source-outcome';
import { markInDoubt, type FrozenTree, type FrozenTrees } from './frozen-trees';
import { beginFreezing, freezeTree, describeFrozenProcesses, checkCanFreeze } from './freeze-tree';
import {
  chooseModeFor,
  chooseFallbackMode,
  confirmMode,
  estimateMemory,
  whyNoPostcopy,
  type MigrationCandidate,
} from '../common/choose-mode';
import { pagesId } from '../../platform/native/native-link';
import { endGuestProcess } from '../trees/end-process';
import { notifyFiltersOf, withPinnedGuest, isTreeRoot } from '../trees/nested-trees';
import type { DirectSignals } from './direct-signals';
import { assertNoneKilled, type TreeFacts } from '../preflight/tree-facts';
import { hasHomeFiles, hasSandbox, namespaceReferenceOf, sandboxOf } from '../trees/tree-sandbox';
import { movedFileReason, prepareHomefsCheck, type PreparedFileCheck } from '../preflight/replaced-files';
import { stopPrecopy, prescanMappings, linkImagesToRounds, runPrecopy, skipCopiedPages } from './precopy';
import {
  warmUpLockTable,
  transferableLockFilter,
  handOverLocks,
  HomeLockQuery,
  createBlockingLockFinder,
} from './file-locks';
import { assertWrittenBack } from './failed-writebacks';
import { handOverSockets, disconnectSyslog, socketsAfterRestart } from './socket-handover';
import { frozenExternallyRefusal, type TreeInspector } from './tree-inspector';
import { beginSending, finishSending, selectLazyProcesses } from './send-images';
import { moveSocketFilesAside } from './socket-files';
import { findSourceConflicts } from './source-conflicts';
import { readSocketOptions } from '../common/socket-options';
import { StepTimer } from '../../platform/daemon/step-timer';
import { foreignFilterReason, outsiderOf } from './hidden-confinement';
import { readPrivilegedScheduling } from '../../platform/criu/thread-scheduling';
import { clocksOf } from '../../platform/linux/proc/clocks';
import { rootOf } from '../../platform/linux/proc/proc';
import { toOwner } from '../../platform/linux/proc/credentials';
import { processRef } from '../../platform/linux/proc/process-ref';
import { WarmWorkers } from '../../platform/criu/warm-workers';
import { measureSleeps } from '../../platform/linux/task-clocks';
import { withWatchedPaths } from './watched-paths';
import { readWaits } from './thread-waits';
import { suspensionDirectory } from '../common/suspended-images';
import { findPathOwners, storePathOwners } from '../common/path-owners';
import { reopenedPaths } from '../../platform/criu/images';
import { heldTree } from './memory-holds';
import { assertSuspendable, saveForSuspension } from './suspension-dump';
import type { OwnedTree } from './track-memory';
import { withHomeIds } from '../../platform/linux/mapped-users';
import { expectDowntime } from '../../platform/daemon/downtime';

type Dependencies = Pick<
  AgentContext,
  | 'bandwidth'
  | 'cgroups'
  | 'config'
  | 'criuFeatures'
  | 'departureImages'
  | 'dirtyRates'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'homeLocks'
  | 'homeSockets'
  | 'identity'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'sandboxes'
  | 'sleepTimes'
  | 'table'
>;

const DUMP_WAIT_TIMEOUT_MS = 3000; // shorter than the home node's 5 s RPC timeout

/**
 * The result of dumping and sending a tree: the description of the frozen tree, the duration of each step,
 * and the memory transfer mode.
 */
export interface DumpResult {
  readonly description: TreeDescription;
  readonly steps: Required<Step>[];
  readonly mode: MigrationMode;
  readonly modeReason: string;
  /** See `DumpReply.has_new_orphans`. */
  readonly hasNewOrphans: boolean;
  /** See `DumpReply.must_end_first`. */
  readonly mustEndFirst: boolean;
}

/** The destination and options of a migration, as requested by the home node. */
export interface OutgoingMigration extends OwnerFields {
  readonly target: number;
  /** The generation that the tree will have on the target. */
  readonly generation: number;
  readonly mode: string;
  readonly data: DataEndpoint__Output;
  /**
   * The target's homefs mount. Null if the target sees the same files as this node, or if the target is the
   * home node.
   */
  readonly files: TargetFiles__Output | null;
  /** Whether the tree will have the home node's network on the target, through the network proxy. */
  readonly homeNetwork: boolean;
  /** Whether to migrate the tree even if it is not at a safe point. */
  readonly force: boolean;
  /** Whether krg has chosen the tree because the tree may migrate automatically. */
  readonly needsPermission: boolean;
  /** Whether the target is the home node's disk. */
  readonly isSuspension: boolean;
}

type OwnedCandidate = MigrationCandidate &
  OwnedTree &
  Pick<OutgoingMigration, 'force' | 'needsPermission' | 'isSuspension'>;

/** Serves the home node's requests to prepare and perform a dump. */
export class OutgoingMigrations {
  private readonly warmWorkers: WarmWorkers;
  /** Set while this node is about to go away. Post-copy is then refused, because it leaves memory here. */
  isNodeDeparting = false;

  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly treeInspector: TreeInspector,
    private readonly sourceOutcome: SourceOutcome,
    private readonly directSignals: DirectSignals,
  ) {
    this.warmWorkers = new WarmWorkers(agent, (root) => sandboxOf(agent, root), outsiderOf);
  }

  /** Starts a CRIU worker for an upcoming migration, so that CRIU's startup does not count as downtime. */
  expectDump(pid: number): void {
    const root = this.agent.table.byPid(pid);
    // Start at most one CRIU per tree, not one per process.
    if (root !== undefined && isTreeRoot(this.agent, root)) this.warmWorkers.prewarm(root);
  }

  /** Stops the CRIU worker that `expectDump` started, after a migration was canceled. */
  cancelExpectedDump(pid: number): void {
    this.warmWorkers.drop(pid);
  }

  /**
   * Calls `endGuestProcess`, but first waits for a running dump of the tree. Killing a process during the
   * dump would make CRIU abort, and other processes of the tree would die of SIGTRAP.
   */
  async endProcess(request: TerminateRequest__Output): Promise<Outcome> {
    const { dumped } = this.frozen.get(request.tree?.pid ?? 0) ?? {};
    if (dumped !== undefined) await settlesWithin(dumped, DUMP_WAIT_TIMEOUT_MS);
    const { guests, sandboxes } = this.agent;
    const sandboxId = guests.get(request.tree?.pid ?? 0)?.record.sandbox?.id;
    const sharers = guests.all().filter(({ record }) => record.sandbox?.id === sandboxId).length;
    const outcome = endGuestProcess(this.agent, request);
    if (outcome.usage === undefined) return outcome;
    const count = sandboxId === undefined ? 0 : await sandboxes.claimRoundTrips(sandboxId, sharers);
    return count === undefined ? outcome : { ...outcome, fileRoundTrips: { count } };
  }

  /**
   * Freezes, dumps and sends a tree. After any failure, the tree resumes on this node. After success, the
   * tree stays frozen until the home node commits or aborts.
   */
  async dump(ref: TreeRef__Output, request: OutgoingMigration): Promise<Result<DumpResult>> {
    const overQuota = await this.checkDepartureQuota(ref.pid);
    return overQuota === undefined ? this.freezeAndSend(ref, request) : refused(overQuota);
  }

  /**
   * Serves CheckFiles. Returns a refusal if the target may have opened other files than those of the frozen tree.
   * A check that fails is no reason for a rollback, because this copy of the tree or its sandbox may have died,
   * and the target then has the only copy.
   */
  async checkFiles({ pid }: TreeRef__Output): Promise<Refusal | undefined> {
    try {
      return await this.frozen.get(pid)?.checkFiles?.();
    } catch (error) {
      this.agent.log.warn(
        { pid, error: String(error) },
        'cannot check for files replaced during a migration',
      );
      return undefined;
    }
  }

  private prepareFileCheck(root: NodeProcess, { user, files }: TreeFacts): PreparedFileCheck {
    const { agent } = this;
    return hasHomeFiles(agent, root)
      ? prepareHomefsCheck(agent.files, user, rootOf(namespaceReferenceOf(agent, root)), files)
      : { check: () => movedFileReason(agent.files, files), identities: Promise.resolve([]) };
  }

  private async freezeAndSend(ref: TreeRef__Output, request: OutgoingMigration): Promise<Result<DumpResult>> {
    const { target, generation, mode, data, files, homeNetwork, force, isSuspension } = request;
    const owner = ownerOf(request);
    const stepTimer = new StepTimer(this.agent.peers.self.id);
    this.agent.table.refreshChanged();
    const listed = this.agent.table.byPid(ref.pid);
    if (listed === undefined) return refuse('process-exited', { pid: ref.pid });
    const root = withPinnedGuest(this.agent, listed);
    const held = heldTree(this.frozen, ref.pid);
    const blocker = checkCanFreeze(this.agent, this.frozen, ref, root, held);
    if (blocker !== undefined) return { ok: false, error: blocker };
    const wanted = parseRequestedMode(mode);
    if (!wanted.ok) return wanted;
    const processes = this.agent.table.treeOf(root);
    const candidate: OwnedCandidate = {
      root,
      owner,
      processes,
      target,
      wanted: wanted.value,
      noPostcopyReason: this.isNodeDeparting
        ? `${this.agent.peers.self.name} is about to go offline`
        : data.noPostcopyReason,
      isJobLeavingHome: this.isJobLeavingHome(root, processes),
      isHeld: held !== undefined,
      force,
      needsPermission: request.needsPermission,
      isSuspension,
    };
    const chosen = chooseModeFor(this.agent, candidate);
    if (!chosen.ok) return chosen;
    let tree: FrozenTree | undefined;
    try {
      const link = { id: pagesId({ ...ref, generation }), target, targetGeneration: generation, ...data };
      tree = beginFreezing(this.agent, this.frozen, ref, root, link, this.dumpDirectory(ref, candidate));
      tree.needsSafePoint = !force;
      warmUpLockTable(this.agent, root);
      await this.connect(tree, chosen.value);
      await measureSleeps(this.agent, processes);
      stepTimer.end('connect');
      await this.agent.failpoints.trigger('source-connected');
      const choice = await this.prepareMemory(
        tree,
        candidate,
        { ...ref, generation },
        chosen.value,
        stepTimer,
      );
      const dumped = await this.dumpFrozen(tree, candidate, ref, { files, homeNetwork }, choice, stepTimer);
      if (dumped.ok) markInDoubt(tree);
      else await this.sourceOutcome.rollBack(tree);
      const outerPids = tree.record.processes.map(({ outerPid }) => outerPid);
      return dumped.ok
        ? ok({
            ...dumped.value,
            steps: stepTimer.steps,
            hasNewOrphans: this.agent.guests.newOrphansOf(ref, outerPids).length > 0,
          })
        : dumped;
    } catch (error) {
      if (tree !== undefined) await this.sourceOutcome.rollBack(tree);
      return { ok: false, error: failure(`freezing or dumping ${ref.pid} failed`, error) };
    } finally {
      // Finish passing the tree's sockets to the network proxy before replying. Sockets that arrive after the
      // home node has committed or aborted the migration would stay in transit forever.
      await tree?.socketHandover?.catch(() => undefined);
      await stopPrecopy(tree);
    }
  }

  // Unless pre-copy follows, the garbage collection before the freeze takes place now. A later collection would keep
  // the program from a busy node's CPU just before the freeze, and so prolong the program's pause.
  private async connect(tree: FrozenTree, { mode }: ModeChoice): Promise<void> {
    if (mode !== 'precopy') expectDowntime(tree.record.pid);
    tree.pages = await connectSender(this.agent, tree.record.data);
  }

  // Only the home node knows of a job's checkpoints.
  private isJobLeavingHome(root: NodeProcess, processes: readonly NodeProcess[]): boolean {
    return (
      processes.some(({ pid }) => this.agent.remoteTrees.hasJobCheckpoint(pid)) &&
      sandboxOf(this.agent, root)?.hasFiles !== true
    );
  }

  private async checkDepartureQuota(pid: number): Promise<Refusal | undefined> {
    const { departureImages, table } = this.agent;
    const root = table.byPid(pid);
    const processes = root === undefined ? [] : table.treeOf(root);
    if (root === undefined || !this.isJobLeavingHome(root, processes)) return undefined;
    const { lazyBytes, eagerBytes } = estimateMemory(processes);
    return departureImages.checkQuota(root.uid, lazyBytes + eagerBytes).then(
      () => undefined,
      (error: unknown) => failure(`cannot checkpoint ${pid} for its migration`, error),
    );
  }

  // Undefined selects the default directory.
  private dumpDirectory(
    ref: TreeRef__Output,
    { isJobLeavingHome, isSuspension }: OwnedCandidate,
  ): string | undefined {
    if (isSuspension) return `${suspensionDirectory(this.agent.config.paths, ref)}.dump`;
    return isJobLeavingHome ? this.agent.departureImages.dumpDirectory(ref) : undefined;
  }

  // Runs pre-copy if that mode was chosen, and returns the final mode. If pre-copy fails or is not
  // worthwhile, falls back to another mode.
  private async prepareMemory(
    tree: FrozenTree,
    candidate: OwnedCandidate,
    targetRef: TreeRef,
    chosen: ModeChoice,
    stepTimer: StepTimer,
  ): Promise<ModeChoice> {
    const { root, owner } = candidate;
    const context = {
      frozen: this.frozen,
      tree,
      root,
      owner,
      targetRef,
      skipFile: this.warmWorkers.skipFilePath(root.pid),
    };
    let choice = chosen;
    if (chosen.mode === 'precopy') {
      const precopy = await runPrecopy(this.agent, context, stepTimer);
      if (precopy.isWorthwhile) return { ...chosen, reason: `${chosen.reason}; ${precopy.reason}` };
      choice = chooseFallbackMode(this.agent, candidate, precopy.reason);
    }
    if (candidate.isHeld !== true) await prescanMappings(this.agent, context, stepTimer);
    return choice;
  }

  private async dumpFrozen(
    tree: FrozenTree,
    candidate: OwnedCandidate,
    ref: TreeRef__Output,
    { files, homeNetwork }: Pick<OutgoingMigration, 'files' | 'homeNetwork'>,
    choice: ModeChoice,
    stepTimer: StepTimer,
  ): Promise<Result<Pick<DumpResult, 'description' | 'mode' | 'modeReason' | 'mustEndFirst'>>> {
    const { root, target } = candidate;
    expectDowntime(ref.pid);
    const lockServer = lockServerOf(candidate, files);
    const homeLockQuery = new HomeLockQuery(this.agent, root);
    const findLock = await createBlockingLockFinder(this.agent, root, lockServer, homeLockQuery);
    await freezeTree(this.agent, this.frozen, tree, root, stepTimer, findLock);
    await this.directSignals.beginDeparture(tree);
    await this.agent.failpoints.trigger('source-detaching');
    // The latest time that the tree can have seen. A later reading could make the target replace its shim.
    const clocks = clocksOf(root.outerPid);
    homeLockQuery.prefetch(); // runs concurrently with the preflight checks
    const skippingCopiedPages = skipCopiedPages(tree);
    const frozenRefusal = this.refuseIfFrozenExternally(tree, root);
    if (frozenRefusal !== undefined) return frozenRefusal;
    const draining = this.drainStreams(tree);
    const facts = await this.treeInspector.facts(root, {
      ignoresLock: transferableLockFilter(lockServer),
      isServed: files !== null,
      keepsNetwork: homeNetwork,
    });
    const obstacle = this.findObstacle(tree, candidate, facts);
    if (obstacle !== undefined) return refused(cannotMigrate(ref.pid, root.stat.comm, obstacle));
    await assertSuspendable(this.agent, candidate, facts, homeLockQuery);
    await disconnectSyslog(this.agent, facts);
    const locks = await handOverLocks(
      this.agent,
      root,
      facts,
      ref,
      { target, isServed: files !== null },
      homeLockQuery,
    );
    await this.agent.failpoints.trigger('source-inspected');
    const socketHandover = handOverSockets(this.agent, root, facts, ref);
    socketHandover.catch(() => undefined); // awaited after the dump
    tree.socketHandover = socketHandover;
    const waits = await readWaits(
      this.agent,
      facts.processes.map((process) => processRef(process, toOwner(facts.user))),
      tree.sleepStartsMs,
    );
    const { mustEndFirst, noPostcopyReason } = findSourceConflicts(facts, {
      isGuest: !tree.record.isOriginal,
      hasLocks: facts.transferredLocks.length + locks.toAcquire.length > 0,
      isSourceServed: hasHomeFiles(this.agent, root),
      isTargetServed: files !== null,
    });
    const { mode, reason: modeReason } = confirmMode(
      { ...candidate, processes: facts.processes },
      choice,
      noPostcopyReason,
    );
    const lazy =
      whyNoPostcopy(candidate) === undefined ? await selectLazyProcesses(this.agent, facts, mode) : [];
    this.frozen.update(tree, {
      processes: await describeFrozenProcesses(this.agent, facts, lazy),
      channels: facts.channels,
      isPostcopy: mode === 'postcopy' && lazy.length > 0,
    });
    if (tree.record.isOriginal) await offerSharedFiles(this.agent, ref.pid, sharedFilesOf(facts.channels));
    stepTimer.end('inspect');
    const streams = await draining;
    if (!tree.record.isOriginal) stepTimer.end('streams');
    await this.agent.failpoints.trigger('source-frozen');
    const criu = this.warmWorkers.take(root, toOwner(facts.user), tree.freezeCgroup);
    tree.criu = criu;
    await beginSending(tree);
    tree.waits = { threads: waits, atMs: performance.now() };
    const areSameFiles = files !== null || hasSandbox(this.agent, root);
    const { foreignMountFiles, transferredLocks } = facts;
    const serviceSocketInodes = new Set(facts.sockets.filter(isServiceConnection).map(({ inode }) => inode));
    const { toAcquire } = locks;
    const dumpInputs = {
      imageUser: withHomeIds(this.agent.config, facts.user),
      usesInotify: facts.inotifyInstances.length > 0,
      hasInternetSockets: facts.internetSockets.length > 0,
      hasShimFilter: notifyFiltersOf(this.agent, root) > 0,
      checkFilters: () => foreignFilterReason(this.agent, root, facts.processes),
      waits,
      isLazy: lazy.length > 0,
      areSameFiles,
      foreignMountFiles,
      transferredLocks,
      procMemory: this.agent.files.procMemory,
      locks: toAcquire,
      serviceSocketInodes,
    };
    await skippingCopiedPages;
    const dumping = this.warmWorkers.withSkippedRanges(ref.pid, lazy, () =>
      withWatchedPaths(this.agent, root, facts, () =>
        superviseDump(this.agent, tree, criu, runDump(this.frozen, tree, root, criu, dumpInputs, stepTimer)),
      ),
    );
    dumping.catch(() => undefined); // awaited below, unless building the description fails first
    const fileCheck = this.prepareFileCheck(root, facts);
    tree.checkFiles = fileCheck.check;
    // The description is built concurrently with the dump.
    const description = {
      ...(await this.treeInspector.description(
        ref,
        root,
        withoutUnusedFiles(facts, candidate, files),
        tree.record.processes.map(({ args }) => args),
      )),
      clocks,
      locks: [...locks.toInherit],
      socketOptions: await readSocketOptions(this.agent, facts),
    };
    const dumpRefusal = await dumping;
    if (dumpRefusal !== undefined) return { ok: false, error: dumpRefusal };
    await assertWrittenBack(this.agent, root, facts);
    await linkImagesToRounds(tree);
    const lateFrozenRefusal = this.refuseIfFrozenExternally(tree, root);
    if (lateFrozenRefusal !== undefined) return lateFrozenRefusal;
    await socketHandover;
    await moveSocketFilesAside(this.agent, this.frozen, tree, facts.listening);
    const scheduling = readPrivilegedScheduling(facts, root.kind === 'guest');
    const additions = await saveForSuspension(this.agent, candidate, tree, facts, lazy);
    assertNoneKilled(facts);
    const manifest = { description: { ...description, scheduling, ...additions }, mode, lazy, streams };
    await this.keepDepartureImages(ref, candidate, facts, manifest);
    stepTimer.end('images');
    const sendRefusal = await finishSending(
      this.agent,
      tree,
      {
        ...manifest,
        precopyRounds: tree.precopyRounds,
        heldFiles: await fileCheck.identities,
      },
      candidate.isSuspension,
    );
    stepTimer.end('send');
    return sendRefusal === undefined
      ? ok({ description, mode, modeReason, mustEndFirst })
      : refused(sendRefusal);
  }

  private async keepDepartureImages(
    ref: TreeRef__Output,
    { isJobLeavingHome }: OwnedCandidate,
    facts: TreeFacts,
    { description, streams }: { readonly description: TreeDescription; readonly streams: Buffer },
  ): Promise<void> {
    if (!isJobLeavingHome) return;
    const restarted = { ...description, sockets: socketsAfterRestart(facts) };
    const directory = await this.agent.departureImages.keep(ref, restarted, streams);
    await storePathOwners(directory, await findPathOwners(this.agent, facts.user, reopenedPaths(directory)));
  }

  // If a socket is the reason, the preflight before the freeze has not found that socket. The next attempt either
  // offers the target the home node's network, or refuses before the freeze.
  private frozenPreflightReason(facts: TreeFacts): Refusal | undefined {
    const reason = facts.reason ?? this.treeInspector.whyPidForeign(facts);
    return reason?.code === 'socket-not-migratable' ? refusal('socket-just-opened') : reason;
  }

  // Repeats the home node's checks for the frozen tree, before any memory or socket is handed over.
  private findObstacle(frozen: FrozenTree, candidate: OwnedCandidate, facts: TreeFacts): Refusal | undefined {
    return (
      this.frozenPreflightReason(facts) ??
      (candidate.force ? undefined : this.treeInspector.whyUnsafe(candidate.root, facts)) ??
      dumpOwnerReason(frozen, toOwner(withHomeIds(this.agent.config, facts.user)), candidate.owner) ??
      (candidate.needsPermission && frozen.record.isOriginal
        ? this.treeInspector.whyNotAutomatic(candidate.root, facts)
        : undefined)
    );
  }

  // A tree that another program has frozen in the meantime must not start running on another node.
  private refuseIfFrozenExternally(
    tree: FrozenTree,
    { pid, stat: { comm } }: NodeProcess,
  ): Result<never> | undefined {
    return this.frozen.isFrozenExternally(tree) ? refused(frozenExternallyRefusal(pid, comm)) : undefined;
  }

  // Has a guest's shim drain the guest's pipes and return the stream state. Starts right after the freeze, to
  // overlap with the preflight checks. A rollback resumes the streams.
  private drainStreams(tree: FrozenTree): Promise<Buffer> {
    const noState = Promise.resolve(Buffer.alloc(0));
    if (tree.record.isOriginal) return noState;
    const draining = this.agent.guests.get(tree.record.pid)?.detachStreams() ?? noState;
    draining.catch(() => undefined); // awaited after the preflight checks
    return draining;
  }
}

// Returns the homefs mount that may take over the tree's locks. A restart cannot take over locks, so a job's
// departure images must contain none, like any other checkpoint.
function lockServerOf(
  { isJobLeavingHome }: OwnedCandidate,
  files: OutgoingMigration['files'],
): OutgoingMigration['files'] {
  return isJobLeavingHome ? null : files;
}

// A target with homefs opens the original files, and compares no file identities. A stored description needs the
// identities for a later restore on any node.
function withoutUnusedFiles(
  facts: TreeFacts,
  { isJobLeavingHome, isSuspension }: OwnedCandidate,
  files: OutgoingMigration['files'],
): TreeFacts {
  return files === null || isJobLeavingHome || isSuspension ? facts : { ...facts, files: [] };
}
