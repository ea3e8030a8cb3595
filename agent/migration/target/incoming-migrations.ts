// The target node's part of a migration. Tracks each incoming process tree from Prepare until the tree runs
// or is rolled back. CRIU restores the tree under a shim, the tree's parent on this node. The shim keeps the
// tree paused until the tree's home node has committed. If no decision arrives, this module polls the home
// node. See docs/design/migration-protocol.md.
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import { join } from 'node:path';
import {
  homeNode,
  ok,
  ownerOf,
  userOf,
  type TransferEnd__Output,
  type DataEndpoint,
  type Result,
  type PrepareReply,
  type ProgressReply,
  type PrepareRequest__Output,
  type Refusal,
  type Outcome,
  type TreeDescription__Output,
  type TreeRef__Output,
} from '../../../proto';
import { cannotAccept, failure, refuse, refused, refusal } from '../../../proto/errors';
import { acceptArrival } from '../../../scheduler/rules/admission';
import { matchesPending, decideResume, decidePrepare } from '../protocol/target-copy';
import { findReservation } from '../../../scheduler/state/reservation-ledger';
import type { SchedulerState } from '../../../scheduler/state/state';
import { prepareInheritedFiles } from '../../platform/criu/image-root-opened';
import { inheritLockedFiles } from '../../platform/criu/image-locks';
import { postcopyUnavailableReason } from '../../platform/criu/kernel-settings';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import type { GuestRecord } from '../../platform/daemon/record-store';
import { laterOffsets, NO_CLOCKS, offsetsFrom, type ClocksUs } from '../../platform/linux/proc/clocks';
import { readMemory } from '../../platform/linux/proc/machine';
import { FRAME } from '../../platform/wire/frames';
import { pagesId, type NativeLink } from '../../platform/native/native-link';
import { PagesLink } from '../../platform/native/pages-link';
import type { AgentContext } from '../../context';
import { sampleResumedWaits } from './resumed-waits';
import type { PostcopyClient } from './postcopy-client';
import { checkFrozenTree, confirmedRootOpened, whyGuestRecordTaken } from './arrival-checks';
import { resolveArrivalFiles, type ArrivalFiles } from './arrival-files';
import { readStatusText } from '../../platform/linux/proc/proc';
import { isDying, type StartedProcess } from '../../platform/linux/proc/process-ref';
import { withGpuEnvironment } from './gpu-program';
import type { GpuAllocation } from '../trees/gpu-allocations';
import { IncomingMemory } from './incoming-memory';
import { queryHomeForVerdict } from './query-home';
import { checkWorkstation } from './workstation-checks';
import { ManifestReceiver } from '../common/tree-manifest';
import {
  enterPhase,
  isDecided,
  notExpectedRefusal,
  notPausedRefusal,
  toPendingRef,
  type ArrivedImages,
  type ExpectedPhase,
  type PausedPhase,
  type IncomingTree,
  type RestoringPhase,
} from './incoming-tree';
import { waitForImages, listenForData } from './receive-images';
import { restorePaused, startShimEarly, checkStillPaused } from './restore';
import { rollBackArrival } from './roll-back-arrival';
import { arrivalProgress } from './arrival-progress';
import { withLocalIds } from './map-user';
import { endDowntime, expectDowntime } from '../../platform/daemon/downtime';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'criuFeatures'
  | 'criuHealth'
  | 'failpoints'
  | 'files'
  | 'gpus'
  | 'guestNamespace'
  | 'guests'
  | 'idlePriority'
  | 'killRelay'
  | 'homeLocks'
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

const ABORT_MEMORY_MS = 60_000; // the home node asks for the vote right after the images have arrived
const RESUME_TIMEOUT_MS = 10_000;
// How long to wait for this node to release the post-copy memory of a returning tree. The wait is short,
// because both nodes learn at the same time that the transfer is complete.
const OLD_COPY_TIMEOUT_MS = 3000;
const IN_DOUBT_POLL_INTERVAL_MS = 2000; // how often to query the home node for the outcome

/** The post-copy memory that this node retains for trees that have left, and that may now be returning. */
interface OldCopies {
  waitUntilReleased(pid: number, timeoutMs: number): Promise<void>;
}

