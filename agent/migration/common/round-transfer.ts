// Memory that is sent ahead of a unit (pre-copy), a round of images at a time: as chunks of named files over
// one stream, written to the target's memory file system. Trusts no file name from outside.
import type { ServerReadableStream, ServiceError } from '@grpc/grpc-js';
import { closeSync, fstatSync, openSync, readdirSync, readSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type {
  ImageChunk,
  ImageChunk__Output,
  Outcome,
  Outcome__Output,
  Refusal,
  TreeRef,
  TreeRef__Output,
} from '../../../proto';
import { refusal } from '../../../proto/errors';
import { createRoundDirectory } from '../../platform/criu/pre-dump-rounds';
import { hasFreeSpaceMargin } from '../../platform/daemon/private-directory';
import type { Peers } from '../../cluster/rpc/peers';
import { refusalIn, describeCallError } from '../../cluster/rpc/peer-client';

const CHUNK_BYTES = 1 << 20; // measured best for grpc-js: fewer messages, still far below the 16 MiB limit
const TRANSFER_TIMEOUT_MS = 300_000;
const SAFE_NAME_PATTERN = /^[A-Za-z0-9_.-]+$/;

/**
 * Sends all files of `directory`: memory of a unit that runs, sent ahead for the `round`th time. Resolves
 * when the target has everything.
 */
export async function sendRound(
  peers: Peers,
  target: number,
  tree: TreeRef,
  directory: string,
  round: number,
): Promise<Refusal | undefined> {
  let reply: (outcome: Refusal | undefined) => void = () => undefined;
  const answered = new Promise<Refusal | undefined>((resolve) => (reply = resolve));
  const stream = peers
    .client(target)
    .transfer(
      { deadline: Date.now() + TRANSFER_TIMEOUT_MS },
      (error: ServiceError | null, outcome?: Outcome__Output) => {
        if (error !== null)
          reply(
            refusal('pre-copy-failed', {
              error: describeCallError(error, peers.name(target), TRANSFER_TIMEOUT_MS),
            }),
          );
        else reply(refusalIn(outcome ?? {}));
      },
    );
  let isAnswered = false; // a target whose disk is full answers in the middle, and takes nothing more
  void answered.then(() => (isAnswered = true));
  const write = async (chunk: ImageChunk): Promise<void> => {
    if (!isAnswered && !stream.write(chunk))
      await Promise.race([answered, new Promise((resolve) => stream.once('drain', resolve))]);
  };
  await write({ tree, file: '', round });
  for (const file of imageFiles(directory)) {
    for (const data of chunksOf(join(directory, file))) await write({ file, data });
  }
  stream.end({ last: true });
  return answered;
}

/** How much `sendRound` sends of a directory. */
export function imageBytes(directory: string): number {
  return imageFiles(directory).reduce((sum, file) => sum + statSync(join(directory, file)).size, 0);
}

function imageFiles(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.name.endsWith('.log'))
    .map((entry) => entry.name);
}

// One at least, so that an empty file arrives. Read synchronously: a chunk from a memory file system takes a
// tenth of a millisecond, a thread of the pool on a busy machine much longer.
function* chunksOf(path: string): Generator<Buffer> {
  const descriptor = openSync(path, 'r');
  try {
    for (let size = CHUNK_BYTES; size === CHUNK_BYTES;) {
      const chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, Math.max(fstatSync(descriptor).size, 1)));
      size = readSync(descriptor, chunk);
      yield chunk.subarray(0, size);
    }
  } finally {
    closeSync(descriptor);
  }
}

/** Receives one round into the directory that `accept` names for the unit (or refuses). */
export async function receiveRound(
  stream: ServerReadableStream<ImageChunk__Output, Outcome>,
  accept: (tree: TreeRef__Output) => string | Refusal,
): Promise<Refusal | undefined> {
  const writer = new ImageWriter();
  try {
    return await receiveInto(writer, stream, accept);
  } finally {
    writer.close();
  }
}

async function receiveInto(
  writer: ImageWriter,
  stream: ServerReadableStream<ImageChunk__Output, Outcome>,
  accept: (tree: TreeRef__Output) => string | Refusal,
): Promise<Refusal | undefined> {
  let directory = '';
  for await (const message of stream) {
    const chunk = message as ImageChunk__Output;
    if (chunk.tree !== null) {
      const accepted = accept(chunk.tree);
      if (typeof accepted !== 'string') return accepted;
      directory = createRoundDirectory(accepted, chunk.round);
    }
    if (chunk.file !== '') writer.write(directory, chunk.file, chunk.data);
    if (chunk.last) return undefined;
  }
  return refusal('images-truncated');
}

/** Keeps the one file that is being written open. */
class ImageWriter {
  private name = '';
  private descriptor = -1;

  write(directory: string, name: string, data: Buffer): void {
    if (directory === '' || !SAFE_NAME_PATTERN.test(name) || name.startsWith('.'))
      throw new Error(`image file name ${JSON.stringify(name)} is not allowed`);
    if (!hasFreeSpaceMargin(directory)) throw new Error('not enough disk space for the images');
    if (name !== this.name) {
      this.close();
      this.descriptor = openSync(join(directory, name), 'w', 0o600);
      this.name = name;
    }
    for (let offset = 0; offset < data.length;) offset += writeSync(this.descriptor, data, offset);
  }

  close(): void {
    if (this.descriptor >= 0) closeSync(this.descriptor);
    this.descriptor = -1;
    this.name = '';
  }
}
