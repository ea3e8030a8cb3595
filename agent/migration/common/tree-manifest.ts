// Reads and writes the manifest: the files that krg adds to the CRIU images of a process tree. The manifest
// holds the tree's description, the memory ranges that the images omit, and the state of the tree's relayed
// streams. The source node writes the files, and the target node reads them.
import type { ServiceDefinition } from '@grpc/grpc-js';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  packageDefinition,
  type DescribeReply,
  type DescribeReply__Output,
  type MigrationMode,
  type TreeDescription,
  type TreeDescription__Output,
} from '../../../proto';
import { validateMessage } from '../../../proto/validate';
import { readImage } from '../../platform/criu/image-format';
import type { LazyProcess } from '../../platform/criu/lazy-pages';
import { FRAME, FrameReader } from '../../platform/native/frames';

const DESCRIPTION_FILE = 'krg-unit';
const MEMORY_FILE = 'krg-memory';
const STREAMS_FILE = 'krg-streams';
const MAX_BYTES = 96 << 20; // enough for the maximum number of streams, with full buffers in both directions
const CHUNK_BYTES = 1 << 20;

/** How the tree's memory is transferred. */
export interface TreeMemoryPlan {
  readonly mode: MigrationMode;
  /** The memory ranges that the images omit and that krg-pages transfers separately. */
  readonly lazy: readonly LazyProcess[];
  /** The number of pre-copy rounds that the images depend on. */
  readonly precopyRounds: number;
}

// The description is stored in the protobuf encoding of the Describe RPC's reply.
const { responseSerialize, responseDeserialize } =
  (packageDefinition['krg.Peer'] as ServiceDefinition)['Describe'] ?? {};

/**
 * Writes the manifest into the image directory, on the source node.
 *
 * @param description the tree as inspected after the freeze
 * @param streams STATE frames from the tree's shim, or undefined if the tree has no shim
 */
export function writeManifest(
  directory: string,
  description: TreeDescription,
  plan: TreeMemoryPlan,
  streams: Buffer | undefined,
): void {
  const reply: DescribeReply = { description };
  writeFileSync(join(directory, DESCRIPTION_FILE), responseSerialize?.(reply) ?? '');
  writeFileSync(join(directory, MEMORY_FILE), JSON.stringify(plan));
  if (streams !== undefined) writeFileSync(join(directory, STREAMS_FILE), streams);
}

/**
 * Returns whether the images have a manifest. A checkpoint taken on the home node needs only CRIU's own
 * files.
 */
export function hasManifest(directory: string): boolean {
  return existsSync(join(directory, MEMORY_FILE));
}

/** Updates the number of pre-copy rounds in an existing manifest. */
export function writePrecopyRounds(directory: string, precopyRounds: number): void {
  const file = join(directory, MEMORY_FILE);
  const plan = JSON.parse(readImage(file, MAX_BYTES).toString()) as TreeMemoryPlan;
  writeFileSync(file, JSON.stringify({ ...plan, precopyRounds }));
}

/**
 * Reads the tree's description and memory plan, on the target node.
 *
 * @throws if a manifest file is missing or invalid
 */
export function readManifest(
  directory: string,
): TreeMemoryPlan & { readonly description: TreeDescription__Output } {
  const { description } = responseDeserialize?.(
    readImage(join(directory, DESCRIPTION_FILE)),
  ) as DescribeReply__Output;
  if (description === null) throw new Error('the images contain no description of the process tree');
  const validationError = validateMessage('TreeDescription', description);
  if (validationError !== undefined)
    throw new Error(`invalid process tree description in the images: ${validationError}`);
  const plan = JSON.parse(readImage(join(directory, MEMORY_FILE), MAX_BYTES).toString()) as TreeMemoryPlan;
  return {
    ...plan,
    precopyRounds: Number(plan.precopyRounds),
    lazy: plan.lazy.map(coerceToNumbers),
    description,
  };
}

// The values come from another node and are later passed to krg-pages as text, so they must not contain
// anything but numbers.
function coerceToNumbers({ pid, ranges }: LazyProcess): LazyProcess {
  return {
    pid: Number(pid),
    ranges: ranges.map(({ start, end }) => ({ start: Number(start), end: Number(end) })),
  };
}

/**
 * Reads the stream state that the source's shim saved. The shim is the tree's parent on a remote node, and
 * relays the tree's streams.
 *
 * @returns the STATE frames, or undefined if the tree came from its home node and had no shim
 * @throws if the file has any other frame type. The new shim runs as root and would obey such frames.
 */
export function readStreams(directory: string): Buffer | undefined {
  const file = join(directory, STREAMS_FILE);
  if (!existsSync(file)) return undefined;
  const streams = readImage(file, MAX_BYTES);
  const reader = new FrameReader();
  const states: Buffer[] = [];
  for (let offset = 0; offset < streams.length; offset += CHUNK_BYTES) {
    const frames = reader.push(streams.subarray(offset, offset + CHUNK_BYTES));
    if (frames.some(({ type }) => type !== FRAME.state))
      throw new Error('invalid stream state in the images: unexpected frame type');
    states.push(Buffer.concat(frames.flatMap(({ pieces }) => pieces)));
  }
  return Buffer.concat(states);
}