/** This node's scheduler (`Balancer`), which decides on admission and counts the incoming trees. */
interface ArrivalScheduler {
  readonly schedulerState: SchedulerState;
  onArrivalStarted(pid: number, from: number | undefined): void;
  onArrivalFinished(pid: number, isHere: boolean): void;
}

/** Serves the target's migration RPCs, and holds the state of all incoming trees. */
export class IncomingMigrations {
  /** The recent attempts, as `pid.migrationId`, that `abortRestoresAbove` has ended. */
  private readonly abortedForMemory = new Set<string>();
  private readonly trees = new Map<number, IncomingTree>();
  private readonly incomingMemory = new IncomingMemory();
  private readonly incomingGpus = new Map<number, GpuAllocation>();
  private readonly prepareMutex = new KeyedMutex();

  /** @param scheduler a getter, to break a dependency cycle: the scheduler also queries the incoming trees */
  constructor(
    private readonly agent: Dependencies,
    private readonly postcopyClient: PostcopyClient,
    private readonly oldCopies: OldCopies,
    private readonly scheduler: () => ArrivalScheduler,
  ) {}

  /**
   * Serves Prepare. Runs all checks that do not need the images, reserves PIDs and memory, and starts
   * listening for the data connection. Refuses if this node lacks the capacity or anything else that the tree
   * needs.
   */
  async prepare(request: PrepareRequest__Output): Promise<Result<PrepareReply>> {
    const { description: announced } = request;
    const ref = announced?.tree ?? null;
    if (announced === null || ref === null) return refuse('request-without-tree');
    const { pid } = ref;
    // Any delay before this line puts the tree's clocks behind, which can force `restore` to start a new shim.
    const clockOffsets = offsetsFrom(announced.clocks ?? NO_CLOCKS);
    const capacityError = this.checkMemory('claim', pid, announced.rssBytes);
    if (capacityError !== undefined) return { ok: false, error: capacityError };
    // Serialize by PID, because a home node that timed out may send Prepare again.
    const prepared: Result<PrepareReply> = await this.prepareMutex
      .runExclusive(pid, async (): Promise<Result<PrepareReply>> => {
        const local = await this.withLocalIds(request, announced, pid);
        if (!local.ok) return local;
        const description = local.value;
        const arrivalFiles = await this.admitAndResolveFiles(request, description, ref);
        if (!arrivalFiles.ok) return arrivalFiles;
        if (arrivalFiles.value === 'needs-home-files') return ok({ needsHomeFiles: true });
        const data = await this.registerExpectedTree(
          request,
          description,
          ref,
          arrivalFiles.value,
          clockOffsets,
        );
        const { sandbox, shared } = arrivalFiles.value;
        const servedFiles = sandbox?.hasFiles === true ? { files: { shared: [...shared] } } : {};
        return data.ok
          ? ok({ data: data.value, ...servedFiles, homeNetwork: sandbox?.hasNetwork === true })
          : data;
      })
      .catch(
        (error: unknown) => ({ ok: false, error: failure('the incoming migration failed', error) }) as const,
      );
    if (prepared.ok && prepared.value.needsHomeFiles !== true)
      this.scheduler().onArrivalStarted(pid, request.limitRunnable > 0 ? request.source : undefined);
    if (!this.trees.has(pid)) this.releaseClaims(pid);
    await this.agent.failpoints.trigger('target-prepared');
    return prepared;
  }

  /** A dry run of `prepare`. Reserves nothing, and does not connect to the home node's file server. */
  async consider(request: PrepareRequest__Output): Promise<Result<PrepareReply>> {
    const { description, files } = request;
    const pid = description?.tree?.pid;
    if (description === null || pid === undefined) return refuse('request-without-tree');
    const capacityError = this.checkMemory('whyFull', pid, description.rssBytes);
    if (capacityError !== undefined) return { ok: false, error: capacityError };
    const admission = this.checkAdmission(request, description, pid);
    if (!admission.ok) return admission;
    const local = await this.withLocalIds(request, description, pid);
    if (!local.ok) return local;
    const takenReason = await whyGuestRecordTaken(this.agent.guests, pid);
    if (takenReason !== undefined) return refused(cannotAccept(this.agent.peers.self.name, pid, takenReason));
    const arrivalFiles = await this.resolveFiles(pid, local.value, files && { ...files, token: '' });
    return arrivalFiles.ok ? ok({ needsHomeFiles: arrivalFiles.value === 'needs-home-files' }) : arrivalFiles;
  }

