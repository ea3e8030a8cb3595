// The target's end of a move's data connection: images and memory as krg-pages brings them.
import { randomBytes } from 'node:crypto';
import { makePrivateDirectory } from '../../platform/daemon/private-directory';
import type { TreeRef } from '../protocol/types';
import type { AgentContext } from '../../context';
import { resolveAddress } from '../../cluster/rpc/numeric-address';
import { tlsArgumentsFor } from '../common/data-link';
import { FRAME } from '../../platform/native/frames';
import { createFinalDirectory } from '../../platform/criu/pre-dump-rounds';
import { expectedRanges } from '../../platform/criu/lazy-pages';
import { PagesLink } from '../../platform/native/pages-link';
import { pagesId } from '../../platform/native/native-link';
import type { ArrivedImages, IncomingTree } from './incoming-tree';
import { readManifest } from '../common/tree-manifest';

type Dependencies = Pick<AgentContext, 'config' | 'identity' | 'nativeDirectory' | 'nativeSockets' | 'peers'>;

const LISTEN_TIMEOUT_MS = 5000;
const IMAGES_TIMEOUT_MS = 300_000;
const MEMORY_TIMEOUT_MS = 400_000; // of a unit that is held meanwhile; post-copy has none
const RECONNECT_TIMEOUT_MS = 10_000; // a link that heals, and a sender that is started again, are back sooner
const TOKEN_BYTES = 32;

export interface DataListener {
  readonly pages: PagesLink;
  readonly port: number;
  readonly token: string;
}

/**
 * Waits for the one connection of a move; the directory is made for what comes. `mostBytes`: the images are to be
 * kept, and there is no more room; whoever sends more, or breaks off, is not heard again.
 */
export async function listenForData(
  agent: Dependencies,
  tree: TreeRef,
  source: number,
  directory: string,
  maxBytes?: number,
): Promise<DataListener> {
  makePrivateDirectory(directory);
  const address = await resolveAddress(agent.peers.self.address);
  const token = randomBytes(TOKEN_BYTES).toString('hex');
  const pages = await PagesLink.start(agent, 'fetch', pagesId(tree));
  try {
    pages.send(FRAME.listen, [
      `directory=${directory}`,
      `token=${token}`,
      `address=${address}`,
      ...(maxBytes === undefined ? [] : [`quota=${Math.max(1, Math.floor(maxBytes))}`]),
      ...tlsArgumentsFor(agent, source),
    ]);
    await pages.until(() => pages.port !== undefined, LISTEN_TIMEOUT_MS, 'krg-pages did not start listening');
    return { pages, port: pages.port ?? 0, token };
  } catch (error) {
    pages.end();
    throw error;
  }
}

/** Resolves when all images are there, with what they are of and how its memory goes. */
export async function waitForImages({ pages, directory }: IncomingTree): Promise<ArrivedImages> {
  if (pages === undefined) throw new Error('the image transfer was not prepared');
  await pages.until(() => pages.hasArrived, IMAGES_TIMEOUT_MS, 'the images did not arrive');
  const { description, mode, lazy, precopyRounds } = readManifest(directory);
  createFinalDirectory(directory, precopyRounds);
  return { description, mode, lazy };
}

/** Before CRIU restores: which memory it does not find in the images, and what must not run on without it. */
export function announceLazyMemory(
  pages: PagesLink | undefined,
  { lazy }: Pick<ArrivedImages, 'lazy'>,
  cgroup: string,
): void {
  if (lazy.length > 0) pages?.sendList(FRAME.expect, expectedRanges(lazy), [`cgroup=${cgroup}`, 'end=1']);
}

/**
 * The unit is restored and held: its memory comes from now on. In every mode but post-copy this resolves when
 * all of it is there.
 */
export async function fetchLazyMemory(
  pages: PagesLink | undefined,
  { lazy, mode }: Pick<ArrivedImages, 'lazy' | 'mode'>,
): Promise<void> {
  if (pages === undefined || lazy.length === 0) return;
  pages.send(FRAME.beginFill);
  if (mode !== 'postcopy') await waitForAllMemory(pages);
}

// Nobody else ends the waiting for a source that is out of reach from here but not from the home.
async function waitForAllMemory(pages: PagesLink): Promise<void> {
  const isComplete = (): boolean => pages.completion !== undefined;
  for (const deadlineMs = performance.now() + MEMORY_TIMEOUT_MS; !isComplete();) {
    await pages.until(
      () => isComplete() || !pages.isLinked,
      deadlineMs - performance.now(),
      'the memory pages did not arrive',
    );
    await pages.until(
      () => isComplete() || pages.isLinked,
      RECONNECT_TIMEOUT_MS,
      'the page transfer connection was lost and not reestablished',
    );
  }
}
