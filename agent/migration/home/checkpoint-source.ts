// A migration source that reads a process tree from its latest checkpoint, used after the node that ran the
// tree has failed. Runs on the tree's home node, which stores the checkpoint and sends the images in the same
// way as a source node sends a fresh dump.
import type { DumpReply__Output, PrepareReply__Output, TreeDescription__Output } from '../../../proto';
import { failure, refusal, RefusalError } from '../../../proto/errors';
import type { MigrationPlan } from '../protocol/home-record';
import { describeDamage, findDamaged } from '../../platform/criu/checksums';
import { removeCopy, makeDecompressedCopy } from '../../platform/criu/compressed-memory';
import { roundDirectory, roundsIn } from '../../platform/criu/pre-dump-rounds';
import type { CheckpointRecord, StreamPosition } from '../../platform/daemon/record-store';
import { whyAccountRefused } from '../../platform/native/account-check';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { reportedUserName } from '../../platform/linux/user-names';
import type { RollbackResult } from '../../platform/native/control';
import { pagesId } from '../../platform/native/native-link';
import type { PagesLink } from '../../platform/native/pages-link';
import type { ProgramSavepoint } from '../sandbox/file-servers';
import type { AgentContext } from '../../context';
import { connectSender } from '../common/data-link';
import { sendRound } from '../common/round-transfer';
import { readStoredDescription, readStoredManifest, sendManifest } from '../common/tree-manifest';
import { truncateAppendedFiles } from './appended-files';
import type { MigrationSource } from './migration-source';
import { isBackupName, recreateOpenFiles } from './open-file-backups';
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
const NO_SERVER = 0; // the placeholder in commit-record.ts for a stay at home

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
    const processes = description.processes.map((process) => ({
      ...process,
      userName: reportedUserName(process.uid),
    }));
    return { ...description, tree: this.plan.before, processes };
  }

  private readDescription(): TreeDescription__Output {
    const { directory } = this.checkpoint;
    try {
      return readStoredDescription(directory);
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
    const { fileServer } = this.agent.remoteTrees.get(before.pid)?.record ?? {};
    for (const warning of fileServer === undefined ? await truncateAppendedFiles(this.agent, directory) : [])
      this.agent.journal.add('note', `${after.pid}: ${warning}`, before);
    await recreateOpenFiles(this.agent, directory, userOf(description));
    const images = await makeDecompressedCopy(directory, isBackupName);
    try {
      await this.sendImages(images, target, data);
    } finally {
      await removeCopy(images);
    }
    const { processes, channels, ppid, limits } = description;
    const modeReason = `restored from checkpoint version ${this.checkpoint.version}`;
    return { refusal: null, processes, channels, ppid, limits, steps: [], mode: 'copy', modeReason };
  }

  // Sends the pre-copy rounds first, because the final images depend on them.
  private async sendImages(images: string, target: number, data: DataEndpoint): Promise<void> {
    const { after } = this.plan;
    for (const round of roundsIn(images)) {
      const from = roundDirectory(images, round);
      const refusal = await sendRound(this.agent.peers, target, after, from, round);
      if (refusal !== undefined) throw new RefusalError(refusal);
    }
    const pages = await connectSender(this.agent, { id: pagesId(after), target, ...data });
    try {
      pages.sendImages(images, true);
      const manifest = readStoredManifest(this.checkpoint.directory);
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
    if (remoteTrees.get(before.pid)?.keepsFiles !== true) return this.rollBackFiles(user);
    journal.add('note', `${before.pid}: no file is rolled back, as the job's user has chosen`, before);
  }

  // Rolls back the changes that the tree has made since the checkpoint, most recent file server first. Throws
  // if a server refuses, so that the tree never runs on files that are half restored.
  private async rollBackFiles(user: FileUser | 'root'): Promise<void> {
    const { pid } = this.plan.before;
    const { savepoints } = this.checkpoint;
    const servers = savepoints.map(({ server }) => server);
    const refuseRollback = (obstacle: string): never => {
      throw new RefusalError(refusal('job-files-not-rolled-back', { pid, obstacle }));
    };
    if (servers.includes(NO_SERVER))
      refuseRollback('the job has since run at home, where no changes are logged');
    for (const server of new Set([...servers].reverse())) {
      const savepoint = findSavepoint(pid, this.checkpoint, server);
      if (savepoint === undefined) continue;
      // Savepoints are timestamps, so the next server's savepoint marks the end of the range for this server.
      const leftAtMs = savepoints[servers.lastIndexOf(server) + 1]?.savepoint;
      const result = await this.agent.fileServers.rollBack(server, { tree: savepoint, leftAtMs }, user);
      if (result.outcome !== 'ROLLED_BACK') refuseRollback(describeObstacle(result));
    }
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

// Returns the savepoint from which a file server has logged the tree's changes since the checkpoint, or
// undefined if the tree has not used that server since.
function findSavepoint(
  pid: number,
  checkpoint: CheckpointRecord | undefined,
  server?: number,
): ProgramSavepoint | undefined {
  const since = checkpoint?.savepoints.find((item) => item.server === server);
  return since && { pid, savepoint: since.savepoint };
}

// The path is quoted, because an untrusted node may have chosen the name.
function describeObstacle({ outcome, path }: RollbackResult): string {
  if (outcome === 'LOG_INCOMPLETE') return 'the undo log lacks some of the changes';
  return `${JSON.stringify(path)} ${outcome === 'CONFLICT' ? 'may hold the work of another process' : 'cannot be written'}`;
}

function rejectOnTransferFailure(pages: PagesLink): Promise<never> {
  return new Promise((_, reject) => pages.onFailure((message) => reject(new Error(message))));
}
