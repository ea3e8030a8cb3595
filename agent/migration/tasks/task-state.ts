// The newest state of a task at its home. While the task stands still it comes and goes on as a change of the
// state before; a whole state is made of it only when somebody needs one.
import { refuse, type Refusal } from '../../../proto';
import { applyDelta, isDeltaApplicable, isDelta } from '../../../task/delta';
import type { MessageHandler } from './task-messages';

export class TaskState {
  private latest: Buffer | undefined;
  private delta: Buffer | undefined;

  constructor(initial?: Buffer) {
    this.latest = initial;
  }

  /** Of the whole, about. */
  get bytes(): number {
    return this.latest?.length ?? 0;
  }

  get bufferedBytes(): number {
    return this.bytes + (this.delta?.length ?? 0);
  }

  /** Takes a new one. False: it is what has changed since one that is not here. */
  update(received: Buffer): boolean {
    if (!isDelta(received)) [this.latest, this.delta] = [received, undefined];
    else if (isDeltaApplicable(this.materialize(), received)) this.delta = received;
    else return false;
    return true;
  }

  /** Undefined: there is none yet. */
  materialize(): Buffer | undefined {
    if (this.latest !== undefined && this.delta !== undefined)
      this.latest = applyDelta(this.latest, this.delta);
    this.delta = undefined;
    return this.latest;
  }

  /** What a node needs to have it that was sent `ahead`. */
  payloadAfter(precopied: Buffer | undefined): Buffer | undefined {
    return this.delta !== undefined && precopied === this.latest ? this.delta : this.materialize();
  }
}

// Waits for a state that was asked for, with a limit.

const CHECKPOINT_TIMEOUT_MS = 60_000; // a task that has not come to a checkpoint by then is left where it is

export class StateWait {
  private settle: ((refusal?: Refusal) => void) | undefined;
  private expectsStop = false;

  /**
   * Resolves when one has come after which the task stands still, or one after which it does not; or with why
   * none will. `ask` asks for it.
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

  /** A state has come. False: nobody waits for one of this kind. */
  onStateReceived(isStopped: boolean): boolean {
    return isStopped === this.expectsStop && this.finish();
  }

  /** False: nobody has waited. */
  finish(refusal?: Refusal): boolean {
    const { settle } = this;
    this.settle = undefined;
    settle?.(refusal);
    return settle !== undefined;
  }
}

// Hands the states of a task to its krgrun, where that keeps them on disk. While krgrun is slow
// there is one under way, and it gets the newest when it has that.

export class StateForwarder {
  private isBusy = false;

  constructor(
    private readonly isEnabled: boolean,
    private readonly send: MessageHandler,
  ) {}

  forward(state: TaskState): void {
    const data = this.isEnabled && !this.isBusy ? state.materialize() : undefined;
    if (data !== undefined) this.isBusy = this.send({ kind: 'checkpoint', data }) === false;
  }

  /** All that krgrun was told has left. */
  onDrain(): void {
    this.isBusy = false;
  }
}