  private async withLocalIds(
    request: PrepareRequest__Output,
    description: TreeDescription__Output,
    pid: number,
  ): Promise<Result<TreeDescription__Output>> {
    const { config, peers } = this.agent;
    const local = await withLocalIds(config, request, description);
    return local.ok ? local : refused(cannotAccept(peers.self.name, pid, local.error));
  }

  private checkMemory(method: 'claim' | 'whyFull', pid: number, rssBytes: number): Refusal | undefined {
    const { config, peers } = this.agent;
    const { totalBytes } = readMemory();
    // The arrival checks will refuse this tree. Until then, its reservation would block all other migrations.
    if (rssBytes > totalBytes) return undefined;
    const maxBytes = (config.limits.incoming_memory_percent / 100) * totalBytes;
    const capacityError = this.incomingMemory[method](
      { pid, rssBytes },
      maxBytes,
      this.postcopyClient.pendingBytes,
    );
    return capacityError && cannotAccept(peers.self.name, pid, capacityError);
  }

  private checkAdmission(
    { limitRunnable, source, files, program }: PrepareRequest__Output,
    description: TreeDescription__Output,
    pid: number,
  ): Result<undefined> {
    const { schedulerState } = this.scheduler();
    // Admit maintenance commands while draining. A program that root launches on this specific node, with the
    // node's own files, is the kind of work for which the node was drained.
    const isMaintenance =
      schedulerState.admission === 'draining' && program.length > 0 && files === null && description.isRoot;
    const limit = limitRunnable > 0 ? limitRunnable : undefined;
    if (isMaintenance) return ok(undefined);
    const admission = acceptArrival(schedulerState, limit, pid, source);
    if (!admission.ok) return admission;
    const reason = checkWorkstation(this.agent.config, schedulerState, { files, program }, description);
    return reason === undefined ? admission : refused(reason);
  }

  // Admits a tree and decides how the tree accesses its files. Also rolls back any earlier attempt to bring
  // the tree here, and waits for the release of memory left from the tree's previous stay.
  private async admitAndResolveFiles(
    request: PrepareRequest__Output,
    description: TreeDescription__Output,
    { pid, migrationId }: TreeRef__Output,
  ): Promise<Result<ArrivalFiles | 'needs-home-files'>> {
    const { name } = this.agent.peers.self;
    const { generation, files } = request;
    const admission = this.checkAdmission(request, description, pid);
    if (!admission.ok) return admission;
    const earlier = this.trees.get(pid);
    if (decidePrepare(earlier, { pid, generation, migrationId }) === 'stale')
      return refuse('already-incoming', { pid, node: name });
    if (earlier !== undefined) await this.rollBack(earlier);
    await this.oldCopies.waitUntilReleased(pid, OLD_COPY_TIMEOUT_MS);
    const takenReason = await whyGuestRecordTaken(this.agent.guests, pid);
    if (takenReason !== undefined) return refused(cannotAccept(name, pid, takenReason));
    if (request.gpus > 0) {
      const holder = { pid, cgroup: `guests/${pid}.${generation}` };
      this.incomingGpus.get(pid)?.settle();
      const allocation = await this.agent.gpus.allocate(holder, request.gpus, userOf(description));
      if (!allocation.ok) return allocation;
      this.incomingGpus.set(pid, allocation.value);
    }
    return this.resolveFiles(pid, description, files);
  }

  private async resolveFiles(
    pid: number,
    description: TreeDescription__Output,
    files: PrepareRequest__Output['files'],
  ): Promise<Result<ArrivalFiles | 'needs-home-files'>> {
    const arrivalFiles = await resolveArrivalFiles(
      this.agent,
      description,
      files,
      this.incomingGpus.get(pid),
    );
    if (arrivalFiles.ok) return arrivalFiles;
    return refused(cannotAccept(this.agent.peers.self.name, pid, arrivalFiles.error));
  }

