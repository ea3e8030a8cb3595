// A migration source that reads a process tree from the images of its suspension (tree-suspension.ts). Unlike a
// checkpoint, the images are the tree's latest state, so nothing is rolled back. Runs on the home node.
import { join } from 'node:path';
import {
  ok,
  type DumpReply__Output,
  type PrepareReply__Output,
  type TreeDescription__Output,
} from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import { userOf } from '../../../proto/owner';
import type { AgentContext } from '../../context';
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import type { SuspensionRecord } from '../../platform/daemon/record-store';
import { readUptimeMs } from '../../platform/linux/proc/proc';
import { pagesId } from '../../platform/native/native-link';
import type { PagesLink } from '../../platform/native/pages-link';
import { connectSender, openMemory } from '../common/data-link';
import { memoryFileName } from '../common/suspended-images';
import { readStoredManifest, sendManifest, type TreeManifest } from '../common/tree-manifest';
import type { MigrationPlan } from '../protocol/home-record';
import { rejectOnTransferFailure } from './checkpoint-source';
import { describeStoredDump, readDescription, type MigrationSource } from './migration-source';
import { assertPathOwners } from '../common/path-owners';
import { findReplacedFile } from './suspended-files';

type Dependencies = Pick<
  AgentContext,
  'config' | 'files' | 'nativeDirectory' | 'nativeSockets' | 'peers' | 'remoteTrees'
>;

/** The subdirectory with the memory files. krg-pages does not send a subdirectory with the images. */
export const MEMORY_DIRECTORY = 'memory';

const IMAGES_TIMEOUT_MS = 300_000;

export class SuspendedSource implements MigrationSource {
  readonly node: number;
  private manifest!: TreeManifest; // set by `describe`
  private pages: PagesLink | undefined;

  constructor(
    private readonly agent: Dependencies,
    private readonly plan: MigrationPlan,
    private readonly suspension: SuspensionRecord,
  ) {
    this.node = agent.peers.self.id;
  }

  async describe(): Promise<TreeDescription__Output> {
    const { before } = this.plan;
    const { directory, sinceUptimeMs } = this.suspension;
    const stored = readStoredManifest(directory);
    // The tree's clocks advance during a suspension, like those of a stopped process.
    const elapsedUs = Math.round(1000 * (readUptimeMs() - sinceUptimeMs));
    const { clocks: then } = stored.description;
    const clocks = then && {
      monotonicUs: then.monotonicUs + elapsedUs,
      boottimeUs: then.boottimeUs + elapsedUs,
    };
    const reply = ok({ refusal: null, description: { ...stored.description, tree: before, clocks } });
    const description = readDescription(this.agent, before.pid, this.node, reply);
    const path = await findReplacedFile(this.agent, directory, userOf(description));
    if (path !== undefined) throw new RefusalError(refusal('file-replaced-while-suspended', { path }));
    await assertPathOwners(this.agent, directory, userOf(description));
    this.manifest = { ...stored, description };
    return description;
  }

  expectDump(): void {
    // Nothing to prepare: the images are already on disk.
  }

  async dump(target: number, { data }: PrepareReply__Output): Promise<DumpReply__Output> {
    if (data === null) throw new RefusalError(refusal('no-image-endpoint'));
    const { after } = this.plan;
    const { directory } = this.suspension;
    const { description, lazy } = this.manifest;
    if (lazy.length > 0 && data.noPostcopyReason !== '') throw new Error(data.noPostcopyReason);
    this.pages = await connectSender(this.agent, { id: pagesId(after), target, ...data });
    const saved = lazy.map(({ pid }) => ({
      pid,
      path: join(directory, MEMORY_DIRECTORY, memoryFileName(pid)),
    }));
    await openMemory(this.pages, [], saved);
    this.pages.sendImages(directory, true);
    const arrived = sendManifest(this.agent.peers, target, after, this.manifest, IMAGES_TIMEOUT_MS);
    const failure = await Promise.race([arrived, rejectOnTransferFailure(this.pages)]);
    if (failure !== undefined) throw new RefusalError(failure);
    return describeStoredDump(description, 'resumed from disk');
  }

  // The images are unchanged, and the tree stays suspended.
  thaw(): Promise<void> {
    this.pages?.end();
    return Promise.resolve();
  }

  discard(): Promise<void> {
    this.pages?.end();
    removePrivateDirectory(this.suspension.directory);
    return Promise.resolve();
  }
}
