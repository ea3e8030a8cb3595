// The wire of krgrun --task to the agent: hands over a task and hears of it until it ends.
import * as grpc from '@grpc/grpc-js';
import {
  packageDefinition,
  type TaskChunk,
  type TaskChunk__Output,
  type TaskPackage,
  type TaskStart,
} from '../../../proto';
import type { TaskCheckpoints } from './task-checkpoints';
import type { Terminal } from '../../in-agent/command';

const PART_BYTES = 1 << 19; // half of what the agent's socket takes at once

/** A task that was handed over. */
export type TaskStream = grpc.ClientDuplexStream<TaskChunk, TaskChunk__Output>;

/** What is handed over; `state` is a sealed one to go on from. */
export interface TaskLaunch {
  readonly start: TaskStart;
  readonly code: Buffer;
  readonly state: Buffer | undefined;
}

/**
 * Hands a task over; what becomes of it comes as messages of the stream, of which the last is done, failed,
 * ended or refused.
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

/** Has the states that come written to disk, until the task has returned. */
export function persistCheckpoints(
  stream: TaskStream,
  checkpoints: TaskCheckpoints,
  terminal: Terminal,
): void {
  let parts: Buffer[] = [];
  let hasFailed = false;
  const save = (): void => {
    try {
      checkpoints.save(parts);
      hasFailed = false;
    } catch (error) {
      if (!hasFailed)
        // once, for the next one comes soon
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

function send(stream: TaskStream, chunk: TaskChunk, data: Buffer): void {
  let at = 0;
  for (; data.length - at > PART_BYTES; at += PART_BYTES)
    stream.write({ data: data.subarray(at, at + PART_BYTES), more: true });
  stream.write({ ...chunk, data: data.subarray(at) });
}
