// Runs the two-phase commit that places a process tree on a target node. A migration, a restart from a
// checkpoint (both in tree-migration.ts) and a remote exec each supply a `Transaction`. The order of the steps
// comes from protocol/commit-steps.ts. Runs on the tree's home node; see docs/design/migration-protocol.md.
import { setTimeout as delay } from 'node:timers/promises';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { refusalOfResult, unwrapReply } from '../../cluster/rpc/peer-client';
import { StepTimer } from '../../platform/daemon/step-timer';
import { yieldToSend } from '../../platform/daemon/ticker';
import { isFinalStep, nextStep, type CommitStep } from '../protocol/commit-steps';
import { sourceCleanupKind, type MigrationPlan } from '../protocol/home-record';

const RPC_TIMEOUT_MS = 5_000;
// After this time, the transaction is reported as successful, and the target learns of the commit by polling
// the home node.
const RESUME_TIMEOUT_MS = 5_000;
const RESUME_RETRY_DELAY_MS = 300;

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
  prepare?(): Promise<void>;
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
  private result: CommitResult = { resumedAtMs: 0, isResumeConfirmed: false };

  /** `stepTimer` receives the duration of each step from the target's restore to the resume. */
  constructor(
    private readonly agent: Pick<ClusterContext, 'log' | 'peers'>,
    private readonly transaction: Transaction,
    private readonly stepTimer = new StepTimer(agent.peers.self.id),
  ) {}

  // A synchronous step returns undefined.
  private readonly steps: Readonly<Record<CommitStep, () => Promise<void> | undefined>> = {
    describe: () => this.transaction.describe(),
    prepare: () => this.transaction.prepare(),
    dump: () => this.transaction.dump(),
    'await-paused': () => this.awaitPaused(),
    'prepare-participants': () => this.prepareParticipants(),
    'recheck-paused': () => this.recheckPaused(),
    'check-home': () => void this.transaction.participants.forEach((participant) => participant.check?.()),
    commit: () => void this.commit(),
    finish: () => this.finish(),
    cancel: () => this.abort({ mayTargetHaveCopy: false }),
    'roll-back': () => this.abort({ mayTargetHaveCopy: true }),
  };

  /**
   * Runs the protocol to its end. Any failure before the commit is rolled back. No failure after the commit can
   * fail the transaction.
   *
   * @throws the error of the step that failed, usually a `RefusalError`
   */
  async run(): Promise<CommitResult> {
    let failed: { readonly error: unknown } | undefined;
    for (let step: CommitStep | undefined = 'describe'; step !== undefined;) {
      let ok = true;
      try {
        // Awaiting a synchronous step would let other code run between `check-home` and `commit`.
        const running = this.steps[step]();
        if (running !== undefined) await running;
      } catch (error) {
        ok = false;
        if (isFinalStep(step)) this.logError(`step ${step}`, error);
        else failed = { error };
      }
      step = nextStep(step, { ok, voteAgeMs: performance.now() - this.votedAtMs });
    }
    await this.notify('release', (participant) => participant.release?.(failed === undefined));
    if (failed !== undefined) throw failed.error;
    return this.result;
  }

  private async awaitPaused(): Promise<void> {
    const { participants } = this.transaction;
    await Promise.all([this.awaitVote(), ...participants.map(async (each) => each.duringRestore?.())]);
  }

  // The reply to AwaitPaused is the target's vote: its copy of the tree exists and is paused.
  private async awaitVote(): Promise<void> {
    const { target, plan, restoreTimeoutMs, isRestoreDeferred } = this.transaction;
    if (isRestoreDeferred === true) return;
    const reply = await this.agent.peers.call(target.id, 'AwaitPaused', plan.after, restoreTimeoutMs);
    this.votedAtMs = performance.now();
    this.stepTimer.addRemoteSteps(unwrapReply(reply).steps);
  }

  private async prepareParticipants(): Promise<void> {
    for (const participant of this.transaction.participants) await participant.prepare?.();
  }

  private async recheckPaused(): Promise<void> {
    const { target, plan, isRestoreDeferred } = this.transaction;
    if (isRestoreDeferred === true) return;
    unwrapReply(await this.agent.peers.call(target.id, 'StillPaused', plan.after, RPC_TIMEOUT_MS));
    this.stepTimer.end('recheck', target.id);
  }

  private commit(): void {
    this.transaction.writeRecord();
    this.stepTimer.end('commit');
  }

  private async finish(): Promise<void> {
    const { target, plan, sourceNode } = this.transaction;
    await this.notify('commit', (participant) => participant.commit?.());
    const startMs = performance.now();
    const endSource = async (): Promise<number> => {
      await yieldToSend(); // Resume leaves first, because the tree is frozen until Resume arrives.
      await this.transaction.endSource().catch((error: unknown) => this.logError('end of the source', error));
      return performance.now() - startMs;
    };
    const [result, endMs] = await Promise.all([this.sendResume(), endSource()]);
    this.result = result;
    this.stepTimer.endConcurrent(
      { name: 'resume', node: target.id, ms: result.resumedAtMs - startMs },
      { name: sourceCleanupKind(plan), node: sourceNode, ms: endMs },
    );
  }

  private async sendResume(): Promise<CommitResult> {
    const { peers, log } = this.agent;
    const { target, plan, isRestoreDeferred } = this.transaction;
    if (isRestoreDeferred === true) return { resumedAtMs: performance.now(), isResumeConfirmed: true };
    for (const deadlineMs = performance.now() + RESUME_TIMEOUT_MS; performance.now() < deadlineMs;) {
      const reply = await peers.call(target.id, 'Resume', plan.after, deadlineMs - performance.now());
      const refusal = refusalOfResult(reply);
      if (refusal !== undefined)
        log.warn({ pid: plan.after.pid, refusal }, 'resume request not acknowledged');
      // `not-found` means that the tree died while paused. The home node discovers the loss when it connects
      // the relay.
      if (refusal === undefined || refusal.kind === 'not-found')
        return { resumedAtMs: performance.now(), isResumeConfirmed: true };
      await delay(RESUME_RETRY_DELAY_MS);
    }
    return { resumedAtMs: performance.now(), isResumeConfirmed: false };
  }

  // Abort must finish before the thaw, because a restore in progress could still bind the paths of the tree's
  // Unix sockets.
  private async abort({ mayTargetHaveCopy }: { readonly mayTargetHaveCopy: boolean }): Promise<void> {
    const { target, plan } = this.transaction;
    await this.notify('abort', (participant) => participant.abort?.());
    if (mayTargetHaveCopy) await this.agent.peers.call(target.id, 'Abort', plan.after, RPC_TIMEOUT_MS);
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
