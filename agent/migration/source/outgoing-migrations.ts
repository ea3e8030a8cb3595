// The source's half of a move up to the commit: freezes and dumps a unit and sends its images to the target.
// What becomes of the frozen unit is in source-outcome.ts.
import { setTimeout as pause } from 'node:timers/promises';
import {
  parseRequestedMode,
  ok,
  type DataEndpoint__Output,
  type TerminateRequest__Output,
  type Outcome,
  type TargetFiles__Output,
  type Result,
  type Step,
  type MigrationMode,
  type TreeDescription,
  type TreeRef,
  type TreeRef__Output,
  type UserCredentials__Output,
} from '../../../proto';
import { cannotMigrate, failure, refuse, refused } from '../../../proto/errors';
import type { ModeChoice } from '../policy/transfer-mode';
import type { CriuWorker } from '../../platform/criu/worker';
import type { NodeProcess } from '../../platform/linux/process-table';
import { isServiceConnection } from '../../platform/linux/sockets';
import type { AgentContext } from '../../context';
import { connectSender } from '../common/data-link';
import { runDump } from './dump';
import { lockLmdbExclusively } from './lmdb-locks';
import type { SourceOutcome } from './source-outcome';
import { markInDoubt, type FrozenTree, type FrozenTrees } from './frozen-trees';
import { beginFreezing, freezeTree, describeFrozenProcesses, checkCanFreeze } from './freeze-tree';
import { chooseModeFor, chooseFallbackMode, type MigrationCandidate } from '../common/choose-mode';
import { pagesId } from '../../platform/native/native-link';
import { endGuestProcess } from '../trees/end-process';
import { isTreeRoot } from '../trees/nested-trees';
import { sandboxOf } from '../trees/tree-sandbox';
import { anyFileDeniedToRoot } from '../preflight/restricted-files';
import { stopPrecopy, prescanMappings, linkImagesToRounds, runPrecopy, skipCopiedPages } from './precopy';
import {
  warmUpLockTable,
  transferableLockFilter,
  handOverLocks,
  HomeLockQuery,
  createBlockingLockFinder,
} from './file-locks';
import { handOverSockets, disconnectSyslog } from './socket-handover';
import { frozenExternallyMessage, type TreeInspector } from './tree-inspector';
import { beginSending, finishSending, selectLazyProcesses } from './send-images';
import { moveSocketFilesAside } from './socket-files';
import { readSocketOptions } from '../common/socket-options';
import { StepTimer } from '../../platform/daemon/step-timer';
import { writeManifest } from '../common/tree-manifest';
import { WarmWorkers } from '../../platform/criu/warm-workers';
import { readWaits } from './thread-waits';

type Dependencies = Pick<
  AgentContext,
  | 'bandwidth'
  | 'cgroups'
  | 'config'
  | 'criuFeatures'
  | 'dirtyRates'
  | 'failpoints'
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

const DETACH_TIMEOUT_MS = 10_000;
const DUMP_WAIT_TIMEOUT_MS = 3000; // its home waits for 5 s

/**
 * A unit that was dumped and sent: as it was found when it was frozen, what that took, and which way its
 * memory goes.
 */
export interface DumpResult {
  readonly description: TreeDescription;
  readonly steps: Required<Step>[];
  readonly mode: MigrationMode;
  readonly modeReason: string;
}

/** Where a unit goes and how, as the home asks for it. */
export interface OutgoingMigration {
  readonly target: number;
  /** The one it will have there. */
  readonly generation: number;
  readonly mode: string;
  readonly data: DataEndpoint__Output;
  /** How the target has its home's files; null: as this node has them, or it is the home. */
  readonly files: TargetFiles__Output | null;
  /** It will have its home's network there. */
  readonly homeNetwork: boolean;
}

