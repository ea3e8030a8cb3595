// Turns SIGINT, SIGTERM and SIGHUP into an `AbortSignal`, so that krglab can roll back unfinished work before
// exiting.
import { constants } from 'node:os';

const INTERRUPTS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * The abort reason after a signal. `exitStatus` is the status that a shell expects from a process killed by
 * that signal.
 */
export class Interrupted extends Error {
  readonly exitStatus: number;

  constructor(signal: (typeof INTERRUPTS)[number]) {
    super(`interrupted by ${signal}`);
    this.exitStatus = 128 + constants.signals[signal];
  }
}

/**
 * Runs `work` with an `AbortSignal` that fires on an interrupt. Further interrupts are ignored until `work`
 * ends, so that cleanup can finish.
 */
export async function interruptible<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const handlers = INTERRUPTS.map(
    (name) =>
      [
        name,
        (): void => {
          controller.abort(new Interrupted(name));
        },
      ] as const,
  );
  for (const [name, handler] of handlers) process.on(name, handler);
  try {
    return await work(controller.signal);
  } finally {
    for (const [name, handler] of handlers) process.off(name, handler);
  }
}
