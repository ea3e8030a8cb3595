// The files that go with CRIU's images and say what they are of: the unit, which memory is not in them, how
// its streams stand.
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
const MAX_BYTES = 96 << 20; // all streams there can be, full both ways
const CHUNK_BYTES = 1 << 20;

/** How its memory travels. */
export interface TreeMemoryPlan {
  readonly mode: MigrationMode;
  /** Memory that is not in the images. */
  readonly lazy: readonly LazyProcess[];
  /** On how many rounds of memory that was sent ahead the images build. */
  readonly precopyRounds: number;
}

// The description is a message, written as it would be sent.
const { responseSerialize, responseDeserialize } =
  (packageDefinition['krg.Peer'] as ServiceDefinition)['Describe'] ?? {};

/** At the source. `description`: the unit as it was found when it was frozen. */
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

/** Whether these images have such files: of a program at home CRIU's are enough. */
export function hasManifest(directory: string): boolean {
  return existsSync(join(directory, MEMORY_FILE));
}

/** Changes on how many rounds the images build. */
export function writePrecopyRounds(directory: string, precopyRounds: number): void {
  const file = join(directory, MEMORY_FILE);
  const plan = JSON.parse(readImage(file, MAX_BYTES).toString()) as TreeMemoryPlan;
  writeFileSync(file, JSON.stringify({ ...plan, precopyRounds }));
}

/** At the target. Throws when a file is missing or is none of these. */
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

// krg-pages is told them as text.
function coerceToNumbers({ pid, ranges }: LazyProcess): LazyProcess {
  return {
    pid: Number(pid),
    ranges: ranges.map(({ start, end }) => ({ start: Number(start), end: Number(end) })),
  };
}

/**
 * The stream state that came along; undefined when the unit came from its home. Throws for any other frames: a shim,
 * which is root's, does what they say.
 */
export function readStreams(directory: string): Buffer | undefined {
  const file = join(directory, STREAMS_FILE);
  if (!existsSync(file)) return undefined; // it has streams only once it was away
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