  private async registerExpectedTree(
    { generation, nmigs, source, program, files }: PrepareRequest__Output,
    description: TreeDescription__Output,
    { pid, migrationId }: TreeRef__Output,
    { rootOpened, sandbox }: ArrivalFiles,
    clockOffsets: ClocksUs,
  ): Promise<Result<DataEndpoint>> {
    const owner = ownerOf(description);
    const directory = this.directoryOf(pid, generation);
    removePrivateDirectory(directory);
    const processes = description.processes.map((process) => process.pid);
    const tree = { pid, generation, migrationId, nmigs, source, directory, processes };
    const fileServerNode = files === null || files.home === 0 ? undefined : files.home;
    const plan = {
      ...{ pid, generation, migrationId, directory, description, owner, program: undefined },
      ...{ clockOffsets, sandbox, fileServerNode },
    };
    if (program.length > 0) {
      const expected = {
        name: 'expected',
        plan: { ...plan, program: this.withGpus(pid, program, sandbox) },
        rootOpened,
        earlyShim: undefined,
        manifestReceiver: new ManifestReceiver(),
      } as const;
      const launched = this.add({ ...tree, pages: undefined, phase: expected });
      // A remote exec has no images to wait for.
      this.restore(launched, expected, { description, mode: 'copy', lazy: [], streams: Buffer.alloc(0) });
      return ok({ token: '', noPostcopyReason: '' });
    }
    const { pages, token } = await listenForData(this.agent, tree, directory);
    const earlyShim = this.agent.failpoints.isOverridden('criu-restore')
      ? undefined
      : startShimEarly(this.agent, plan);
    const manifestReceiver = new ManifestReceiver();
    const expected = this.add({
      ...tree,
      pages,
      phase: { name: 'expected', plan, rootOpened, earlyShim, manifestReceiver },
    });
    expectDowntime(pid);
    // If the tree has its own ptys, wait for the shim, which must reserve the pty numbers before the tree
    // is frozen.
    const planned = (description.terminals?.internal.length ?? 0) > 0 ? await earlyShim : undefined;
    if (planned === undefined || planned.ok)
      return ok({
        token,
        noPostcopyReason: postcopyUnavailableReason(this.agent.peers.self.name, description.user !== null),
      });
    await this.rollBack(expected);
    return planned;
  }

  private withGpus(pid: number, program: Buffer, sandbox: ArrivalFiles['sandbox']): Buffer {
    const gpus = this.incomingGpus.get(pid);
    return gpus === undefined ? program : withGpuEnvironment(program, gpus, sandbox?.hasFiles === true);
  }

  private add(tree: IncomingTree): IncomingTree {
    this.trees.set(tree.pid, tree);
    this.scheduleInDoubtCheck(tree);
    return tree;
  }

  private directoryOf(pid: number, generation: number): string {
    return join(this.agent.config.paths.run, 'images', `${pid}.${generation}.in`);
  }

  private find(ref: TreeRef__Output): IncomingTree | undefined {
    const tree = this.trees.get(ref.pid);
    return tree !== undefined && matchesPending(toPendingRef(tree), ref) ? tree : undefined;
  }

  /** Returns the progress of a tree's migration to this node, or undefined if the tree is not incoming. */
  progressOf(pid: number): ProgressReply | undefined {
    const tree = this.trees.get(pid);
    return tree && arrivalProgress(tree);
  }

  /**
   * Returns the image directory for a tree's pre-copy rounds. Returns a refusal unless the tree is expected
   * from the node `sender`, and its restore has not started.
   */
  acceptPrecopyRound(ref: TreeRef__Output, sender: number): string | Refusal {
    const tree = this.find(ref);
    return tree?.source === sender && tree.phase.name === 'expected'
      ? tree.directory
      : notExpectedRefusal(this.agent.peers.self.name, ref.pid);
  }

