// Connects the asynchronous code of the agent (coordinator.ts) to a simulator's synchronous event loop. The code
// continues in microtasks, so the loop must let the microtasks run before virtual time advances. Microtasks run
// in a fixed order, which keeps a simulation deterministic.
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { SimulatedAgent } from './state';

/** The code that waits to continue after the current event. */
export class Continuations {
  /** True if the event loop must await `settle` before the next event. */
  isPending = false;
  private readonly errors: unknown[] = [];

  /** Schedules the code of a `continue` effect. */
  add(run: (agent: SimulatedAgent) => unknown, agent: Omit<SimulatedAgent, 'fail'>): void {
    const fail = (error: unknown): void => void this.errors.push(error);
    // The two-phase commit would take an invariant's violation for a failed step, and roll back.
    const act: SimulatedAgent['act'] = (change) => {
      try {
        if (agent.state() !== undefined) agent.act(change);
      } catch (error) {
        fail(error);
      }
    };
    this.isPending = true;
    Promise.resolve({ ...agent, act, fail })
      .then(run)
      .catch(fail);
  }

  /**
   * Resolves when all code waits for a later event.
   *
   * @throws the first error of that code, such as the violation of an invariant
   */
  async settle(): Promise<void> {
    await nextTurn();
    this.isPending = false;
    if (this.errors.length > 0) throw this.errors[0];
  }
}
