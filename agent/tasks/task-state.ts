// The newest state of a task at its home. While the task stands still it comes and goes on as a change of the
// state before; a whole state is made of it only when somebody needs one.
import { type Refusal, legacyRefuse } from '../../proto';
import { changed, fits, isChange } from '../../task/change';
import type { MessageHandler } from './task-messages';

export class TaskState {
  private latest: Buffer | undefined;
  private change: Buffer | undefined;

  constructor(first?: Buffer) {
    this.latest = first;
  }

  /** Of the whole, about. */
  get bytes(): number {
    return this.latest?.length ?? 0;
  }

  get heldBytes(): number {
    return this.bytes + (this.change?.length ?? 0);
  }

  /** Takes a new one. False: it is what has changed since one that is not here. */
  take(said: Buffer): boolean {
    if (!isChange(said)) [this.latest, this.change] = [said, undefined];
    else if (fits(this.whole(), said)) this.change = said;
    else return false;
    return true;
  }

  /** Undefined: there is none yet. */
  whole(): Buffer | undefined {
    if (this.latest !== undefined && this.change !== undefined)
      this.latest = changed(this.latest, this.change);
    this.change = undefined;
    return this.latest;
  }

  /** What a node needs to have it that was sent `ahead`. */
  after(ahead: Buffer | undefined): Buffer | undefined {
    return this.change !== undefined && ahead === this.latest ? this.change : this.whole();
  }
}

// Waits for a state that was asked for, with a limit.

const LIMIT_MS = 60_000; // a task that has not come to a checkpoint by then is left where it is

export class StateWait {
  private settle: ((refusal?: Refusal) => void) | undefined;
  private isForStop = false;

  /**
   * Resolves when one has come after which the task stands still, or one after which it does not; or with why
   * none will. `ask` asks for it.
   */
  begin(isForStop: boolean, ask: () => void): Promise<Refusal | undefined> {
    return new Promise((resolve) => {
      const timer = setTimeout(
        () =>
          this.end(
            legacyRefuse(
              'cannot-move',
              `it has not reached a checkpoint for ${LIMIT_MS / 1000} s, and goes on`,
            ).error,
          ),
        LIMIT_MS,
      );
      this.isForStop = isForStop;
      this.settle = (refusal) => {
        clearTimeout(timer);
        resolve(refusal);
      };
      ask();
    });
  }

  /** A state has come. False: nobody waits for one of this kind. */
  came(isStopped: boolean): boolean {
    return isStopped === this.isForStop && this.end();
  }

  /** False: nobody has waited. */
  end(refusal?: Refusal): boolean {
    const { settle } = this;
    this.settle = undefined;
    settle?.(refusal);
    return settle !== undefined;
  }
}

// Hands the states of a task to its krgrun, where that keeps them on disk. While krgrun is slow
// there is one under way, and it gets the newest when it has that.

export class StateKeeper {
  private isBusy = false;

  constructor(
    private readonly isWanted: boolean,
    private readonly send: MessageHandler,
  ) {}

  hand(state: TaskState): void {
    const data = this.isWanted && !this.isBusy ? state.whole() : undefined;
    if (data !== undefined) this.isBusy = this.send({ kind: 'checkpoint', data }) === false;
  }

  /** All that krgrun was told has left. */
  drained(): void {
    this.isBusy = false;
  }
}