  /**
   * Serves FinishTransfer. Once the manifest is complete, waits until all images have arrived, and starts the
   * restore.
   *
   * @returns a refusal if the tree is not expected
   */
  async arrived(ref: TransferEnd__Output): Promise<Refusal | undefined> {
    const tree = this.find(ref);
    if (tree === undefined) return notExpectedRefusal(this.agent.peers.self.name, ref.pid);
    if (tree.phase.name !== 'expected') return undefined; // a duplicate, or the migration was aborted
    const { manifestReceiver } = tree.phase;
    manifestReceiver.add(ref);
    const { manifest } = manifestReceiver;
    if (manifest === undefined) return undefined;
    const images = await waitForImages(tree, manifest);
    await this.agent.failpoints.trigger('target-arrived');
    // The migration may have been aborted in the meantime, or the request may be a duplicate.
    if (tree.phase.name === 'expected') this.restore(tree, tree.phase, images);
    return undefined;
  }

  private restore(tree: IncomingTree, expected: ExpectedPhase, images: ArrivedImages): void {
    const { plan, earlyShim } = expected;
    // The tree's clocks must not go backward. They normally advance by the duration of the migration, using
    // the offsets from Prepare. If those offsets would be behind the frozen tree's clocks, newer offsets and
    // therefore a new shim are needed.
    const frozenOffsets = offsetsFrom(images.description.clocks ?? NO_CLOCKS);
    const clockOffsets = laterOffsets(plan.clockOffsets, frozenOffsets);
    const restoring: RestoringPhase = {
      name: 'restoring',
      plan: { ...plan, ...images, clockOffsets },
      earlyShim,
      shim: undefined,
      outcome: Promise.resolve().then(() => this.restoreUntilPaused(tree, restoring, expected)),
    };
    tree.processes = images.description.processes.map(({ pid }) => pid);
    enterPhase(tree, restoring);
  }

  // Restores the tree. A failure is returned instead of thrown, and the home node receives the refusal in the
  // reply to AwaitPaused.
  private async restoreUntilPaused(
    tree: IncomingTree,
    restoring: RestoringPhase,
    { plan, rootOpened }: ExpectedPhase,
  ): Promise<Refusal | undefined> {
    try {
      const usesLocalFiles = plan.sandbox?.hasFiles !== true;
      const frozen = restoring.plan.description;
      const frozenCheck = await checkFrozenTree(this.agent, plan.description, frozen, usesLocalFiles);
      if (!frozenCheck.ok) return frozenCheck.error;
      const opened = [...confirmedRootOpened(rootOpened, plan.description, frozen), ...frozenCheck.value];
      const handedFiles = [
        ...prepareInheritedFiles(tree.directory, opened),
        ...inheritLockedFiles(tree.directory, frozen.locks, this.agent.homeLocks.addressFor(tree.pid)),
      ];
      const refusal = await restorePaused(this.agent, tree, restoring, handedFiles);
      if (tree.phase.name === 'paused') this.watchShim(tree, tree.phase);
      return refusal;
    } catch (error) {
      return this.restoreFailure(tree.pid, error);
    }
  }

  private restoreFailure(pid: number, error: unknown): Refusal {
    return failure(`restoring ${pid} on ${this.agent.peers.self.name} failed`, error);
  }

  /**
   * Serves AwaitPaused, the target's vote in the two-phase commit. Waits until the tree is restored and
   * paused.
   *
   * @returns the details of the restore, or a refusal after the failed restore has been rolled back
   */
  async awaitPaused(ref: TreeRef__Output): Promise<Result<Outcome>> {
    const tree = this.find(ref);
    if (tree === undefined) return { ok: false, error: this.abortRefusal(ref) };
    const refusal = await this.waitUntilPaused(tree).catch((error: unknown) =>
      this.restoreFailure(ref.pid, error),
    );
    if (refusal === undefined) {
      const { steps = [], hasHeldFiles = false } = tree.phase.name === 'paused' ? tree.phase : {};
      return ok({ steps, hasHeldFiles });
    }
    // A rollback makes the restore fail in arbitrary ways, such as with a closed connection to the shim.
    const error = tree.phase.name === 'rolling-back' ? this.abortRefusal(tree) : refusal;
    await this.rollBack(tree);
    return { ok: false, error };
  }

