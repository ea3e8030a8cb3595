// The gRPC client with which `krgrun --task` submits a task (a migratable JavaScript program) to the local
// agent and receives the task's events until the task ends.
import * as grpc from '@grpc/grpc-js';
import {
  packageDefinition,
  type TaskChunk,
  type TaskChunk__Output,
  type TaskPackage,
  type TaskStart,
} from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import { HEADER_BYTES, relabelCheckpoint, verifyHeader } from '../../../task/signed-checkpoint';
import type { TaskCheckpoints } from './task-checkpoints';
import type { Terminal } from '../../in-agent/command';

const PART_BYTES = 1 << 19; // half of the largest message that the agent accepts

/** The bidirectional stream of a submitted task. */
export type TaskStream = grpc.ClientDuplexStream<TaskChunk, TaskChunk__Output>;

/** The data that starts a task. `state` is a signed checkpoint to resume from, if any. */
export interface TaskLaunch {
  readonly start: TaskStart;
  readonly code: Buffer;
  readonly state: Buffer | undefined;
}

/**
 * Submits a task and returns the stream of its events. The last event has the kind `done`, `failed`, `ended`
 * or `refused`.
 */
export function launchTask(socketPath: string, { start, code, state }: TaskLaunch): TaskStream {
  const service = grpc.loadPackageDefinition(packageDefinition) as unknown as TaskPackage;
  const client = new service.krg.Tasks(`unix:${socketPath}`, grpc.credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
    'grpc.service_config_disable_resolution': 1,
  });
  const stream = client.launch();
  if (state !== undefined) send(stream, { kind: 'state' }, state);
  send(stream, { kind: 'launch', start }, code);
  stream.once('status', () => client.close());
  return stream;
}

/**
 * Writes each checkpoint that arrives on the stream to disk, and deletes the checkpoint when the task
 * completes successfully.
 */
export function persistCheckpoints(
  stream: TaskStream,
  checkpoints: TaskCheckpoints,
  sourceHash: string,
  terminal: Terminal,
): void {
  let parts: Buffer[] = [];
  let hasFailed = false;
  const save = (): void => {
    try {
      checkpoints.save(withSourceHash(parts, checkpoints.key, sourceHash));
      hasFailed = false;
    } catch (error) {
      if (!hasFailed)
        // Report only the first of consecutive failures, because checkpoints arrive frequently.
        terminal.printError(
          `cannot write the checkpoint, so the one on disk is stale: ${(error as Error).message}`,
        );
      hasFailed = true;
    }
  };
  stream.on('data', ({ kind, data, more }: TaskChunk__Output) => {
    parts.push(data);
    if (more) return;
    if (kind === 'checkpoint') save();
    if (kind === 'done') checkpoints.remove();
    parts = [];
  });
}

// Adds the task's lasting identity to the header (see task-resume.ts), without copying the state.
function withSourceHash(parts: readonly Buffer[], key: Buffer, sourceHash: string): Buffer[] {
  const header = Buffer.concat(parts, HEADER_BYTES);
  const hashes = verifyHeader(header, key);
  if (!hashes.ok) throw new Error(formatRefusal(hashes.error));
  let offset = 0;
  const state = parts.map((part) => {
    const headerBytes = Math.max(0, HEADER_BYTES - offset);
    offset += part.length;
    return part.subarray(headerBytes);
  });
  return [relabelCheckpoint(header, key, { ...hashes.value, sourceHash }), ...state];
}

function send(stream: TaskStream, chunk: TaskChunk, data: Buffer): void {
  let at = 0;
  for (; data.length - at > PART_BYTES; at += PART_BYTES)
    stream.write({ data: data.subarray(at, at + PART_BYTES), more: true });
  stream.write({ ...chunk, data: data.subarray(at) });
}
