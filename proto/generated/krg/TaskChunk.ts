// Original file: proto/task.proto

import type { TaskStart as _krg_TaskStart, TaskStart__Output as _krg_TaskStart__Output } from '../krg/TaskStart';
import type { Long } from '@grpc/proto-loader';

/**
 * `kind` says what it is; agent/tasks/task-messages.ts lists the kinds and which fields each has.
 */
export interface TaskChunk {
  'kind'?: (string);
  'data'?: (Buffer | Uint8Array | string);
  /**
   * `data` goes on in the next message, which has the rest of this one too
   */
  'more'?: (boolean);
  'start'?: (_krg_TaskStart | null);
  'text'?: (string);
  'stop'?: (boolean);
  /**
   * SIGTERM
   */
  'signal'?: (string);
  'figure'?: (number | string);
  /**
   * of a checkpoint: all the task had written until then
   */
  'outputBytes'?: (number | string | Long);
  'cpuMs'?: (number | string | Long);
  'rssBytes'?: (number | string | Long);
  /**
   * one of REFUSAL_KINDS (proto/errors.ts)
   */
  'refusalKind'?: (string);
  /**
   * a key of REFUSALS (proto/refusals/), or empty
   */
  'refusalCode'?: (string);
}

/**
 * `kind` says what it is; agent/tasks/task-messages.ts lists the kinds and which fields each has.
 */
export interface TaskChunk__Output {
  'kind': (string);
  'data': (Buffer);
  /**
   * `data` goes on in the next message, which has the rest of this one too
   */
  'more': (boolean);
  'start': (_krg_TaskStart__Output | null);
  'text': (string);
  'stop': (boolean);
  /**
   * SIGTERM
   */
  'signal': (string);
  'figure': (number);
  /**
   * of a checkpoint: all the task had written until then
   */
  'outputBytes': (number);
  'cpuMs': (number);
  'rssBytes': (number);
  /**
   * one of REFUSAL_KINDS (proto/errors.ts)
   */
  'refusalKind': (string);
  /**
   * a key of REFUSALS (proto/refusals/), or empty
   */
  'refusalCode': (string);
}