export class OutgoingMigrations {
  private readonly warmWorkers: WarmWorkers;

  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly treeInspector: TreeInspector,
    private readonly sourceOutcome: SourceOutcome,
  ) {
    this.warmWorkers = new WarmWorkers(agent, (pid) => sandboxOf(agent, agent.table.byPid(pid)));
  }

  /** A move of this unit is being prepared: makes ready what can be before it is frozen. */
  expectDump(pid: number): void {
    const root = this.agent.table.byPid(pid);
    // one CRIU for a unit, not one for each of its processes: the home may be anybody's machine
    if (root !== undefined && isTreeRoot(this.agent, root))
      this.warmWorkers.prewarm(pid, root.kind === 'guest');
  }

  /** The move was not made. */
  cancelExpectedDump(pid: number): void {
    this.warmWorkers.drop(pid);
  }

  /** As `endMember`, but not while CRIU works on its unit: it would give up and take others along (SIGTRAP). */
  async endProcess(request: TerminateRequest__Output): Promise<Outcome> {
    const { dumped } = this.frozen.get(request.tree?.pid ?? 0) ?? {};
    await Promise.race([dumped, pause(DUMP_WAIT_TIMEOUT_MS, undefined, { ref: false })]);
    return endGuestProcess(this.agent, request);
  }

  /**
   * Freezes, dumps and sends the unit. On any failure it goes on as before; on success it stays frozen until
   * somebody decides.
   */
  async dump(
    ref: TreeRef__Output,
    { target, generation, mode, data, files, homeNetwork }: OutgoingMigration,
  ): Promise<Result<DumpResult>> {
    const hasRestrictedFiles = await this.checkRestrictedFiles(ref.pid);
    const stepTimer = new StepTimer(this.agent.peers.self.id);
    this.agent.table.refreshChanged();
    const root = this.agent.table.byPid(ref.pid);
    if (root === undefined) return refuse('process-exited', { pid: ref.pid });
    const blocker = checkCanFreeze(this.agent, this.frozen, ref, root);
    if (blocker !== undefined) return { ok: false, error: blocker };
    const wanted = parseRequestedMode(mode);
    if (!wanted.ok) return wanted;
    const processes = this.agent.table.treeOf(root);
    const candidate: MigrationCandidate = {
      root,
      processes,
      target,
      wanted: wanted.value,
      noPostcopyReason: data.noPostcopyReason,
      hasRestrictedFiles,
    };
    const chosen = chooseModeFor(this.agent, candidate);
    if (!chosen.ok) return chosen;
    let tree: FrozenTree | undefined;
    try {
      tree = beginFreezing(this.agent, this.frozen, ref, root, {
        id: pagesId({ ...ref, generation }),
        target,
        ...data,
      });
      warmUpLockTable(this.agent, root);
      tree.pages = await connectSender(this.agent, tree.record.data);
      stepTimer.end('connect');
      const choice = await this.prepareMemory(
        tree,
        candidate,
        { ...ref, generation },
        chosen.value,
        stepTimer,
      );
      const dumped = await this.dumpFrozen(
        tree,
        candidate,
        ref,
        { files, homeNetwork },
        choice.mode,
        stepTimer,
      );
      if (dumped.ok) markInDoubt(tree);
      else this.sourceOutcome.rollBack(tree);
      return dumped.ok
        ? ok({
            description: dumped.value,
            steps: stepTimer.steps,
            mode: choice.mode,
            modeReason: choice.reason,
          })
        : dumped;
    } catch (error) {
      if (tree !== undefined) this.sourceOutcome.rollBack(tree);
      return { ok: false, error: failure(`freezing or dumping ${ref.pid} failed`, error) };
    } finally {
      // What is handed over later than the home decides where its sockets are would stay so.
      await tree?.socketHandover?.catch(() => undefined);
      stopPrecopy(tree);
    }
  }

  // In a room CRIU has the rights of its user anyway.
  private checkRestrictedFiles(pid: number): Promise<boolean> {
    const { files, table } = this.agent;
    table.refreshChanged();
    const root = table.byPid(pid);
    return root === undefined || sandboxOf(this.agent, root) !== undefined
      ? Promise.resolve(false)
      : anyFileDeniedToRoot(files, table.treeOf(root));
  }

  // What cannot be sent ahead goes another way: the unit has lost nothing by the attempt.
  private async prepareMemory(
    tree: FrozenTree,
    candidate: MigrationCandidate,
    targetRef: TreeRef,
    chosen: ModeChoice,
    stepTimer: StepTimer,
  ): Promise<ModeChoice> {
    const { root } = candidate;
    const context = {
      frozen: this.frozen,
      tree,
      root,
      targetRef,
      skipFile: this.warmWorkers.skipFilePath(root.pid),
    };
    let choice = chosen;
    if (chosen.mode === 'precopy') {
      const precopy = await runPrecopy(this.agent, context, stepTimer);
      if (precopy.isWorthwhile) return { ...chosen, reason: `${chosen.reason}; ${precopy.reason}` };
      choice = chooseFallbackMode(this.agent, candidate, precopy.reason);
    }
    await prescanMappings(this.agent, context, stepTimer);
    return choice;
  }

  private async dumpFrozen(
    tree: FrozenTree,
    { root, noPostcopyReason, target, hasRestrictedFiles }: MigrationCandidate,
    ref: TreeRef__Output,
    { files, homeNetwork }: Pick<OutgoingMigration, 'files' | 'homeNetwork'>,
    mode: MigrationMode,
    stepTimer: StepTimer,
  ): Promise<Result<TreeDescription>> {
    const lmdbLocks = await lockLmdbExclusively(
      this.agent,
      this.frozen,
      tree,
      root,
      transferableLockFilter(files),
    );
    const homeLockQuery = new HomeLockQuery(this.agent, root);
    const findLock = await createBlockingLockFinder(this.agent, root, files, homeLockQuery);
    await freezeTree(this.agent, this.frozen, tree, root, stepTimer, findLock);
    homeLockQuery.prefetch(); // while the unit is looked over
    const skippingCopiedPages = skipCopiedPages(tree);
    const frozenRefusal = this.refuseIfFrozenExternally(tree, root);
    if (frozenRefusal !== undefined) return frozenRefusal;
    const draining = this.drainStreams(tree);
    const facts = await this.treeInspector.facts(root, {
      ignoresLock: transferableLockFilter(files),
      isServed: files !== null,
      keepsNetwork: homeNetwork,
    });
    if (facts.reason !== undefined) return refused(cannotMigrate(ref.pid, root.stat.comm, facts.reason));
    await disconnectSyslog(this.agent, facts);
    const locks = await handOverLocks(this.agent, root, facts, ref, target, lmdbLocks, homeLockQuery);
    const socketHandover = handOverSockets(this.agent, root, facts, ref);
    socketHandover.catch(() => undefined); // awaited when CRIU is done
    tree.socketHandover = socketHandover;
    const waits = await readWaits(
      this.agent,
      facts.processes.map((process) => process.outerPid),
    );
    const lazy = noPostcopyReason === '' ? selectLazyProcesses(facts, mode) : [];
    this.frozen.update(tree, {
      processes: describeFrozenProcesses(facts, lazy),
      channels: facts.channels,
      isPostcopy: mode === 'postcopy' && lazy.length > 0,
    });
    const { remoteTrees, nativeDirectory } = this.agent;
    if (tree.record.isOriginal)
      await remoteTrees.appended.acquire(nativeDirectory, tree.record, tree.appendReleases);
    stepTimer.end('inspect');
    const streams = await draining;
    if (streams !== undefined) stepTimer.end('streams');
    await this.agent.failpoints.trigger('source-frozen');
    const criu = this.takeCriuWorker(tree, root, hasRestrictedFiles ? facts.user : null);
    await beginSending(tree);
    tree.waits = { threads: waits, atMs: performance.now() };
    const areSameFiles = files !== null || sandboxOf(this.agent, root) !== undefined;
    const { foreignMountFiles, transferredLocks } = facts;
    const serviceSocketInodes = new Set(facts.sockets.filter(isServiceConnection).map(({ inode }) => inode));
    const { toAcquire } = locks;
    const dumpInputs = {
      waits,
      isLazy: lazy.length > 0,
      areSameFiles,
      foreignMountFiles,
      transferredLocks,
      locks: toAcquire,
      serviceSocketInodes,
    };
    await skippingCopiedPages;
    const dumping = this.warmWorkers.withSkippedRanges(ref.pid, lazy, () =>
      runDump(this.frozen, tree, root, criu, dumpInputs, stepTimer),
    );
    dumping.catch(() => undefined); // awaited below, unless describing fails first
    const description = {
      ...(await this.treeInspector.description(ref, root, facts)), // while CRIU works
      locks: [...locks.toInherit],
      socketOptions: await readSocketOptions(this.agent, facts),
    };
    const refusal = await dumping;
    if (refusal !== undefined) return { ok: false, error: refusal };
    await linkImagesToRounds(tree);
    const lateFrozenRefusal = this.refuseIfFrozenExternally(tree, root);
    if (lateFrozenRefusal !== undefined) return lateFrozenRefusal;
    await socketHandover;
    await moveSocketFilesAside(this.agent, this.frozen, tree, facts.listening);
    writeManifest(tree.directory, description, { mode, lazy, precopyRounds: tree.precopyRounds }, streams);
    stepTimer.end('images');
    const sendRefusal = await finishSending(this.agent, tree);
    stepTimer.end('send');
    return sendRefusal === undefined ? ok(description) : { ok: false, error: sendRefusal };
  }

  // What somebody has frozen meanwhile shall not run elsewhere.
  private refuseIfFrozenExternally(
    tree: FrozenTree,
    { pid, stat: { comm } }: NodeProcess,
  ): Result<never> | undefined {
    return this.frozen.isFrozenExternally(tree) ? refused(frozenExternallyMessage(pid, comm)) : undefined;
  }

  // `user`: whose rights it takes, if root may not look at the unit's files.
  private takeCriuWorker(
    { record, freezeCgroup: freezer }: FrozenTree,
    root: NodeProcess,
    user: UserCredentials__Output | null,
  ): CriuWorker {
    const isGuest = root.kind === 'guest';
    const sandbox = record.isOriginal ? sandboxOf(this.agent, root) : undefined; // it is frozen in a cgroup of its own
    if (user === null && sandbox === undefined) return this.warmWorkers.take(record.pid, isGuest);
    return this.warmWorkers.takeUnprivileged(record.pid, isGuest, { user, ...sandbox, freezer });
  }

  // Begun at once, so that it goes on while the unit is looked over. Whoever gives up lets the streams go on.
  private drainStreams(tree: FrozenTree): Promise<Buffer | undefined> {
    if (tree.record.isOriginal) return Promise.resolve(undefined);
    const draining =
      this.agent.guests.get(tree.record.pid)?.detachStreams(DETACH_TIMEOUT_MS) ?? Promise.resolve(undefined);
    draining.catch(() => undefined); // awaited when the unit has been looked over
    return draining;
  }
}
