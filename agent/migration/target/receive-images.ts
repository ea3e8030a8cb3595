// The target node's end of a migration's data connection. The helper krg-pages receives the CRIU images and
// the memory pages; this module starts the helper and waits for the data.
import { randomBytes } from 'node:crypto';
import { makePrivateDirectory, removePrivateDirectory } from '../../platform/daemon/private-directory';
import type { TreeRef } from '../protocol/types';
import type { AgentContext } from '../../context';
import { endpointDirectory } from '../../platform/native/dispatcher';
import { encodeControl } from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';
import { createFinalDirectory } from '../../platform/criu/pre-dump-rounds';
import { PagesLink } from '../../platform/native/pages-link';
import { pagesId } from '../../platform/native/native-link';
import type { ArrivedImages, IncomingTree } from './incoming-tree';
import type { TreeManifest } from '../common/tree-manifest';

type Dependencies = Pick<AgentContext, 'config' | 'nativeDirectory' | 'nativeSockets'>;

const LISTEN_TIMEOUT_MS = 5000;
const IMAGES_TIMEOUT_MS = 300_000;
// Applies while the tree is paused for the transfer. Post-copy has no timeout.
const MEMORY_TIMEOUT_MS = 400_000;
const RECONNECT_TIMEOUT_MS = 10_000; // Longer than a brief network outage or a restart of the sender.
const TOKEN_BYTES = 32;
const RANGES_PER_FRAME = 16_384; // an encoded range has at most 30 bytes, and a frame at most 1 MiB

export interface DataListener {
  readonly pages: PagesLink;
  readonly token: string;
}

/**
 * Creates `directory`, and starts krg-pages to listen for the data connection of one migration or checkpoint.
 * Removes `directory` after a failure.
 *
 * @param maxBytes the disk quota for the images of a checkpoint. With a quota, a sender that exceeds
 *   the quota or disconnects cannot connect again.
 * @returns the helper, and the token that the source must present
 */
export async function listenForData(
  agent: Dependencies,
  tree: TreeRef,
  directory: string,
  maxBytes?: number,
): Promise<DataListener> {
  makePrivateDirectory(directory);
  const token = randomBytes(TOKEN_BYTES).toString('hex');
  let started: PagesLink | undefined;
  try {
    const pages = await PagesLink.start(agent, 'fetch', pagesId(tree));
    started = pages;
    const transport = {
      token: Buffer.from(token, 'hex'),
      endpoints: endpointDirectory(agent.config.paths.run),
    };
    const quotaBytes =
      maxBytes === undefined
        ? undefined
        : Math.max(1, Math.floor(Math.min(maxBytes, Number.MAX_SAFE_INTEGER)));
    pages.send(FRAME.listen, encodeControl('PagesListen', { transport, directory, quotaBytes }));
    await pages.until(() => pages.isListening, LISTEN_TIMEOUT_MS, 'krg-pages did not start listening');
    return { pages, token };
  } catch (error) {
    started?.end();
    removePrivateDirectory(directory);
    throw error;
  }
}

/** Waits until all images have arrived, and links them to the pre-copy rounds that the manifest names. */
export async function waitForImages(
  { pages, directory }: IncomingTree,
  { precopyRounds, ...images }: TreeManifest,
): Promise<ArrivedImages> {
  if (pages === undefined) throw new Error('the image transfer was not prepared');
  await pages.until(() => pages.hasReceivedImages, IMAGES_TIMEOUT_MS, 'the images did not arrive');
  createFinalDirectory(directory, precopyRounds);
  return images;
}

/**
 * Tells krg-pages which memory ranges the images omit, and which cgroup to kill if those pages are lost. Call
 * before the restore.
 */
export function announceLazyMemory(
  pages: PagesLink | undefined,
  { lazy }: Pick<ArrivedImages, 'lazy'>,
  cgroup: string,
): void {
  if (pages === undefined || lazy.length === 0) return;
  const ranges = lazy.flatMap((process) =>
    process.ranges.map(({ start, end }) => ({ pid: process.pid, start, end })),
  );
  while (ranges.length > RANGES_PER_FRAME)
    pages.send(FRAME.expect, encodeControl('PagesExpect', { ranges: ranges.splice(0, RANGES_PER_FRAME) }));
  pages.send(FRAME.expect, encodeControl('PagesExpect', { ranges, cgroup }));
}

/**
 * Starts fetching the memory that the images omit. Call once the tree is restored and paused. Resolves
 * immediately for post-copy, and otherwise when all memory has arrived.
 */
export async function fetchLazyMemory(
  pages: PagesLink | undefined,
  { lazy, mode }: Pick<ArrivedImages, 'lazy' | 'mode'>,
): Promise<void> {
  if (pages === undefined || lazy.length === 0) return;
  pages.send(FRAME.beginFill);
  if (mode !== 'postcopy') await waitForAllMemory(pages);
}

// Waits for all memory, and fails if the connection stays down. This timeout is essential if the source is
// unreachable from this node but still reachable from the home node, because no other node would abort the
// migration.
async function waitForAllMemory(pages: PagesLink): Promise<void> {
  const isComplete = (): boolean => pages.completion !== undefined;
  for (const deadlineMs = performance.now() + MEMORY_TIMEOUT_MS; !isComplete();) {
    await pages.until(
      () => isComplete() || !pages.isConnected,
      deadlineMs - performance.now(),
      'the memory pages did not arrive',
    );
    await pages.until(
      () => isComplete() || pages.isConnected,
      RECONNECT_TIMEOUT_MS,
      'the page transfer connection was lost and not reestablished',
    );
  }
}
