// Sends, receives and stores the manifest: krg's own data about a dumped process tree. The manifest holds the
// tree's description, the memory ranges that the images omit, and the state of the tree's relayed streams.
// Root acts on the manifest, so the manifest travels in the FinishTransfer RPC and never among the images,
// which a user's CRIU may have written.
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type {
  MigrationMode,
  Refusal,
  TransferEnd,
  TransferEnd__Output,
  TreeDescription,
  TreeDescription__Output,
} from '../../../proto';
import { refusalOfResult } from '../../cluster/rpc/peer-client';
import type { Peers } from '../../cluster/rpc/peers';
import type { LazyProcess } from '../../platform/criu/lazy-pages';
import { FrameReader, isStateFrame } from '../../platform/wire/frames';
import type { HeldIdentity } from '../preflight/replaced-files';

const STORE_DIRECTORY = 'tree'; // a subdirectory of a checkpoint is never sent or received as an image
const DESCRIPTION_FILE = 'description.json';
const STREAMS_FILE = 'streams';
// Enough for the maximum number of streams, each with a full window in one direction.
const MAX_STREAMS_BYTES = 96 << 20;
// A shim sends at most one frame per 400 kB, plus a few for each of its 64 channels (native/guests/shim/channel-ends.c).
const MAX_STREAMS_FRAMES = 1024;
const CHUNK_BYTES = 1 << 20; // half the size limit of the request
const MODES: readonly MigrationMode[] = ['copy', 'postcopy', 'precopy'];

/** A manifest as received or stored. A sender may omit fields of the description that have default values. */
export interface TreeManifest<Description = TreeDescription__Output> {
  /** The tree as inspected after the freeze. */
  readonly description: Description;
  readonly mode: MigrationMode;
  /** The memory ranges that the images omit and that krg-pages transfers separately. */
  readonly lazy: readonly LazyProcess[];
  /** The number of pre-copy rounds that the images depend on. */
  readonly precopyRounds: number;
  /** STATE frames from the tree's shim, its parent on a remote node. Empty if the tree has no shim. */
  readonly streams: Buffer;
  /** The files that the frozen tree of a migration uses on homefs; see replaced-files.ts. */
  readonly heldFiles?: readonly HeldIdentity[];
}

/**
 * Sends the manifest to the node that receives the images. One call suffices unless the streams hold more
 * than 1 MiB.
 *
 * @param transfer identifies the migration, or the checkpoint by its token
 * @returns undefined once the node has accepted the manifest, or the reason for the failure
 */
export async function sendManifest(
  peers: Pick<Peers, 'call'>,
  node: number,
  transfer: Omit<TransferEnd, 'streams' | 'manifest'>,
  { streams, lazy, heldFiles = [], ...rest }: TreeManifest<TreeDescription>,
  timeoutMs: number,
): Promise<Refusal | undefined> {
  const manifest = {
    ...rest,
    heldFiles: [...heldFiles],
    lazy: lazy.map(({ pid, ranges }) => ({ pid, ranges: [...ranges] })),
  };
  for (let offset = 0; ; offset += CHUNK_BYTES) {
    const isLast = offset + CHUNK_BYTES >= streams.length;
    const part = {
      ...transfer,
      streams: streams.subarray(offset, offset + CHUNK_BYTES),
      manifest: isLast ? manifest : null,
    };
    const refusal = refusalOfResult(await peers.call(node, 'FinishTransfer', part, timeoutMs));
    if (isLast || refusal !== undefined) return refusal;
  }
}

/** Assembles one manifest from the FinishTransfer requests of a migration or checkpoint. */
export class ManifestReceiver {
  private readonly reader = new FrameReader();
  private readonly states: Buffer[] = [];
  private streamsBytes = 0;
  private received: TreeManifest | undefined;

  /** The manifest, or undefined until the last request has arrived. */
  get manifest(): TreeManifest | undefined {
    return this.received;
  }

  /**
   * Adds a request. Ignores requests after the last one.
   *
   * @throws if the request is invalid, or if the streams hold a frame other than STATE. The new shim would
   *   obey such a frame.
   */
  add({ streams, manifest }: Pick<TransferEnd__Output, 'streams' | 'manifest'>): void {
    if (this.received !== undefined) return;
    this.addStreams(streams);
    if (manifest === null) return;
    const { description, lazy, precopyRounds, heldFiles } = manifest;
    const mode = MODES.find((candidate) => candidate === manifest.mode);
    if (description === null || mode === undefined)
      throw new Error('the manifest lacks the description of the process tree or the transfer mode');
    this.received = {
      description,
      mode,
      lazy,
      precopyRounds,
      heldFiles,
      streams: Buffer.concat(this.states.splice(0)),
    };
  }

  private addStreams(chunk: Buffer): void {
    if (chunk.length === 0) return;
    this.streamsBytes += chunk.length;
    if (this.streamsBytes > MAX_STREAMS_BYTES)
      throw new Error(`the stream state exceeds the size limit of ${MAX_STREAMS_BYTES} bytes`);
    const frames = this.reader.push(chunk);
    if (!frames.every(isStateFrame))
      throw new Error('invalid stream state in the manifest: unexpected frame type');
    if (this.states.length + frames.length > MAX_STREAMS_FRAMES)
      throw new Error(`invalid stream state in the manifest: more than ${MAX_STREAMS_FRAMES} frames`);
    for (const { pieces } of frames) this.states.push(Buffer.concat(pieces));
  }
}

/** Adds a checked manifest to a checkpoint that the home node has received. */
export async function storeManifest(
  checkpoint: string,
  { streams, description, mode, lazy, precopyRounds }: TreeManifest,
): Promise<void> {
  const directory = join(checkpoint, STORE_DIRECTORY);
  await mkdir(directory, { mode: 0o700 });
  await writeFile(
    join(directory, DESCRIPTION_FILE),
    JSON.stringify({ description, mode, lazy, precopyRounds }),
    { mode: 0o600 },
  );
  if (streams.length > 0) await writeFile(join(directory, STREAMS_FILE), streams, { mode: 0o600 });
}

/**
 * Reads the description from a checkpoint that `storeManifest` has completed.
 *
 * @throws with the code ENOENT if the checkpoint is missing, or was not received from a node
 */
export function readStoredDescription(checkpoint: string): TreeDescription__Output {
  return readStoredFields(checkpoint).description;
}

/** Reads the whole manifest from a checkpoint. Throws like `readStoredDescription`. */
export function readStoredManifest(checkpoint: string): TreeManifest {
  const file = join(checkpoint, STORE_DIRECTORY, STREAMS_FILE);
  return {
    ...readStoredFields(checkpoint),
    streams: existsSync(file) ? readFileSync(file) : Buffer.alloc(0),
  };
}

function readStoredFields(checkpoint: string): Omit<TreeManifest, 'streams'> {
  const text = readFileSync(join(checkpoint, STORE_DIRECTORY, DESCRIPTION_FILE), 'utf8');
  return JSON.parse(text) as Omit<TreeManifest, 'streams'>;
}
