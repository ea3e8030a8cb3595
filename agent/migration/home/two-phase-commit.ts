// Runs the two-phase commit that places a process tree on a target node. A migration, a restart from a
// checkpoint (both in tree-migration.ts) and a remote exec each supply a `Transaction`. The simulators in
// test/sim run this class too, on a virtual clock. Runs on the tree's home node; see
// docs/design/migration-protocol.md.
import { setTimeout as delay } from 'node:timers/promises';
import type { Outcome } from '../../../proto';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refusalOfResult, unwrapReply } from '../../cluster/rpc/peer-client';
import { StepTimer } from '../../platform/daemon/step-timer';
import { yieldToSend } from '../../platform/daemon/ticker';
import { sourceCleanupKind, type MigrationPlan } from '../protocol/home-record';

const RPC_TIMEOUT_MS = 5_000;
// After this time, the transaction is reported as successful, and the target learns of the commit by polling
// the home node.
const RESUME_TIMEOUT_MS = 5_000;
const RESUME_RETRY_DELAY_MS = 300;
const MAX_DISCARD_DELAY_MS = 30; // a resume normally takes about 10 ms
/**
 * The age at which the target must renew its vote before the commit. The shim that holds the paused copy can
 * die at any moment, and a commit to a dead copy would lose the tree. A younger vote is not renewed, because the
 * extra RPC takes about this long.
 */
const PAUSED_RECHECK_AFTER_MS = 5;

/** The protocol's only source of time. */
export interface CommitClock {
  /** Returns a monotonic time in milliseconds. */
  now(): number;
  sleep(ms: number): Promise<void>;
  /** Resolves when the requests that have been made so far have left this node. */
  yieldToSend(): Promise<void>;
}

const REAL_CLOCK: CommitClock = { now: () => performance.now(), sleep: delay, yieldToSend };

/** The details of the target's vote. */
export type Vote = Pick<Outcome, 'hasHeldFiles'>;

/**
 * A resource that changes hands with the tree, such as the tree's file locks or sockets. Participants are
 * called in their order in `Transaction.participants`. An error from `duringRestore`, `prepare` or `check`
 * aborts the transaction. An error from a later method is logged, and stops neither the protocol nor the other
 * participants.
 */
export interface Participant {
  /** The resource's name in the log. */
  readonly name: string;
  /** Runs concurrently with the target's restore. The tree runs nowhere. */
  duringRestore?(): Promise<void>;
  /** Runs after the target's vote. The tree still runs nowhere. */
  prepare?(vote: Vote): Promise<void>;
  /** The last chance to abort. Synchronous, so that nothing can happen between the check and the commit. */
  check?(): void;
  /** Runs after the commit, before the target is told to resume the tree. */
  commit?(): Promise<void> | void;
  /** Runs after a failure at any step, even before `prepare`, and before the source thaws the tree. */
  abort?(): Promise<void> | void;
  /** Runs last, when the target and the source have been told the outcome. */
  release?(isCommitted: boolean): Promise<void> | void;
}

/** The operations that differ between a migration and a remote exec. */
export interface Transaction {
  readonly plan: MigrationPlan;
  readonly target: ClusterNode;
  /** The node that holds the tree or its checkpoint before the commit. */
  readonly sourceNode: number;
  /** How long the target may take to create its paused copy. */
  readonly restoreTimeoutMs: number;
  /** True if the target only stores the images. The participants then cast the target's vote. */
  readonly isRestoreDeferred?: boolean;
  readonly participants: readonly Participant[];
  /** Inspects the tree without touching it. */
  describe(): Promise<void>;
  /** Sends `Prepare` to the target. */
  prepare(): Promise<void>;
  /** Stops the tree, and gives the target everything that the target needs for its paused copy. */
  dump(): Promise<void>;
  /** The commit point: durably replaces the home record, or throws and leaves the record unchanged. */
  writeRecord(): void;
  /** Ends the source's copy after the commit, concurrently with the target's resume. */
  endSource(): Promise<void>;
  /** Lets the source's copy continue after a failure at any step. */
  thawSource(): Promise<void>;
}

/** The result of a committed transaction. */
export interface CommitResult {
  /** When the target confirmed the resume or the home node stopped waiting, as a `performance.now()` time. */
  readonly resumedAtMs: number;
  readonly isResumeConfirmed: boolean;
}

/** One run of the protocol. */
export class TwoPhaseCommit {
  private votedAtMs = 0;
  private mayTargetHaveCopy = false;

  /** `stepTimer` receives the duration of each step from the target's restore to the resume. */
  constructor(
    private readonly agent: Pick<ClusterContext, 'log' | 'peers'>,
    private readonly transaction: Transaction,
    private readonly stepTimer = new StepTimer(agent.peers.self.id),
    private readonly clock = REAL_CLOCK,
  ) {}

  /**
   * Runs the protocol to its end. Any failure before the commit is rolled back. No failure after the commit can
   * fail the transaction.
   *
   * @throws the error of the step that failed, usually a `RefusalError`
   */
  async run(): Promise<CommitResult> {
    try {
      await this.prepare();
      this.checkAndCommit();
    } catch (error) {
      await this.abort().catch((abortError: unknown) => this.logError('rollback', abortError));
      await this.notify('release', (participant) => participant.release?.(false));
      throw error;
    }
    return this.finish().finally(() => this.notify('release', (participant) => participant.release?.(true)));
  }

