// Sends the images and the memory of a frozen process tree from the source node, using the helper krg-pages.
// Opens the tree's memory, tells krg-pages which directory CRIU is writing, and waits until the target has
// all images.
import type { MigrationMode, Refusal, TreeDescription } from '../../../proto';
import { refusal, withContext } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { openMemory, openSender } from '../common/data-link';
import {
  refOfFrozen,
  type FrozenRecord,
  type FrozenTree,
  type FrozenTrees,
  type MemoryHolder,
} from './frozen-trees';
import { readLazyProcesses, type LazyProcess } from '../../platform/criu/lazy-pages';
import { estimateMemory } from '../common/choose-mode';
import type { PagesLink } from '../../platform/native/pages-link';
import { readStatus } from '../../platform/linux/proc/proc';
import { sendManifest, type TreeManifest } from '../common/tree-manifest';
import type { TreeFacts } from '../preflight/tree-facts';

type Dependencies = Pick<
  AgentContext,
  'config' | 'failpoints' | 'identity' | 'journal' | 'nativeDirectory' | 'nativeSockets' | 'peers'
>;

const IMAGES_TIMEOUT_MS = 300_000;
// In copy (stop-and-copy) mode, the least memory that krg-pages sends separately from the images. Below this
// size, sending the memory in the images is faster than making CRIU skip the ranges.
const MIN_LAZY_BYTES = 4 << 20;
// During a user's restore with lazy memory, descriptor 4000 is /dev/userfaultfd (native/guests/shim/user-criu.c). CRIU
// puts its own descriptors just above the highest one of the process.
const MAX_LAZY_DESCRIPTOR = 3800;

/**
 * Selects the lazy memory: the ranges that the images omit and that krg-pages sends separately. Selects
 * nothing after pre-copy, which has already sent most pages, or for a small tree in copy mode. A user's tree
 * with very high descriptor numbers has no lazy memory either.
 */
export async function selectLazyProcesses(
  { files }: Pick<AgentContext, 'files'>,
  { processes, user, highestDescriptor }: Pick<TreeFacts, 'processes' | 'user' | 'highestDescriptor'>,
  mode: MigrationMode,
): Promise<LazyProcess[]> {
  if (user !== 'root' && highestDescriptor > MAX_LAZY_DESCRIPTOR) return [];
  const isWorthwhile =
    mode === 'postcopy' || (mode === 'copy' && estimateMemory(processes).lazyBytes >= MIN_LAZY_BYTES);
  return isWorthwhile
    ? readLazyProcesses(
        files.procMemory,
        processes,
        (outerPid) => (readStatus(outerPid)?.lockedBytes ?? 0) > 0,
      )
    : [];
}

/**
 * Starts streaming the image directory. Call before the dump. The memory is opened now, because the process
 * may later have been replaced by another program, such as the deputy.
 */
export async function beginSending({ record, pages, directory }: FrozenTree): Promise<void> {
  const processes = lazyProcessesOf(record);
  if (pages === undefined) throw new Error('no connection is open for the image transfer');
  if (processes.length > 0) await openMemory(pages, processes);
  pages.sendImages(directory, false);
}

function lazyProcessesOf({ processes }: FrozenRecord): MemoryHolder[] {
  return processes.filter(({ isLazy }) => isLazy).map(refOfFrozen);
}

/**
 * Returns whether krg-pages has died while the target still waits for memory of a dumped, frozen tree. Always
 * false for post-copy, where postcopy-server.ts supervises krg-pages.
 */
export function needsSenderRestart({ record, pages }: FrozenTree): boolean {
  return (
    !record.isPostcopy &&
    lazyProcessesOf(record).length > 0 &&
    pages?.completion === undefined &&
    (pages === undefined || pages.failure !== undefined)
  );
}

/**
 * Starts a new krg-pages for a tree for which `needsSenderRestart` is true. The frozen processes still have
 * the memory.
 */
export async function restartSender(
  agent: Dependencies,
  frozen: FrozenTrees,
  tree: FrozenTree,
): Promise<void> {
  const { pid, comm, data } = tree.record;
  agent.journal.add('error', `krg-pages of ${pid} (${comm}) exited and was restarted`);
  const pages = await openSender(agent, data);
  tree.pages?.detach();
  tree.pages = pages;
  if (frozen.get(pid) !== tree) return pages.end(); // The migration was decided in the meantime.
  await openMemory(pages, lazyProcessesOf(tree.record));
}

/**
 * Completes the transfer after the dump, and sends the manifest.
 *
 * @returns undefined once the target has all images, or the reason for the failure
 */
export async function finishSending(
  agent: Dependencies,
  { record: { pid, migrationId, target, data }, pages, directory }: FrozenTree,
  manifest: TreeManifest<TreeDescription>,
  isSuspension = false,
): Promise<Refusal | undefined> {
  await agent.failpoints.trigger('source-dumped');
  pages?.sendImages(directory, true);
  const checkpointToken = isSuspension ? data.token : '';
  const targetRef = { pid, generation: data.targetGeneration ?? 0, migrationId, checkpointToken };
  const finished = sendManifest(agent.peers, target, targetRef, manifest, IMAGES_TIMEOUT_MS);
  const refusal = await Promise.race([finished, refusalOnTransferFailure(pages)]);
  if (refusal === undefined) await agent.failpoints.trigger('source-sent');
  return refusal === undefined ? undefined : withContext('the images could not be sent', refusal);
}

// Detects a failed sender on this side. The target cannot distinguish a dead sender from a slow sender, and
// the tree would stay frozen until the target times out.
function refusalOnTransferFailure(pages: PagesLink | undefined): Promise<Refusal> {
  return new Promise((resolve) =>
    pages?.onFailure((message) => resolve(refusal('page-transfer-failed', { error: message }))),
  );
}
