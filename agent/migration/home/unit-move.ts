// One attempt to move a unit, as its home makes it: asks source and target, and writes the record that commits
// it. docs/architecture.md has the picture.
import type {
  DumpReply__Output,
  MigrateRequest__Output,
  PrepareReply__Output,
  UnitDescription__Output,
} from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import { endOfSource, type MovePlan } from '../../../scheduler/handoff/home-record';
import type { ClusterNode } from '../../cluster/member-names';
import { replyOf } from '../../cluster/peer-client';
import type { HomeRecord, NodeOwn, ServedSince } from '../../daemon/record-store';
import { msBefore, StepTimer } from '../../daemon/step-timer';
import { yieldToSend } from '../../daemon/ticker';
import { findSharer, sharedDatabase } from '../../preflight/databases';
import { barred } from '../../preflight/node-affinity';
import type { AwayUnit } from '../../units/away-unit';
import type { Machine } from '../../units/machine';
import type { Moved } from '../../units/move-metrics';
import type { BorrowedServer } from '../../rooms/file-servers';
import { checkTies, prepareTarget } from './prepare-target';
import type { MoveSource } from './move-source';
import { recordAfter } from './record-after';
import { sendGo } from './send-go';

const ASK_LIMIT_MS = 5_000;
const HOLD_LIMIT_MS = 420_000; // with all memory of a unit that is held until it is across
const FRESH_MS = 5; // asking once more takes about as long

/** The frozen originals of a unit that leaves its home for the first time. */
export interface Originals {
  /** The member that was killed while it was frozen, if any. */
  killedMember(pid: number): number | undefined;
  /** After the commit. False: not all did, which is tried again. */
  becomeDeputies(pid: number): Promise<boolean>;
}

export class UnitMove {
  private readonly stepTimer: StepTimer;
  private readonly pid: number;
  /** On performance.now()'s clock. */
  private frozenAtMs = 0;
  private goneAtMs = 0;
  private note = '';
  private files: BorrowedServer | undefined;
  private served: readonly ServedSince[] = [];
  private readonly own: NodeOwn;

  /** `old`: the home's record of the unit, if it is away. */
  constructor(
    private readonly agent: Machine,
    private readonly originals: Originals,
    private readonly plan: MovePlan,
    private readonly source: MoveSource,
    private readonly target: ClusterNode,
    private readonly old: HomeRecord | undefined,
    private readonly request: NodeOwn & Pick<MigrateRequest__Output, 'limitRunnable' | 'mode'>,
  ) {
    this.stepTimer = new StepTimer(agent.peers.self.id);
    this.pid = plan.before.pid;
    const { nodeFiles = false, nodeNetwork = false } = old ?? request;
    this.own = { nodeFiles, nodeNetwork };
  }

  /**
   * Resolves when the unit runs on the target; rejects with why it stays where it is. What fails before the
   * commit is undone, and nothing after the commit can fail the move.
   */
  async run(): Promise<Moved> {
    const startMs = performance.now();
    let undo = (): Promise<void> => this.source.thaw(); // nothing is frozen yet, but the source makes itself ready
    let dumped: DumpReply__Output, away: AwayUnit;
    try {
      const description = await this.describe();
      const prepared = await this.prepare(description);
      undo = () => this.abortAndThaw(); // also when no answer comes: the source may have frozen it
      checkTies(this.target, description, prepared);
      dumped = await this.dump(prepared);
      const heardMs = await this.awaitHeld();
      // now it runs nowhere: what comes later it does there
      if (this.old?.saved?.survives === true)
        this.served = await this.agent.fileServers.mark(this.files?.number, this.pid);
      if (performance.now() - heardMs >= FRESH_MS) await this.askStillHeld();
      this.lookHome();
      away = this.commit(dumped);
      this.agent.homeLocks.settle(this.pid, true);
    } catch (error) {
      this.agent.homeLocks.settle(this.pid, false);
      await this.settleSockets(this.old?.fileServer);
      await undo().catch((again: unknown) => this.logError(again, 'cannot undo a move'));
      await this.settleSockets(this.old?.fileServer); // the source may have gone on until then
      throw error;
    } finally {
      this.files?.giveBack();
    }
    await this.settleSockets(this.files?.number);
    await this.letLocksGo(dumped);
    await this.finish(away).catch((error: unknown) => this.logError(error, 'after the commit'));
    const { mode, modeReason, steps } = dumped;
    return {
      node: this.target.id,
      frozenMs: this.goneAtMs - this.frozenAtMs - msBefore('freeze', steps),
      totalMs: performance.now() - startMs,
      note: this.note,
      steps: this.stepTimer.list,
      mode,
      modeReason,
    };
  }

  private async describe(): Promise<UnitDescription__Output> {
    const description = await this.source.describe();
    this.stepTimer.end('describe', this.source.node);
    await this.agent.failpoints.pass('home-described');
    this.checkAffinity(description);
    return description;
  }

  // Resolves with where the target waits for images and memory. The source gets ready meanwhile.
  private async prepare(description: UnitDescription__Output): Promise<PrepareReply__Output> {
    const request = {
      description,
      incarnation: this.plan.after.incarnation,
      nmigs: (this.old?.nmigs ?? 0) + 1,
      limitRunnable: this.request.limitRunnable,
      source: this.source.node,
    };
    const whose = { pid: this.pid, user: description.user, ...this.own };
    const preparing = prepareTarget(this.agent, this.target, whose, request);
    this.source.expect();
    const { reply, files } = await preparing;
    this.files = files;
    this.stepTimer.end('prepare', this.target.id);
    await this.agent.failpoints.pass('home-prepared');
    return reply;
  }

