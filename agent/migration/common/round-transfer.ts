// Transfers pre-copy rounds from the source node to the target node. A round is a directory of image files
// with the memory of a process tree that is still running. The files travel as named chunks over one gRPC
// stream, and the target writes them to its tmpfs. The receiver validates every file name.
import type { ServerReadableStream, ServiceError } from '@grpc/grpc-js';
import { closeSync, fstatSync, openSync, readdirSync, readSync, lstatSync, writeSync } from 'node:fs';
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
import { hasFreeSpaceMargin, readNames } from '../../platform/daemon/private-directory';
import type { Peers } from '../../cluster/rpc/peers';
import { refusalIn, describeCallError } from '../../cluster/rpc/peer-client';

// The best size measured for grpc-js: few messages, and still far below the 16 MiB message limit.
const CHUNK_BYTES = 1 << 20;
const TRANSFER_TIMEOUT_MS = 300_000;
const MAX_FILES_PER_ROUND = 16_384; // a round has two or three files per process
const MAX_MEASURED_FILES = 2048;
const SAFE_NAME_PATTERN = /^[A-Za-z0-9_.-]+$/;

/**
 * Sends the image files in `directory` to the target as pre-copy round number `round`.
 *
 * @returns undefined once the target has received all files, or the reason for the failure
 */
export async function sendRound(
  peers: Peers,
  target: number,
  tree: TreeRef,
  directory: string,
  round: number,
): Promise<Refusal | undefined> {
  const { promise: answered, resolve: reply } = Promise.withResolvers<Refusal | undefined>();
  const stream = peers
    .client(target)
    .transfer(
      { deadline: Date.now() + TRANSFER_TIMEOUT_MS },
      (error: ServiceError | null, outcome?: Outcome__Output) => {
        if (error !== null)
          reply(
            refusal('pre-copy-failed', {
              error: describeCallError(error, peers.route(target), TRANSFER_TIMEOUT_MS),
            }),
          );
        else reply(refusalIn(outcome ?? {}));
      },
    );
  // A target whose disk is full replies in mid-stream and stops reading. The loop must then neither wait for
  // 'drain' nor read the remaining files, which would never yield to the event loop.
  let isAnswered = false;
  void answered.then(() => (isAnswered = true));
  for (const chunk of chunksOfRound(tree, directory, round)) {
    if (!stream.write(chunk))
      await Promise.race([answered, new Promise((resolve) => stream.once('drain', resolve))]);
    if (!isAnswered) continue;
    stream.cancel();
    return (
      (await answered) ?? refusal('pre-copy-failed', { error: 'the target replied before the last file' })
    );
  }
  stream.end({ last: true });
  return answered;
}

function* chunksOfRound(tree: TreeRef, directory: string, round: number): Generator<ImageChunk> {
  yield { tree, file: '', round };
  for (const file of imageFiles(directory))
    for (const data of chunksOf(join(directory, file))) yield { file, data };
}

/**
 * Returns the number of bytes that `sendRound` sends for a directory. The result is too low for a directory with
 * thousands of files, because another node can choose that number.
 */
export function imageBytes(directory: string): number {
  return readNames(directory, MAX_MEASURED_FILES)
    .filter((name) => !name.endsWith('.log'))
    .map((name) => lstatSync(join(directory, name), { throwIfNoEntry: false }))
    .reduce((sum, file) => sum + (file?.isFile() === true ? file.size : 0), 0);
}

function imageFiles(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.name.endsWith('.log'))
    .map((entry) => entry.name);
}

// Yields at least one chunk, so that the receiver also creates empty files. Reads synchronously, because
// reading a chunk from tmpfs takes 0.1 ms, whereas waiting for the libuv thread pool takes much longer on a
// busy machine.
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

/**
 * Receives one pre-copy round on the target node.
 *
 * @param accept returns the tree's image directory, or a refusal if the tree is not expected. Called for
 *   every chunk, because a stream can outlive its migration, and a later tree can get the same directory.
 * @returns undefined if the round is complete, or the reason for the failure
 */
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
  let tree: TreeRef__Output | null = null;
  for await (const message of stream) {
    const chunk = message as ImageChunk__Output;
    if (tree !== null && chunk.tree !== null) throw new Error('a stream may start only one round');
    tree ??= chunk.tree;
    const accepted = tree === null ? '' : accept(tree);
    if (typeof accepted !== 'string') return accepted;
    if (chunk.tree !== null) directory = createRoundDirectory(accepted, chunk.round);
    if (chunk.file !== '') writer.write(directory, chunk.file, chunk.data);
    if (chunk.last) return undefined;
  }
  return refusal('images-truncated');
}

/** Writes received chunks to image files, and keeps the current file open between chunks. */
class ImageWriter {
  private name = '';
  private descriptor = -1;
  private fileCount = 0;

  write(directory: string, name: string, data: Buffer): void {
    if (directory === '' || !SAFE_NAME_PATTERN.test(name) || name.startsWith('.'))
      throw new Error(`image file name ${JSON.stringify(name)} is not allowed`);
    if (!hasFreeSpaceMargin(directory)) throw new Error('not enough disk space for the images');
    if (name !== this.name) {
      this.close();
      if (++this.fileCount > MAX_FILES_PER_ROUND) throw new Error('the round has too many image files');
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