  private abortRefusal({ pid, migrationId }: Pick<IncomingTree, 'pid' | 'migrationId'>): Refusal {
    const node = this.agent.peers.self.name;
    return this.abortedForMemory.has(`${pid}.${migrationId}`)
      ? refusal('restore-out-of-memory', { pid, node })
      : notPausedRefusal(node, pid);
  }

  private async waitUntilPaused(tree: IncomingTree): Promise<Refusal | undefined> {
    await this.agent.failpoints.trigger('target-restoring');
    const refusal = tree.phase.name === 'restoring' ? await tree.phase.outcome : undefined;
    if (refusal !== undefined) return refusal;
    await this.agent.failpoints.trigger('target-paused');
    return this.vote(tree);
  }

  // Each vote postpones the next poll, which could resume the tree while the home node still ends the source.
  private vote(tree: IncomingTree): Promise<Refusal | undefined> {
    if (!isDecided(tree)) this.scheduleInDoubtCheck(tree);
    return checkStillPaused(this.agent.peers.self.name, tree);
  }

  /**
   * Serves StillPaused. Returns undefined if the tree is still paused and the home node may commit, and a
   * refusal otherwise.
   */
  async stillPaused(ref: TreeRef__Output): Promise<Refusal | undefined> {
    const tree = this.find(ref);
    const { name } = this.agent.peers.self;
    return tree === undefined ? notPausedRefusal(name, ref.pid) : this.vote(tree);
  }

  // Rolls back a paused tree if its shim or CRIU dies, because the tree can then never run. The home node
  // learns of the loss in its last check before the commit.
  private watchShim(tree: IncomingTree, paused: PausedPhase): void {
    const { journal, log, peers } = this.agent;
    const abortArrival = (): void => {
      if (tree.phase !== paused) return;
      journal.add('error', `${tree.pid} (${paused.record.comm}) died while paused on ${peers.self.name}`);
      this.rollBack(tree).catch((error: unknown) =>
        log.error({ pid: tree.pid, error: String(error) }, 'cleanup failed'),
      );
    };
    paused.shim.on('close', abortArrival).on('frame', ({ type }) => {
      if (type === FRAME.failed) abortArrival();
    });
  }

  /** After an agent restart, takes over a shim whose tree is still paused. */
  async adoptPaused(record: GuestRecord, shim: NativeLink): Promise<void> {
    const { pid, generation, migrationId, nmigs, pids: processes, postcopySource: source = 0 } = record;
    const pages = await PagesLink.find(this.agent, 'fetch', pagesId(record));
    const directory = this.directoryOf(pid, generation);
    const phase: PausedPhase = { name: 'paused', shim, record, members: [], steps: [] };
    const tree = this.add({
      pid,
      generation,
      migrationId,
      nmigs,
      source,
      directory,
      processes,
      pages,
      phase,
    });
    this.watchShim(tree, phase);
  }

  /**
   * After an agent restart, takes over a shim whose tree was committed. Sends RELEASE again, because the
   * previous agent may have died before sending the frame. A duplicate is harmless.
   */
  async adoptRunning(record: GuestRecord, shim: NativeLink): Promise<void> {
    await this.postcopyClient.adopt(record);
    const directory = this.directoryOf(record.pid, record.generation);
    const removeImages = (): void => removePrivateDirectory(directory);
    shim.expect([FRAME.running], RESUME_TIMEOUT_MS).then(removeImages, removeImages);
    shim.send(FRAME.release);
  }

  private scheduleInDoubtCheck(tree: IncomingTree): void {
    clearTimeout(tree.inDoubtTimer);
    tree.inDoubtTimer = setTimeout(() => {
      this.resolveInDoubt(tree).catch((error: unknown) => {
        this.agent.log.error({ pid: tree.pid, error: String(error) }, 'cannot resolve an in-doubt migration');
        this.scheduleInDoubtCheck(tree);
      });
    }, IN_DOUBT_POLL_INTERVAL_MS);
  }

