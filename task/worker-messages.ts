// The messages between the two threads of a task's process: the main thread (execution.ts) and the worker
// thread that runs the user's code (worker-main.ts).

import type { VerifiedCheckpoint } from './signed-checkpoint';

/** The `workerData` that the main thread passes to the worker thread. */
export interface WorkerTask {
  readonly code: Uint8Array;
  readonly name: string;
  readonly args: readonly string[];
  readonly shared: SharedArrayBuffer;
}

/** The verified state from which the task resumes. */
export type WorkerState = Pick<VerifiedCheckpoint, 'payload' | 'writer'>;

/**
 * Messages from the worker thread. `image` is the serialized state, preceded by space for the checkpoint's
 * header.
 */
export type FromWorker =
  | { readonly type: 'ready' }
  | { readonly type: 'began' }
  | { readonly type: 'checkpoint'; readonly image: Uint8Array; readonly outputBytes: number }
  | { readonly type: 'log'; readonly text: string }
  | { readonly type: 'done'; readonly result: string; readonly outputBytes: number }
  | { readonly type: 'failed'; readonly message: string; readonly stack: string; readonly began: boolean };

/** Messages to the worker thread: start the task (once), abort the task, or resume after a checkpoint. */
export type ToWorker = { readonly begin: WorkerState | undefined } | 'abort' | 'go on';