  // Where it cannot be said now, it is when the agent starts anew.
  private settleSockets(server = 0): Promise<void> {
    return this.agent.homeSockets
      .settle(this.pid, server)
      .catch((error: unknown) => this.logError(error, 'cannot settle its sockets'));
  }

  // Those that its home kept for it while it was away.
  private async letLocksGo({ members }: DumpReply__Output): Promise<void> {
    const { homeLocks, peers } = this.agent;
    if (this.old?.fileServer === undefined || this.target.id !== peers.self.id) return;
    const pids = members.map(({ pid }) => pid);
    await homeLocks
      .letGo(this.old.fileServer, pids)
      .catch((error: unknown) => this.logError(error, 'cannot let go of its locks'));
  }

  // Resolves with the unit as it was found when it was frozen: only that counts.
  private async dump(prepared: PrepareReply__Output): Promise<DumpReply__Output> {
    const { failpoints, awayUnits } = this.agent;
    this.frozenAtMs = performance.now();
    awayUnits.get(this.pid)?.suspend();
    const dumped = await this.source.dump(this.target.id, prepared, this.request.mode);
    this.stepTimer.take(dumped.steps);
    await failpoints.pass('home-dumped');
    this.checkAffinity(dumped); // its node sets may have changed since it was described
    return dumped;
  }

  // Resolves with when the target said that it holds the unit.
  private async awaitHeld(): Promise<number> {
    const { peers, failpoints } = this.agent;
    const held = replyOf(await peers.ask(this.target.id, 'AwaitHeld', this.plan.after, HOLD_LIMIT_MS));
    const heardMs = performance.now();
    this.stepTimer.take(held.steps);
    await failpoints.pass('home-restored');
    return heardMs;
  }

  // What holds the unit may die at any moment, and after the commit the unit would be lost.
  private async askStillHeld(): Promise<void> {
    replyOf(await this.agent.peers.ask(this.target.id, 'StillHeld', this.plan.after, ASK_LIMIT_MS));
    this.stepTimer.end('ask again', this.target.id);
  }

  // Who was killed at home is dead for its parent: it must not live on elsewhere.
  private lookHome(): void {
    const { pid } = this;
    const hasDeputy = this.agent.awayUnits.get(pid)?.record.members.includes(pid) === true;
    const killed = this.old === undefined ? this.originals.killedMember(pid) : hasDeputy ? undefined : pid;
    if (killed !== undefined) throw new RefusalError(refusal('killed-during-migration', { pid: killed }));
    this.checkDatabases();
  }

  // From now on nobody here can open those of the unit; who did so since it was frozen keeps it here.
  private checkDatabases(): void {
    const { table } = this.agent;
    const root = this.old === undefined && this.files !== undefined ? table.byPid(this.pid) : undefined;
    const sharer = root === undefined ? undefined : findSharer(table.unitOf(root));
    if (root !== undefined && sharer !== undefined) throw sharedDatabase(root, sharer);
  }

  private commit(dumped: DumpReply__Output): AwayUnit {
    const { streams } = this.source;
    const files = { fileServer: this.files?.number, served: this.served };
    const { limits = null, ppid = 0 } = this.old ?? {};
    const unit = this.agent.peers.isBelieved(this.source.node) ? dumped : { ...dumped, limits, ppid };
    const record = recordAfter(this.agent, this.plan, unit, this.old, this.own, files, streams);
    const away = this.agent.awayUnits.commitMove(this.plan, record);
    this.stepTimer.end('commit');
    return away;
  }

  // What cannot be said now is found out by whom it concerns.
  private async finish(away: AwayUnit): Promise<void> {
    this.goneAtMs = performance.now();
    try {
      await this.agent.failpoints.pass('home-committed');
      await this.letGo();
      await this.agent.failpoints.pass('home-done');
    } finally {
      await this.agent.awayUnits.join(away);
      this.stepTimer.end('join');
    }
  }

  // The body runs, and the copy that it was made from ends, at the same time.
  private async letGo(): Promise<void> {
    const sinceMs = performance.now();
    const passedMs = (): number => performance.now() - sinceMs;
    const [{ isHeard, goMs }, endMs] = await Promise.all([
      sendGo(this.agent, this.target, this.plan.after).then((isHeard) => ({ isHeard, goMs: passedMs() })),
      yieldToSend()
        .then(() => (this.old === undefined ? this.becomeDeputies() : this.source.discard()))
        .then(passedMs),
    ]);
    this.goneAtMs = sinceMs + goMs;
    this.stepTimer.endBoth(
      { name: 'go', node: this.target.id, ms: goMs },
      { name: endOfSource(this.plan), node: this.source.node, ms: endMs },
    );
    if (!isHeard) this.note = `${this.target.name} has not answered yet`;
  }

  private async becomeDeputies(): Promise<void> {
    await this.originals.becomeDeputies(this.pid);
  }

  // Either may be out of reach: then it asks, and hears the same. One after the other: what is being restored may
  // still take the names of the unit's sockets.
  private async abortAndThaw(): Promise<void> {
    const { peers, awayUnits } = this.agent;
    await peers.ask(this.target.id, 'Abort', this.plan.after, ASK_LIMIT_MS);
    await this.source.thaw();
    awayUnits.get(this.pid)?.resume();
  }

  private checkAffinity(unit: Pick<UnitDescription__Output, 'members'>): void {
    const refusal = barred(unit, this.target, (node) => this.agent.peers.name(node));
    if (refusal !== undefined) throw new RefusalError(refusal);
  }

  private logError(error: unknown, when: string): void {
    this.agent.log.error({ pid: this.pid, error: String(error) }, when);
  }
}
