// What a runner and the thread in which its task runs say to each other.

import type { VerifiedCheckpoint } from './signed-checkpoint';

/** What the main thread hands over. */
export interface WorkerTask {
  readonly code: Uint8Array;
  readonly name: string;
  readonly args: readonly string[];
  readonly shared: SharedArrayBuffer;
}

/** What the task goes on from. */
export type WorkerState = Pick<VerifiedCheckpoint, 'payload' | 'writer'>;

/** What the thread says; `image` has room for the head of a checkpoint in front. */
export type FromWorker =
  | { readonly type: 'ready' }
  | { readonly type: 'began' }
  | { readonly type: 'checkpoint'; readonly image: Uint8Array; readonly outputBytes: number }
  | { readonly type: 'log'; readonly text: string }
  | { readonly type: 'done'; readonly result: string; readonly outputBytes: number }
  | { readonly type: 'failed'; readonly message: string; readonly stack: string; readonly began: boolean };

/** The task begins, once; is asked to end; or goes on after a checkpoint. */
export type ToWorker = { readonly begin: WorkerState | undefined } | 'abort' | 'go on';