  private async resolveInDoubt(tree: IncomingTree): Promise<void> {
    if (isDecided(tree)) return;
    const verdict = await queryHomeForVerdict(this.agent, tree);
    if (isDecided(tree)) return; // The decision arrived during the query.
    const { pid, generation } = tree;
    if (verdict === 'resume') await this.resume({ pid, generation, migrationId: 0 });
    else if (verdict === 'abort') await this.rollBack(tree);
    else this.scheduleInDoubtCheck(tree);
  }

  /** Whether any tree is being prepared, or has been accepted and does not run yet. */
  get hasIncoming(): boolean {
    return this.trees.size > 0 || this.prepareMutex.isBusy;
  }

  /** The root PIDs of the trees that are being prepared, or have been accepted and do not run yet. */
  get incomingPids(): number[] {
    return [...new Set([...this.trees.keys(), ...this.prepareMutex.busyKeys])];
  }

  /** Returns the command name of an incoming tree's root process, or `process` if the name is not known. */
  commOf(pid: number): string {
    const { phase } = this.trees.get(pid) ?? {};
    if (phase?.name === 'paused') return phase.record.comm;
    const root = phase !== undefined && 'plan' in phase ? phase.plan.description.processes[0] : undefined;
    return root?.comm ?? 'process';
  }

  /** Returns the tree with this root PID, if the tree has been accepted and does not run yet. */
  expected(pid: number): IncomingTree | undefined {
    return this.trees.get(pid);
  }

  /**
   * Returns a message for the user if a process is paused because its home node is unreachable. Returns
   * undefined during a normal migration.
   */
  problemOf(pid: number): string | undefined {
    const tree = this.findTreeContaining(pid);
    return tree?.silentSinceMs === undefined
      ? undefined
      : `paused until home node ${this.agent.peers.name(homeNode(tree.pid) ?? 0)} reports whether the migration was committed`;
  }

  /**
   * Returns whether process listings should omit a process. An incoming process is still listed by its source
   * node.
   */
  hidesProcess(pid: number): boolean {
    return this.findTreeContaining(pid) !== undefined && this.problemOf(pid) === undefined;
  }

  // Processes are restored under their original PIDs, so a PID belongs to at most one incoming tree.
  private findTreeContaining(pid: number): IncomingTree | undefined {
    return [...this.trees.values()].find(({ processes }) => processes.includes(pid));
  }

  /** Returns what `resume` would do, without side effects. */
  decideResume(ref: TreeRef__Output): ReturnType<typeof decideResume> {
    const tree = this.trees.get(ref.pid);
    return decideResume(
      this.agent.guests.get(ref.pid)?.record.generation,
      tree === undefined ? undefined : toPendingRef(tree),
      ref,
    );
  }

  /**
   * Serves Resume: lets a paused tree run, after the commit. Idempotent: also succeeds for a tree that
   * already runs.
   */
  async resume(ref: TreeRef__Output): Promise<Refusal | undefined> {
    const verdict = this.decideResume(ref);
    if (verdict === 'runs') return undefined;
    const tree = this.find(ref);
    if (verdict === 'not-paused' || tree?.phase.name !== 'paused')
      return refusal('not-paused-on-target', { pid: ref.pid, node: this.agent.peers.self.name });
    const { shim, record, members } = tree.phase;
    clearTimeout(tree.inDoubtTimer);
    const guest = this.agent.guests.add({ ...record, isPaused: false }, shim);
    enterPhase(tree, { name: 'running' });
    this.trees.delete(ref.pid);
    const endTransfer = this.postcopyClient.takeOver(record, tree.pages);
    try {
      await this.agent.failpoints.trigger('target-resuming');
      const running = shim.expect([FRAME.running], RESUME_TIMEOUT_MS);
      shim.send(FRAME.release);
      await running;
      this.invalidateRestoredProcesses(record);
      sampleResumedWaits(this.agent, record);
      this.finishArrival(ref.pid, true);
      await this.agent.failpoints.trigger('target-running');
    } catch (error) {
      this.finishArrival(ref.pid, this.agent.guests.get(ref.pid) === guest);
      if (isResumeStuck(members) && this.agent.guests.get(ref.pid) === guest)
        await this.agent.guests.kill(guest, 'one of its processes died while the tree was being resumed');
      throw error;
    } finally {
      endTransfer();
      removePrivateDirectory(tree.directory);
    }
    return undefined;
  }

