// The side of worker-pool.ts that runs in a worker thread, and the messages between the two threads. Also has
// the check with which work that starts on the main thread finds out that it belongs in a worker.
import { isMainThread, parentPort } from 'node:worker_threads';
import { refusal, RefusalError, type Refusal } from '../../../proto/errors';

/** `T` if a message can carry `T`. A function in `T` makes the type check fail. */
export type Cloneable<T> = T extends (...args: never[]) => unknown
  ? never
  : T extends Uint8Array | ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
    ? T
    : { readonly [Key in keyof T]: Cloneable<T[Key]> };

/** The result of a job or call. Of an error, only the refusal or the message reaches the other thread. */
type Outcome = { readonly value: unknown } | { readonly refusal: Refusal } | { readonly message: string };

export type ToWorker = { readonly job: unknown } | { readonly call: number; readonly outcome: Outcome };
export type FromWorker =
  Outcome | { readonly call: number; readonly name: string; readonly args: readonly unknown[] };

/** Calls a function of the main thread, by its name in the job's `calls`. */
export type CallMain<Calls> = <Name extends keyof Calls & string>(
  name: Name,
  ...args: Calls[Name] extends (...args: infer Args) => unknown ? Args : never
) => Promise<Calls[Name] extends (...args: never[]) => infer Value ? Awaited<Value> : never>;

/** Runs `work`, and resolves with its result or error in a form that a message can carry. */
export async function settle(work: () => unknown): Promise<Outcome> {
  try {
    return { value: await work() };
  } catch (error) {
    if (error instanceof RefusalError) return { refusal: error.refusal };
    return { message: error instanceof Error ? error.message : String(error) };
  }
}

/** Reverses `settle`. */
export function unwrap(outcome: Outcome): Promise<unknown> {
  if ('value' in outcome) return Promise.resolve(outcome.value);
  return Promise.reject(
    'refusal' in outcome ? new RefusalError(outcome.refusal) : new Error(outcome.message),
  );
}

/** Makes this worker thread run `handle` for each job of its pool. */
export function serveJobs<Job, Calls>(handle: (job: Job, call: CallMain<Calls>) => Promise<unknown>): void {
  const send = (message: FromWorker): void => parentPort?.postMessage(message);
  const pendingCalls = new Map<number, (outcome: Outcome) => void>();
  let lastCall = 0;
  const callMain = (name: string, ...args: readonly unknown[]): Promise<unknown> =>
    new Promise<Outcome>((resolve) => {
      pendingCalls.set(++lastCall, resolve);
      send({ call: lastCall, name, args });
    }).then(unwrap);
  parentPort?.on('message', (message: ToWorker) => {
    if ('job' in message)
      return void settle(() => handle(message.job as Job, callMain as CallMain<Calls>)).then(send);
    pendingCalls.get(message.call)?.(message.outcome);
    pendingCalls.delete(message.call);
  });
}

/** A caller that has a worker pool repeats the work there. For any other caller, the error is a refusal. */
export class TooLargeForMainThread extends RefusalError {
  constructor(reason = refusal('too-much-to-inspect')) {
    super(reason);
  }
}

/** Returns `limit` on the main thread, and no limit in a worker. */
export function mainThreadLimit(limit: number): number {
  return isMainThread ? limit : Infinity;
}

/** @throws {TooLargeForMainThread} if the caller runs on the main thread, and `size` exceeds `limit` */
export function assertFitsMainThread(size: number, limit: number): void {
  if (size > mainThreadLimit(limit)) throw new TooLargeForMainThread();
}
