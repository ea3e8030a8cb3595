// A migration source that reads a process tree from its latest checkpoint, used after the node that ran the
// tree has failed. Runs on the tree's home node, which stores the checkpoint and sends the images in the same
// way as a source node sends a fresh dump.
import type { DumpReply__Output, PrepareReply__Output, TreeDescription__Output } from '../../../proto';
import { failure, refusal, RefusalError } from '../../../proto/errors';
import type { MigrationPlan } from '../protocol/home-record';
import { describeDamage, findDamaged } from '../../platform/criu/checksums';
import { removeCopy, makeDecompressedCopy } from '../../platform/criu/compressed-memory';
import { roundDirectory, roundsIn } from '../../platform/criu/pre-dump-rounds';
import {
  describeCheckpoint,
  type CheckpointRecord,
  type StreamPosition,
} from '../../platform/daemon/record-store';
import { whyAccountRefused } from '../../platform/native/account-check';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { pagesId } from '../../platform/native/native-link';
import type { PagesLink } from '../../platform/native/pages-link';
import type { AgentContext } from '../../context';
import { connectSender } from '../common/data-link';
import { sendRound } from '../common/round-transfer';
import { readStoredDescription, readStoredManifest, sendManifest } from '../common/tree-manifest';
import { truncateAppendedFiles, whyTooManyAppended } from './appended-files';
import { rewindSharedFiles, sharedFilesOf } from '../trees/shared-files';
import { describeStoredDump, type MigrationSource } from './migration-source';
import { isBackupName, recreateOpenFiles } from '../common/open-file-backups';
import { assertPathOwners } from '../common/path-owners';
import { rollBackFiles } from './roll-back-files';
import { userOf } from '../../../proto/owner';

type Dependencies = Pick<
  AgentContext,
  | 'config'
  | 'fileServers'
  | 'files'
  | 'identity'
  | 'journal'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const IMAGES_TIMEOUT_MS = 300_000;

type DataEndpoint = NonNullable<PrepareReply__Output['data']>;

/**
 * Supplies a checkpoint to `TreeMigration`, after rolling back the file changes made since the checkpoint.
 */
export class CheckpointSource implements MigrationSource {
  readonly node: number;
  readonly streams: readonly StreamPosition[];

  constructor(
    private readonly agent: Dependencies,
    private readonly plan: MigrationPlan,
    private readonly checkpoint: CheckpointRecord,
  ) {
    this.node = agent.peers.self.id;
    this.streams = checkpoint.streams;
  }

  async describe(): Promise<TreeDescription__Output> {
    const { remoteTrees, peers } = this.agent;
    const { directory } = this.checkpoint;
    const description = this.readDescription();
    const damaged = await findDamaged(directory);
    if (damaged !== undefined)
      throw new RefusalError(refusal('checkpoint-damaged', { damage: describeDamage(directory, damaged) }));
    const denial = description.user && (await whyAccountRefused(this.agent, description.user));
    if (denial) throw new RefusalError(denial);
    const tree = remoteTrees.get(this.plan.before.pid);
    if (tree?.isJoined === true)
      throw new RefusalError(refusal('remote-node-returned', { node: peers.name(tree.record.node) }));
    // Stop reconnecting. The failed node may come back from now on, and the old copy must not continue there.
    tree?.suspend();
    // Fence before the Prepare RPC to the target. Otherwise the failed node, if it came back as the target,
    // would be given its old file server.
    await this.fenceAndRollBackFiles(userOf(description));
    return { ...description, tree: this.plan.before };
  }

  private readDescription(): TreeDescription__Output {
    const { directory } = this.checkpoint;
    try {
      const stored = readStoredDescription(directory);
      const processes = stored.processes.map((process) => ({
        ...process,
        capabilities: this.agent.remoteTrees.recordForRestart(directory, process),
      }));
      return { ...stored, processes };
    } catch (error) {
      throw new RefusalError(
        (error as NodeJS.ErrnoException).code === 'ENOENT'
          ? refusal('checkpoint-missing', { path: directory })
          : failure(`cannot read the checkpoint in ${directory}`, error),
      );
    }
  }

  expectDump(): void {
    // Nothing to prepare: the images are already on disk.
  }