  // Drops the cached process table entries. During the restore, the processes were still CRIU's and belonged
  // to root.
  private invalidateRestoredProcesses({ pids: processes }: GuestRecord): void {
    const { table } = this.agent;
    const pids = new Set(processes);
    for (const { pid, kind, outerPid } of table.all())
      if (kind === 'guest' && pids.has(pid)) table.invalidate(outerPid);
  }

  /**
   * Serves Abort, before the commit. Removes everything that has arrived. The restored processes have never
   * run.
   */
  async abort(ref: TreeRef__Output): Promise<void> {
    const tree = this.find(ref);
    if (tree !== undefined) await this.rollBack(tree);
    else if (ref.generation === 0) this.releaseReservation(ref.pid);
  }

  // Frees the capacity that was reserved for a launch which has failed before or during `prepare`.
  private releaseReservation(pid: number): void {
    const scheduler = this.scheduler();
    if (this.trees.has(pid) || findReservation(scheduler.schedulerState.reservations, pid) === undefined)
      return;
    scheduler.onArrivalStarted(pid, undefined);
    scheduler.onArrivalFinished(pid, false);
  }

  /**
   * Aborts the unfinished restores of all trees larger than `freeBytes`. The memory guard calls this method
   * during a shortage. Each aborted tree continues on the source node.
   */
  abortRestoresAbove(freeBytes: number): void {
    const { journal, log, peers } = this.agent;
    for (const tree of this.trees.values()) {
      if (tree.phase.name !== 'restoring' || tree.phase.plan.description.rssBytes <= freeBytes) continue;
      journal.add(
        'refused',
        `the restore of ${tree.pid} was aborted: ${peers.self.name} is running out of memory`,
      );
      const attempt = `${tree.pid}.${tree.migrationId}`;
      this.abortedForMemory.add(attempt);
      setTimeout(() => this.abortedForMemory.delete(attempt), ABORT_MEMORY_MS).unref();
      this.rollBack(tree).catch((error: unknown) =>
        log.error({ pid: tree.pid, error: String(error) }, 'cleanup failed'),
      );
    }
  }

  private async rollBack(tree: IncomingTree): Promise<void> {
    const { phase } = tree;
    if (phase.name === 'running') return;
    if (phase.name === 'rolling-back') return phase.rolledBack;
    clearTimeout(tree.inDoubtTimer);
    const isReplaced = (): boolean =>
      (this.trees.get(tree.pid) ?? tree) !== tree ||
      this.agent.guests.get(tree.pid)?.record.generation === tree.generation;
    const rolledBack = rollBackArrival(this.agent, tree, phase, isReplaced).then(() => {
      this.finishArrival(tree.pid, false);
      if (this.trees.get(tree.pid) === tree) this.trees.delete(tree.pid);
    });
    enterPhase(tree, { name: 'rolling-back', rolledBack });
    return rolledBack;
  }

  // Releases the tree's reservations, whether the tree now runs here or the migration was aborted.
  private finishArrival(pid: number, isHere: boolean): void {
    endDowntime(pid);
    this.releaseClaims(pid);
    this.scheduler().onArrivalFinished(pid, isHere);
  }

  // A tree that now runs here keeps its GPUs through its cgroup.
  private releaseClaims(pid: number): void {
    this.incomingMemory.release(pid);
    this.incomingGpus.get(pid)?.settle();
    this.incomingGpus.delete(pid);
  }
}

// If a restored process dies after the commit, CRIU waits forever, and the other processes stay in CRIU's restorer
// code. The restorer blocks the signals 33 to 64. An ordinary program does not, because glibc reserves signal 33.
function isResumeStuck(members: readonly StartedProcess[]): boolean {
  const isInRestorer = ({ outerPid }: StartedProcess): boolean =>
    /^SigBlk:\tf{8}/m.test(readStatusText(outerPid) ?? '');
  return members.some(isDying) && members.some(isInRestorer);
}
