// Edits a tree's CRIU images for the restore, on the target node. An untrusted node can forge images that take
// minutes to parse, so the images of a tainted tree are edited in a worker thread unless they are small.
import { join } from 'node:path';
import { refusal, type Refusal } from '../../../proto/errors';
import { readImage } from '../../platform/criu/image-format';
import { renameGhosts, type FileView } from '../../platform/criu/image-ghosts';
import { markPrograms } from '../../platform/criu/image-programs';
import { findClaimedPid, joinShimSession } from '../../platform/criu/image-sessions';
import { prepareImagesForUser } from '../../platform/criu/unprivileged-images';
import { listFilesUpTo } from '../../platform/daemon/private-directory';
import { WorkerPool } from '../../platform/daemon/worker-pool';
import { startPayload, type ShimPlan } from './shim';

// Enough for a tree with dozens of threads. Starting a worker would add to the downtime of such a tree.
const MAX_INLINE_BYTES = 256 << 10;
const MAX_INLINE_FILES = 512;
const PAGES_PATTERN = /\/pages-\d+\.img$/; // never parsed
const WORKER_TIMEOUT_MS = 60_000;

// By source node. A node can send all its guests at once, and a worker's heap counts against no user's limit.
const workers = new WorkerPool<ImageJob, PreparedImages>({
  script: join(__dirname, 'prepare-images-main.js'),
  timeoutMs: WORKER_TIMEOUT_MS,
  idleMs: 0,
  limitError: (limit) => new Error(`editing the images took more than ${limit}`),
});

export interface ImageJob {
  readonly plan: ShimPlan;
  /** Whether krg-pages supplies memory that the images omit. */
  readonly isLazy: boolean;
  /** The PIDs that the restore must leave free for other trees. */
  readonly foreignPids: readonly number[];
}

/** The payload of the shim's START frame, or the reason why the user may not restore the images. */
export type PreparedImages = { readonly start: Uint8Array } | { readonly refusal: Refusal };

/** Edits the images in the calling thread. Throws if an image is malformed. */
export async function editImages({ plan, isLazy, foreignPids }: ImageJob): Promise<PreparedImages> {
  const { description, directory, owner } = plan;
  const user = owner.kind === 'user' ? owner.credentials : 'root';
  const ghostRefusal = await renameGhosts(directory, user, fileViewOf(plan));
  if (ghostRefusal !== undefined) return { refusal: ghostRefusal };
  if (description.shimPid > 0 && !description.keepsSession) joinShimSession(directory, description.shimPid);
  if (foreignPids.length > 0) {
    const claimedPid = findClaimedPid(readImage(join(directory, 'pstree.img')), new Set(foreignPids));
    if (claimedPid !== undefined)
      return { refusal: refusal('foreign-pid-claimed', { pid: plan.pid, claimedPid }) };
  }
  const start = startPayload(plan, isLazy);
  if (user !== 'root') prepareImagesForUser(directory, user);
  markPrograms(directory);
  return { start };
}

/**
 * Edits the images, without blocking the main thread for long if the tree is tainted.
 *
 * @param source the node that sent the images. Each node has one worker at a time.
 * @param isAborted returns whether the migration has been rolled back, which stops the worker
 * @throws if an image is malformed, or the worker exceeds its time or memory
 */
export function prepareImages(
  job: ImageJob,
  source: number,
  isAborted: () => boolean,
): Promise<PreparedImages> {
  const { isFromUntrusted = false, directory } = job.plan;
  if (!isFromUntrusted || areImagesSmall(directory)) return editImages(job);
  // An aborted migration also stops waiting for its turn, because the rollback waits for the restore.
  const whyCanceled = (): Error | undefined =>
    isAborted() ? new Error('the migration was aborted') : undefined;
  return workers.run(source, { build: () => job, calls: {}, whyCanceled });
}

function fileViewOf({ sandbox, isOnUntrusted }: ShimPlan): FileView {
  if (sandbox?.hasFiles !== true) return 'local';
  return sandbox.isConfined === true || isOnUntrusted === true ? 'restricted' : 'served';
}

function areImagesSmall(directory: string): boolean {
  const parsed = listFilesUpTo(directory, MAX_INLINE_FILES)?.filter(({ path }) => !PAGES_PATTERN.test(path));
  return parsed !== undefined && parsed.reduce((sum, { size }) => sum + size, 0) <= MAX_INLINE_BYTES;
}
