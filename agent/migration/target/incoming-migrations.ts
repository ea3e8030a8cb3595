// The target's half of moves: every unit on its way to this node, from Prepare until it runs or is undone.
// What the home has decided is asked of it when nothing is heard.
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import { join } from 'node:path';
import {
  homeNode,
  ok,
  type DataEndpoint,
  type Result,
  type PrepareReply,
  type PrepareRequest__Output,
  type Refusal,
  type Step,
  type TreeDescription__Output,
  type TreeRef__Output,
} from '../../../proto';
import { cannotAccept, failure, refuse, refused, withContext, refusal } from '../../../proto/errors';
import { acceptArrival } from '../../../scheduler/rules/admission';
import { matchesPending, decideResume, decidePrepare } from '../protocol/target-copy';
import type { SchedulerState } from '../../../scheduler/state/state';
import { prepareInheritedFiles } from '../../platform/criu/image-root-opened';
import { inheritLockedFiles } from '../../platform/criu/image-locks';
import { postcopyUnavailableReason } from '../../platform/criu/kernel-settings';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import type { GuestRecord } from '../../platform/daemon/record-store';
import { laterOffsets, NO_CLOCKS, offsetsFrom } from '../../platform/linux/proc/clocks';
import { readMemory } from '../../platform/linux/proc/machine';
import { FRAME } from '../../platform/native/frames';
import { pagesId, type NativeLink } from '../../platform/native/native-link';
import { PagesLink } from '../../platform/native/pages-link';
import { restrictedFileMessage } from '../preflight/file-identity';
import type { AgentContext } from '../../context';
import type { PostcopyClient } from './postcopy-client';
import { checkFrozenTree } from './arrival-checks';
import { resolveArrivalFiles, type ArrivalFiles } from './arrival-files';
import { IncomingMemory } from './incoming-memory';
import { queryHomeForVerdict } from './query-home';
import { sanitizeDescription } from '../common/sanitize-description';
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

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'criuFeatures'
  | 'failpoints'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'homeLocks'
  | 'identity'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'sandboxes'
  | 'table'
>;

const RESUME_TIMEOUT_MS = 10_000;
// the node it comes from and this one hear at the same time that all memory is across
const OLD_COPY_TIMEOUT_MS = 3000;
const IN_DOUBT_POLL_INTERVAL_MS = 2000; // how often the home is asked what became of the move

/** What this node kept of units that left it, and that come back. */
interface OldCopies {
  waitUntilReleased(pid: number, timeoutMs: number): Promise<void>;
}

/** The scheduler of this node (Balancer), which judges whether units may come and counts those that do. */
interface ArrivalScheduler {
  readonly schedulerState: SchedulerState;
  onArrivalStarted(pid: number, from: number | undefined): void;
  onArrivalFinished(pid: number, isHere: boolean): void;
}

export class IncomingMigrations {
  private readonly trees = new Map<number, IncomingTree>();
  private readonly incomingMemory = new IncomingMemory();
  private readonly prepareMutex = new KeyedMutex();

  /** `scheduler` is a function, since the scheduler itself asks what is expected here. */
  constructor(
    private readonly agent: Dependencies,
    private readonly postcopyClient: PostcopyClient,
    private readonly oldCopies: OldCopies,
    private readonly scheduler: () => ArrivalScheduler,
  ) {}