  private async prepare(): Promise<void> {
    const { transaction } = this;
    const { participants } = transaction;
    await transaction.describe();
    await transaction.prepare();
    // After an earlier failure, a target that has accepted the tree learns the outcome by polling.
    this.mayTargetHaveCopy = true;
    await transaction.dump();
    const [vote] = await Promise.all([
      this.awaitVote(),
      ...participants.map(async (each) => each.duringRestore?.()),
    ]);
    for (const participant of participants) await participant.prepare?.(vote);
    if (this.clock.now() - this.votedAtMs >= PAUSED_RECHECK_AFTER_MS) await this.recheckPaused();
  }

  // Synchronous, so that nothing happens between the checks and the commit. For example, a process that was killed
  // on the home node must not resume on another node, because the parent has seen that death.
  private checkAndCommit(): void {
    for (const participant of this.transaction.participants) participant.check?.();
    this.transaction.writeRecord();
    this.stepTimer.end('commit');
  }

  // The reply to AwaitPaused is the target's vote: its copy of the tree exists and is paused.
  private async awaitVote(): Promise<Vote> {
    const { target, plan, restoreTimeoutMs, isRestoreDeferred } = this.transaction;
    if (isRestoreDeferred === true) return {};
    const reply = await this.agent.peers.call(target.id, 'AwaitPaused', plan.after, restoreTimeoutMs);
    this.votedAtMs = this.clock.now();
    const vote = unwrapReply(reply);
    this.stepTimer.addRemoteSteps(vote.steps);
    return vote;
  }

  private async recheckPaused(): Promise<void> {
    const { target, plan, isRestoreDeferred } = this.transaction;
    if (isRestoreDeferred === true) return;
    unwrapReply(await this.agent.peers.call(target.id, 'StillPaused', plan.after, RPC_TIMEOUT_MS));
    this.stepTimer.end('recheck', target.id);
  }

  // The requests after the commit are best effort: a node that misses a request polls the home node.
  private async finish(): Promise<CommitResult> {
    const { target, plan, sourceNode } = this.transaction;
    await this.notify('commit', (participant) => participant.commit?.());
    const startMs = this.clock.now();
    const resuming = this.sendResume();
    // The tree is frozen until the target has served Resume, so the other work must not compete for the CPU. The
    // creation of the deputies does not wait, because the deputies relay the tree's streams.
    const endSource = async (): Promise<number> => {
      if (sourceCleanupKind(plan) === 'deputies') await this.clock.yieldToSend();
      else await Promise.race([resuming, this.clock.sleep(MAX_DISCARD_DELAY_MS)]);
      await this.transaction.endSource().catch((error: unknown) => this.logError('end of the source', error));
      return this.clock.now() - startMs;
    };
    const [result, endMs] = await Promise.all([resuming, endSource()]);
    this.stepTimer.endConcurrent(
      { name: 'resume', node: target.id, ms: result.resumedAtMs - startMs },
      { name: sourceCleanupKind(plan), node: sourceNode, ms: endMs },
    );
    return result;
  }

  private async sendResume(): Promise<CommitResult> {
    const { peers, log } = this.agent;
    const { target, plan, isRestoreDeferred } = this.transaction;
    if (isRestoreDeferred === true) return { resumedAtMs: this.clock.now(), isResumeConfirmed: true };
    for (const deadlineMs = this.clock.now() + RESUME_TIMEOUT_MS; this.clock.now() < deadlineMs;) {
      const reply = await peers.call(target.id, 'Resume', plan.after, deadlineMs - this.clock.now());
      const refusal = refusalOfResult(reply);
      if (refusal !== undefined)
        log.warn({ pid: plan.after.pid, refusal }, 'resume request not acknowledged');
      // `not-found` means that the tree died while paused. The home node discovers the loss when it connects
      // the relay.
      if (refusal === undefined || refusal.kind === 'not-found')
        return { resumedAtMs: this.clock.now(), isResumeConfirmed: true };
      await this.clock.sleep(RESUME_RETRY_DELAY_MS);
    }
    return { resumedAtMs: this.clock.now(), isResumeConfirmed: false };
  }

  // Abort must finish before the thaw, because a restore in progress could still bind the paths of the tree's
  // Unix sockets. The source may have frozen the tree even if its reply to Dump never arrived.
  private async abort(): Promise<void> {
    const { target, plan } = this.transaction;
    await this.notify('abort', (participant) => participant.abort?.());
    if (this.mayTargetHaveCopy) await this.agent.peers.call(target.id, 'Abort', plan.after, RPC_TIMEOUT_MS);
    await this.transaction.thawSource();
  }

  // Tells each participant about a decision that no participant can change.
  private async notify(
    name: string,
    call: (participant: Participant) => Promise<void> | void,
  ): Promise<void> {
    for (const participant of this.transaction.participants) {
      try {
        await call(participant);
      } catch (error) {
        this.logError(`${name} of ${participant.name}`, error);
      }
    }
  }

  private logError(operation: string, error: unknown): void {
    const { pid } = this.transaction.plan.after;
    this.agent.log.error({ pid, error: String(error) }, `two-phase commit: ${operation} failed`);
  }
}