  async dump(target: number, { data }: PrepareReply__Output): Promise<DumpReply__Output> {
    if (data === null) throw new RefusalError(refusal('no-image-endpoint'));
    const { after, before } = this.plan;
    const { directory } = this.checkpoint;
    const description = this.readDescription();
    const tree = this.agent.remoteTrees.get(before.pid);
    await assertPathOwners(this.agent, directory, userOf(description), 'parents');
    const truncates = tree?.record.fileServer === undefined && tree?.keepsFiles !== true;
    for (const warning of truncates ? await truncateAppendedFiles(this.agent, directory) : [])
      this.agent.journal.add('note', `${after.pid}: ${warning}`, before);
    await recreateOpenFiles(this.agent, directory, userOf(description));
    await assertPathOwners(this.agent, directory, userOf(description));
    await rewindSharedFiles(this.agent, before.pid, sharedFilesOf(description.channels), directory);
    const images = await makeDecompressedCopy(this.agent.nativeDirectory, directory, isBackupName);
    try {
      await this.sendImages(images, description, target, data);
    } finally {
      await removeCopy(images);
    }
    return describeStoredDump(description, `restored from ${describeCheckpoint(this.checkpoint)}`);
  }

  // Sends the pre-copy rounds first, because the final images depend on them.
  private async sendImages(
    images: string,
    description: TreeDescription__Output,
    target: number,
    data: DataEndpoint,
  ): Promise<void> {
    const { after } = this.plan;
    for (const round of roundsIn(images)) {
      const from = roundDirectory(images, round);
      const refusal = await sendRound(this.agent.peers, target, after, from, round);
      if (refusal !== undefined) throw new RefusalError(refusal);
    }
    const pages = await connectSender(this.agent, { id: pagesId(after), target, ...data });
    try {
      pages.sendImages(images, true);
      const manifest = { ...readStoredManifest(this.checkpoint.directory), description };
      const arrived = sendManifest(this.agent.peers, target, after, manifest, IMAGES_TIMEOUT_MS);
      const refusal = await Promise.race([arrived, rejectOnTransferFailure(pages)]);
      if (refusal !== undefined) throw new RefusalError(refusal);
    } finally {
      pages.end();
    }
  }

  // Fences the tree's homefs server, so that processes left on the failed node can no longer change files
  // here, and rolls the files back to the checkpoint. The server is not fenced while another of its
  // trees runs. In that case the remote node is alive, and has itself reported the loss of this tree.
  private async fenceAndRollBackFiles(user: FileUser | 'root'): Promise<void> {
    const { remoteTrees, fileServers, journal } = this.agent;
    const { before } = this.plan;
    const tree = remoteTrees.get(before.pid);
    const serverNumber = tree?.record.fileServer;
    const trees = remoteTrees.all().filter(({ record }) => record.fileServer === serverNumber);
    const isAbandoned =
      tree !== undefined && serverNumber !== undefined && remoteTrees.neighborsOf(tree).length === 0;
    if (isAbandoned) remoteTrees.abandonNode(trees);
    if (isAbandoned) await fileServers.fence(serverNumber);
    const { pid } = before;
    if (remoteTrees.get(pid)?.keepsFiles === true)
      return void journal.add('note', `${pid}: no file is rolled back, as the job's user has chosen`, before);
    const obstacle =
      (serverNumber === undefined ? whyTooManyAppended(this.checkpoint.directory) : undefined) ??
      (await rollBackFiles(pid, this.checkpoint.savepoints, (server, request) =>
        fileServers.rollBack(server, request, user),
      ));
    if (obstacle !== undefined)
      throw new RefusalError(refusal('job-files-not-rolled-back', { pid, obstacle }));
  }

  // There is no frozen tree to thaw, and the checkpoint is unchanged. Resume monitoring the remote node,
  // because the next restart attempt is made only for a monitored tree.
  thaw(): Promise<void> {
    this.agent.remoteTrees.get(this.plan.before.pid)?.resume();
    return Promise.resolve();
  }

  discard(): Promise<void> {
    // If the failed node comes back, it queries this home node and kills its stale copy.
    return Promise.resolve();
  }
}

/** Rejects when krg-pages fails, and never resolves. */
export function rejectOnTransferFailure(pages: PagesLink): Promise<never> {
  return new Promise((_, reject) => pages.onFailure((message) => reject(new Error(message))));
}