  /**
   * Promises a unit a place: checks all that can be checked without the images, reserves PIDs and memory, and
   * waits for the data. Refuses when there is no room, or something is missing here.
   */
  async prepare(request: PrepareRequest__Output): Promise<Result<PrepareReply>> {
    const { description } = request;
    const ref = description?.tree ?? null;
    if (description === null || ref === null) return refuse('request-without-tree');
    const { pid } = ref;
    const capacityError = this.checkMemory('claim', pid, description.rssBytes);
    if (capacityError !== undefined) return { ok: false, error: capacityError };
    // a home that gave up waiting asks anew
    const prepared: Result<PrepareReply> = await this.prepareMutex
      .runExclusive(pid, async (): Promise<Result<PrepareReply>> => {
        const arrivalFiles = await this.admitAndResolveFiles(request, description, ref);
        if (!arrivalFiles.ok) return arrivalFiles;
        if (arrivalFiles.value === 'needs-home-files') return ok({ needsHomeFiles: true });
        const data = await this.registerExpectedTree(request, description, ref, arrivalFiles.value);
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
    if (!this.trees.has(pid)) this.incomingMemory.release(pid);
    await this.agent.failpoints.trigger('target-prepared');
    return prepared;
  }

  /** Whether `prepare` would take it; nothing is promised, and its home's files are not fetched. */
  async consider(request: PrepareRequest__Output): Promise<Result<PrepareReply>> {
    const { description, files } = request;
    const pid = description?.tree?.pid;
    if (description === null || pid === undefined) return refuse('request-without-tree');
    const capacityError = this.checkMemory('whyFull', pid, description.rssBytes);
    if (capacityError !== undefined) return { ok: false, error: capacityError };
    const admission = this.checkAdmission(request, description, pid);
    if (!admission.ok) return admission;
    const arrivalFiles = await this.resolveFiles(pid, description, files && { ...files, port: 0 });
    return arrivalFiles.ok ? ok({ needsHomeFiles: arrivalFiles.value === 'needs-home-files' }) : arrivalFiles;
  }

  private checkMemory(method: 'claim' | 'whyFull', pid: number, rssBytes: number): Refusal | undefined {
    const { config, peers } = this.agent;
    const maxBytes = (config.limits.incoming_memory_percent / 100) * readMemory().totalBytes;
    const capacityError = this.incomingMemory[method](
      { pid, rssBytes },
      maxBytes,
      this.postcopyClient.missingBytes,
    );
    return capacityError && cannotAccept(peers.self.name, pid, capacityError);
  }

  private checkAdmission(
    { limitRunnable, source, files, program }: PrepareRequest__Output,
    description: TreeDescription__Output,
    pid: number,
  ): Result<undefined> {
    const { schedulerState } = this.scheduler();
    // What root runs on this very machine, with its files, is no guest: it is what the machine was emptied for.
    const isMaintenance =
      schedulerState.admission === 'draining' &&
      program.length > 0 &&
      files === null &&
      description.user === null;
    const limit = limitRunnable > 0 ? limitRunnable : undefined;
    return isMaintenance ? ok(undefined) : acceptArrival(schedulerState, limit, pid, source);
  }

  // Where it will find its files, or why it is not taken. An earlier attempt to bring it here, and what was left here
  // when it went, are gone afterwards.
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
    return this.resolveFiles(pid, description, files);
  }

  private async resolveFiles(
    pid: number,
    description: TreeDescription__Output,
    files: PrepareRequest__Output['files'],
  ): Promise<Result<ArrivalFiles | 'needs-home-files'>> {
    const arrivalFiles = await resolveArrivalFiles(this.agent, description, files);
    if (arrivalFiles.ok) return arrivalFiles;
    return refused(cannotAccept(this.agent.peers.self.name, pid, arrivalFiles.error));
  }

  private async registerExpectedTree(
    { generation, nmigs, source, program, files }: PrepareRequest__Output,
    description: TreeDescription__Output,
    { pid, migrationId }: TreeRef__Output,
    { rootOpened, sandbox }: ArrivalFiles,
  ): Promise<Result<DataEndpoint>> {
    const directory = this.directoryOf(pid, generation);
    removePrivateDirectory(directory);
    const processes = description.processes.map((process) => process.pid);
    const tree = { pid, generation, migrationId, nmigs, source, directory, processes };
    const clockOffsets = offsetsFrom(description.clocks ?? NO_CLOCKS);
    const fileServerNode = files === null || files.home === 0 ? undefined : files.home;
    const plan = {
      ...{ pid, generation, migrationId, directory, description, program: undefined },
      ...{ clockOffsets, sandbox, fileServerNode, isFromUntrusted: !this.agent.peers.isTrusted(source) },
    };
    if (program.length > 0) {
      const expected = {
        name: 'expected',
        plan: { ...plan, program },
        rootOpened,
        earlyShim: undefined,
      } as const;
      const launched = this.add({ ...tree, pages: undefined, phase: expected });
      this.restore(launched, expected, { description, mode: 'copy', lazy: [] }); // nothing else will come
      return ok({ port: 0, token: '', noPostcopyReason: '' });
    }
    const { pages, port, token } = await listenForData(this.agent, tree, source, directory);
    const earlyShim = this.agent.failpoints.isOverridden('criu-restore')
      ? undefined
      : startShimEarly(this.agent, plan);
    const expected = this.add({ ...tree, pages, phase: { name: 'expected', plan, rootOpened, earlyShim } });
    // terminals of its own must have their numbers here before it is frozen
    const planned = (description.terminals?.internal.length ?? 0) > 0 ? await earlyShim : undefined;
    if (planned === undefined || planned.ok)
      return ok({
        port,
        token,
        noPostcopyReason: postcopyUnavailableReason(this.agent.peers.self.name, description.user !== null),
      });
    await this.rollBack(expected);
    return planned;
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

  /** Where memory of a unit that is sent ahead goes; a refusal when it was not announced. */
  acceptPrecopyRound(ref: TreeRef__Output): string | Refusal {
    return this.find(ref)?.directory ?? notExpectedRefusal(this.agent.peers.self.name, ref.pid);
  }

  /**
   * Resolves when the images of a unit are here, and has them restored; with a refusal when it was not
   * announced.
   */
  async arrived(ref: TreeRef__Output): Promise<Refusal | undefined> {
    const tree = this.find(ref);
    if (tree === undefined) return notExpectedRefusal(this.agent.peers.self.name, ref.pid);
    const images = await waitForImages(tree);
    await this.agent.failpoints.trigger('target-arrived');
    // it may have been given up meanwhile, or this is said twice
    if (tree.phase.name === 'expected') this.restore(tree, tree.phase, images);
    return undefined;
  }

  private restore(tree: IncomingTree, expected: ExpectedPhase, images: ArrivedImages): void {
    const { plan, earlyShim } = expected;
    const { isFromUntrusted = false } = plan;
    // they go on during a move; if it was too quick for that, another shim is needed
    const frozenOffsets = offsetsFrom(images.description.clocks ?? NO_CLOCKS);
    const clockOffsets = laterOffsets(plan.clockOffsets, frozenOffsets);
    const restoring: RestoringPhase = {
      name: 'restoring',
      plan: {
        ...plan,
        ...images,
        description: isFromUntrusted
          ? sanitizeDescription(images.description, plan.description)
          : images.description,
        clockOffsets,
      },
      earlyShim,
      shim: undefined,
      outcome: Promise.resolve().then(() => this.restoreUntilPaused(tree, restoring, expected)),
    };
    tree.processes = images.description.processes.map(({ pid }) => pid);
    enterPhase(tree, restoring);
  }

  // Why it cannot be held its home hears when it asks.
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
      const opened = [...rootOpened, ...frozenCheck.value];
      const forbiddenFile =
        plan.isFromUntrusted === true ? opened.find(({ use }) => use !== 'cwd') : undefined;
      if (forbiddenFile !== undefined)
        return withContext(`${tree.pid} cannot migrate`, restrictedFileMessage(forbiddenFile));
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
   * Resolves when the body is complete and held, with what restoring it took; or with why that failed, and
   * nothing of it is left.
   */
  async awaitPaused(ref: TreeRef__Output): Promise<Result<Required<Step>[]>> {
    const tree = this.find(ref);
    if (tree === undefined)
      return { ok: false, error: notPausedRefusal(this.agent.peers.self.name, ref.pid) };
    const refusal = await this.waitUntilPaused(tree).catch((error: unknown) =>
      this.restoreFailure(ref.pid, error),
    );
    if (refusal === undefined) return ok(tree.phase.name === 'paused' ? tree.phase.steps : []);
    await this.rollBack(tree);
    return { ok: false, error: refusal };
  }

  private async waitUntilPaused(tree: IncomingTree): Promise<Refusal | undefined> {
    await this.agent.failpoints.trigger('target-restoring');
    const refusal = tree.phase.name === 'restoring' ? await tree.phase.outcome : undefined;
    if (refusal !== undefined) return refusal;
    await this.agent.failpoints.trigger('target-paused');
    return checkStillPaused(this.agent.peers.self.name, tree);
  }

  /** Why a body that was held is not any more; undefined: it is, and its home may commit. */
  async stillPaused(ref: TreeRef__Output): Promise<Refusal | undefined> {
    const tree = this.find(ref);
    const { name } = this.agent.peers.self;
    return tree === undefined ? notPausedRefusal(name, ref.pid) : checkStillPaused(name, tree);
  }

  // A held body whose shim or CRIU dies can never run: the home hears so when it asks for the last time
  // before the commit.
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

  /** A shim found by a restarted agent that still holds its body. */
  async adoptPaused(record: GuestRecord, shim: NativeLink): Promise<void> {
    const { pid, generation, migrationId, nmigs, pids: processes, postcopySource: source = 0 } = record;
    const pages = await PagesLink.find(this.agent, 'fetch', pagesId(record));
    const directory = this.directoryOf(pid, generation);
    const phase: PausedPhase = { name: 'paused', shim, record, steps: [] };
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
   * A shim whose body was allowed to run: the agent may have died before it said so. Said twice it does no
   * harm.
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
    if (isDecided(tree)) return; // meanwhile
    const { pid, generation } = tree;
    if (verdict === 'resume') await this.resume({ pid, generation, migrationId: 0 });
    else if (verdict === 'abort') await this.rollBack(tree);
    else this.scheduleInDoubtCheck(tree);
  }

  /** Whether a place is made here for units, or was promised to some that do not run yet. */
  get hasIncoming(): boolean {
    return this.trees.size > 0 || this.prepareMutex.isBusy;
  }

  /** A unit that was promised a place here and does not run yet. */
  expected(pid: number): IncomingTree | undefined {
    return this.trees.get(pid);
  }

  /**
   * Why a held body is not running yet, when that is out of the ordinary; undefined while its move goes its
   * way.
   */
  problemOf(pid: number): string | undefined {
    const tree = this.findTreeContaining(pid);
    return tree?.silentSinceMs === undefined
      ? undefined
      : `paused until home node ${this.agent.peers.name(homeNode(tree.pid) ?? 0)} reports whether the migration was committed`;
  }

  /** Whether a process is left out of listings: it arrives here, and is still listed where it comes from. */
  hidesProcess(pid: number): boolean {
    return this.findTreeContaining(pid) !== undefined && this.problemOf(pid) === undefined;
  }

  // Members are restored under their own PIDs; each belongs to one arriving unit at most.
  private findTreeContaining(pid: number): IncomingTree | undefined {
    return [...this.trees.values()].find(({ processes }) => processes.includes(pid));
  }

  /** What `go` would do. */
  decideResume(ref: TreeRef__Output): ReturnType<typeof decideResume> {
    const tree = this.trees.get(ref.pid);
    return decideResume(
      this.agent.guests.get(ref.pid)?.record.generation,
      tree === undefined ? undefined : toPendingRef(tree),
      ref,
    );
  }

  /** After the commit: the body runs. Asked again for one that runs already, it says yes again. */
  async resume(ref: TreeRef__Output): Promise<Refusal | undefined> {
    const verdict = this.decideResume(ref);
    if (verdict === 'runs') return undefined;
    const tree = this.find(ref);
    if (verdict === 'not-paused' || tree?.phase.name !== 'paused')
      return refusal('not-paused-on-target', { pid: ref.pid, node: this.agent.peers.self.name });
    const { shim, record } = tree.phase;
    clearTimeout(tree.inDoubtTimer);
    this.agent.guests.add({ ...record, isPaused: false }, shim);
    enterPhase(tree, { name: 'running' });
    this.trees.delete(ref.pid);
    this.postcopyClient.takeOver(record, tree.pages);
    try {
      await this.agent.failpoints.trigger('target-resuming');
      const running = shim.expect([FRAME.running], RESUME_TIMEOUT_MS);
      shim.send(FRAME.release);
      await running;
      this.invalidateRestoredProcesses(record);
      this.finishArrival(ref.pid, true);
      await this.agent.failpoints.trigger('target-running');
    } finally {
      removePrivateDirectory(tree.directory);
    }
    return undefined;
  }

  // While they were restored the members were CRIU's, and so root's.
  private invalidateRestoredProcesses({ pids: processes }: GuestRecord): void {
    const { table } = this.agent;
    for (const { pid, kind, outerPid } of table.all())
      if (kind === 'guest' && processes.includes(pid)) table.invalidate(outerPid);
  }

  /** Before the commit: whatever arrived is removed, and nothing of it ever ran. */
  async abort(ref: TreeRef__Output): Promise<void> {
    const tree = this.find(ref);
    if (tree !== undefined) await this.rollBack(tree);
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

  // It runs here, or will not come.
  private finishArrival(pid: number, isHere: boolean): void {
    this.incomingMemory.release(pid);
    this.scheduler().onArrivalFinished(pid, isHere);
  }
}
