// Checkpoint handling on a task's home node: storing the latest state, waiting for a requested checkpoint,
// and forwarding checkpoints to krgrun. A task is a JavaScript program that migrates by serializing its
// state.
import { refuse, type Refusal } from '../../../proto';
import { applyDelta, isDeltaApplicable, isDelta, resultBytesOf } from '../../../task/delta';
import type { MessageHandler } from './task-messages';

/**
 * The latest checkpoint of a task. After pre-copy, the state may arrive and be passed on as a delta against
 * the previous checkpoint. The delta is applied only when a full state is needed.
 */
export class TaskState {
  private latest: Buffer | undefined;
  private delta: Buffer | undefined;
  private acceptsDelta = true;
  private resultBytes = 0; // the size of the state that `delta` produces

  constructor(initial?: Buffer) {
    this.latest = initial;
  }

  /** The approximate size of the full state. */
  get bytes(): number {
    return this.latest?.length ?? 0;
  }

  /** Includes the growth from a delta, which can double the state. */
  get bufferedBytes(): number {
    return this.delta === undefined ? this.bytes : Math.max(this.bytes, this.resultBytes) + this.delta.length;
  }

  /** The buffers that `bufferedBytes` includes. */
  get buffers(): Buffer[] {
    return [this.latest, this.delta].filter((data) => data !== undefined);
  }

  /**
   * Stores a new checkpoint or delta. Returns false for a delta that does not apply to the stored state, or that
   * follows another delta. A runner sends no such chain, in which each tiny message would cost a copy of the state.
   */
  update(received: Buffer): boolean {
    if (!isDelta(received)) [this.latest, this.delta] = [received, undefined];
    else if (this.acceptsDelta && isDeltaApplicable(this.latest, received))
      [this.delta, this.resultBytes] = [received, resultBytesOf(received)];
    else return false;
    this.acceptsDelta = this.delta === undefined;
    return true;
  }

  /** Returns the full state, or undefined if there is no checkpoint yet. */
  materialize(): Buffer | undefined {
    if (this.latest !== undefined && this.delta !== undefined)
      this.latest = applyDelta(this.latest, this.delta);
    this.delta = undefined;
    return this.latest;
  }

  /**
   * Returns the data that a node still needs after receiving `precopied`: a delta if possible, or else the
   * full state.
   */
  payloadAfter(precopied: Buffer | undefined): Buffer | undefined {
    return this.delta !== undefined && precopied === this.latest ? this.delta : this.materialize();
  }
}

const CHECKPOINT_TIMEOUT_MS = 60_000; // after this, the migration is aborted and the task stays

/** Waits for a requested checkpoint, with a timeout. */
export class StateWait {
  private settle: ((refusal?: Refusal) => void) | undefined;
  private expectsStop = false;

  /**
   * Calls `request` and waits for the checkpoint. Resolves with undefined when the checkpoint arrives, or
   * with a refusal.
   *
   * @param expectsStop whether to wait for a checkpoint after which the task pauses, or for one after which
   *   the task keeps running
   */
  wait(expectsStop: boolean, request: () => void): Promise<Refusal | undefined> {
    return new Promise((resolve) => {
      const timer = setTimeout(
        () => this.finish(refuse('task-checkpoint-timeout', { seconds: CHECKPOINT_TIMEOUT_MS / 1000 }).error),
        CHECKPOINT_TIMEOUT_MS,
      );
      this.expectsStop = expectsStop;
      this.settle = (refusal) => {
        clearTimeout(timer);
        resolve(refusal);
      };
      request();
    });
  }

  /** Reports a received checkpoint. Returns false if no caller is waiting for this kind of checkpoint. */
  onStateReceived(isStopped: boolean): boolean {
    return isStopped === this.expectsStop && this.finish();
  }

  /** Ends the wait, with a refusal if one is given. Returns false if no caller was waiting. */
  finish(refusal?: Refusal): boolean {
    const { settle } = this;
    this.settle = undefined;
    settle?.(refusal);
    return settle !== undefined;
  }
}

/**
 * Forwards a task's checkpoints to the krgrun that started the task, if that krgrun saves them to disk. If
 * krgrun is slow, only one checkpoint is in flight. Checkpoints are skipped until krgrun has caught up.
 */
export class StateForwarder {
  private isBusy = false;

  constructor(
    private readonly isEnabled: boolean,
    private readonly send: MessageHandler,
    private readonly state: TaskState,
  ) {}

  forward(): void {
    const data = this.isEnabled && !this.isBusy ? this.state.materialize() : undefined;
    if (data !== undefined) this.isBusy = this.send({ kind: 'checkpoint', data }) === false;
  }

  /** Called when all data queued for krgrun has been sent. */
  onDrain(): void {
    this.isBusy = false;
  }
}
