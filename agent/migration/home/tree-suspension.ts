// Suspends a process tree to the disk of its home node. A suspension is a migration whose restore is deferred:
// the source dumps the tree as usual, the home node stores the images, and the commit ends the source's copy.
// suspended-source.ts later supplies the images to the migration that resumes the tree. Runs on the home node.
// See docs/design/suspension.md.
import { mkdir, open, readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import type { DumpReply__Output, TreeDescription__Output } from '../../../proto';
import { containsJob, decodeSets } from '../../../proto/capability-cgroup';
import { refusal, RefusalError } from '../../../proto/errors';
import { ANYWHERE, intersectNodeSets } from '../../../proto/node-sets';
import { ownerOf, userOf } from '../../../proto/owner';
import type { AgentContext } from '../../context';
import { postcopyUnavailableReason } from '../../platform/criu/kernel-settings';
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import type { HomeRecord, SuspensionRecord } from '../../platform/daemon/record-store';
import { readUptimeMs } from '../../platform/linux/proc/proc';
import { memoryFileName, suspensionDirectory, whyNoDiskSpace } from '../common/suspended-images';
import { ManifestReceiver, storeManifest, type TreeManifest } from '../common/tree-manifest';
import type { MigrationPlan } from '../protocol/home-record';
import { listenForData, type DataListener } from '../target/receive-images';
import type { MigrationResult } from '../trees/migration-metrics';
import type { RemoteTree } from '../trees/remote-tree';
import { buildCommitRecord } from './commit-record';
import { RunningTreeSource } from './migration-source';
import { reopenedPaths } from '../../platform/criu/images';
import { findPathOwners, storePathOwners } from '../common/path-owners';
import { recordFileIdentities } from './suspended-files';
import { MEMORY_DIRECTORY } from './suspended-source';
import type { FrozenOriginals } from './tree-migration';
import { TwoPhaseCommit, type Transaction } from './two-phase-commit';

type Dependencies = Pick<
  AgentContext,
  | 'config'
  | 'departureImages'
  | 'failpoints'
  | 'files'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

/** The target of a `MigrateRequest` that suspends the tree. No node can have this name. */
export const SUSPENSION_TARGET = '/disk';

const IMAGES_TIMEOUT_MS = 300_000;

/** One attempt to suspend a tree. */
export class TreeSuspension {
  private readonly source: RunningTreeSource;
  private readonly pid: number;
  private readonly directory: string;
  private readonly manifestReceiver = new ManifestReceiver();
  // The results of the steps, in order. Only later steps read each result.
  private description!: TreeDescription__Output;
  private listener: DataListener | undefined;
  private dumped!: DumpReply__Output;
  private suspension!: SuspensionRecord;
  private committedTree: RemoteTree | undefined;

  /** @param previousRecord the tree's home record, or undefined if the tree has not migrated before */
  constructor(
    private readonly agent: Dependencies,
    private readonly originals: FrozenOriginals,
    private readonly plan: MigrationPlan,
    private readonly previousRecord: HomeRecord | undefined,
    needsPermission: boolean,
  ) {
    this.source = new RunningTreeSource(agent, plan, { needsPermission });
    this.pid = plan.before.pid;
    this.directory = suspensionDirectory(agent.config.paths, plan.before);
  }

  /**
   * Resolves when the tree's memory has been released. After any failure, the tree continues on the source.
   *
   * @throws the reason why the tree was not suspended, usually a `RefusalError`
   */
  async run(): Promise<MigrationResult> {
    const startMs = performance.now();
    await new TwoPhaseCommit(this.agent, this.transaction()).run();
    const totalMs = performance.now() - startMs;
    const note = 'the process is suspended to disk';
    return {
      node: this.plan.target,
      downtimeMs: totalMs,
      totalMs,
      note,
      steps: [],
      mode: 'copy',
      modeReason: '',
    };
  }

  private transaction(): Transaction {
    const { failpoints, peers } = this.agent;
    return {
      plan: this.plan,
      target: peers.self,
      sourceNode: this.source.node,
      restoreTimeoutMs: 0,
      isRestoreDeferred: true,
      participants: [
        {
          name: 'images',
          prepare: () => this.storeImages().then(() => failpoints.trigger('home-restored')),
          check: () => this.assertStillAlive(),
          commit: () => failpoints.trigger('home-committed'),
          abort: () => this.stopListening(),
          release: () => this.release(),
        },
      ],
      describe: () => this.describe(),
      prepare: () => this.prepare(),
      dump: () => this.dump(),
      writeRecord: () => this.writeRecord(),
      endSource: async () => {
        if (this.previousRecord === undefined) await this.originals.becomeDeputies(this.pid);
        else await this.source.discard();
      },
      thawSource: () => this.source.thaw(),
    };
  }

  private async describe(): Promise<void> {
    const { nodeFiles } = this.previousRecord ?? {};
    this.description = await this.source.describe();
    const { sandbox, sockets, lockObstacle } = this.description;
    this.refuseIf(nodeFiles === true || sandbox !== null, "the process does not use its home node's files");
    this.refuseIf(sockets.length > 0, 'the process has a connection or a listening socket');
    this.refuseIf(lockObstacle !== '', 'the process holds a file lock');
    this.assertNoCheckpoints(this.description);
  }

  private assertNoCheckpoints(description: Pick<TreeDescription__Output, 'processes'>): void {
    this.refuseIf(containsJob(description), 'the process is checkpointed periodically (SURVIVE)');
  }

  private refuseIf(condition: boolean, cause: string): void {
    if (condition) throw new RefusalError(refusal('not-suspendable', { pid: this.pid, cause }));
  }

  private async prepare(): Promise<void> {
    const { config, departureImages, peers, remoteTrees } = this.agent;
    const { rssBytes, user } = this.description;
    // A source on this node keeps its own copy of the images until the commit.
    const diskProblem = whyNoDiskSpace(config.paths, (this.source.node === peers.self.id ? 2 : 1) * rssBytes);
    this.refuseIf(diskProblem !== undefined, `on ${peers.self.name}, ${diskProblem}`);
    await departureImages.checkQuota(user?.uid ?? 0, rssBytes);
    this.source.expectDump();
    this.listener = await listenForData(this.agent, this.plan.after, this.directory, Infinity);
    remoteTrees.checkpointManifests.set(this.listener.token, this.manifestReceiver);
  }

  private async dump(): Promise<void> {
    const { peers, remoteTrees } = this.agent;
    // Without userfaultfd, this node could not restore a tree whose memory is outside CRIU's images.
    const noPostcopyReason = postcopyUnavailableReason(peers.self.name, this.description.user !== null);
    const data = { token: this.listener?.token ?? '', noPostcopyReason };
    remoteTrees.get(this.pid)?.suspend();
    this.dumped = await this.source.dump(
      peers.self.id,
      { data, files: null, homeNetwork: false },
      'copy',
      true,
    );
    this.assertNoCheckpoints(this.dumped);
  }

  private async storeImages(): Promise<void> {
    const manifest = await this.receiveImages();
    const { description, lazy } = manifest;
    const diskBytes = await syncFiles(this.directory);
    await this.agent.departureImages.checkQuota(description.user?.uid ?? 0, diskBytes);
    await mkdir(join(this.directory, MEMORY_DIRECTORY));
    for (const name of lazy.map(({ pid }) => memoryFileName(pid)))
      await rename(join(this.directory, name), join(this.directory, MEMORY_DIRECTORY, name));
    await storeManifest(this.directory, { ...manifest, description: { ...description, servedFiles: [] } });
    await recordFileIdentities(this.agent, this.directory, userOf(this.description), description.servedFiles);
    const owners = await findPathOwners(this.agent, userOf(this.description), reopenedPaths(this.directory));
    await storePathOwners(this.directory, owners);
    const { processes, rssBytes, startTimeMs, handledSignals } = description;
    this.suspension = {
      ...{ directory: this.directory, diskBytes, rssBytes, startTimeMs, sinceUptimeMs: readUptimeMs() },
      nodes: intersectNodeSets(
        processes.map(({ capabilities }) => decodeSets(capabilities)?.nodes ?? ANYWHERE),
      ),
      handledSignals: Object.fromEntries(
        processes.map(({ pid }, index) => [pid, handledSignals[index] ?? 0]),
      ),
    };
  }

  private async receiveImages(): Promise<TreeManifest> {
    const [pages, { manifest }] = [this.listener?.pages, this.manifestReceiver];
    if (pages === undefined || manifest === undefined) throw new Error('the source sent no manifest');
    const hasEnded = (): boolean => pages.hasReceivedImages || !pages.isConnected;
    await pages.until(hasEnded, IMAGES_TIMEOUT_MS, 'the images did not arrive');
    if (!pages.hasReceivedImages) throw new Error('the connection was lost before all images had arrived');
    return manifest;
  }

  private assertStillAlive(): void {
    const { pid } = this;
    const hasDeputy = this.agent.remoteTrees.get(pid)?.record.pids.includes(pid) === true;
    const killed =
      this.previousRecord === undefined ? this.originals.findKilledProcess(pid) : hasDeputy ? undefined : pid;
    if (killed !== undefined) throw new RefusalError(refusal('killed-during-migration', { pid: killed }));
  }

  private writeRecord(): void {
    const { agent, plan, description, previousRecord } = this;
    const nodeOptions = { nodeFiles: false, nodeNetwork: previousRecord?.nodeNetwork ?? false };
    const tree = { ...this.dumped, outerPids: this.originals.outerPids(this.pid) };
    const noServer = { fileServer: undefined, savepoints: [], checkpoint: undefined };
    this.committedTree = agent.remoteTrees.commitMigration(
      plan,
      {
        ...buildCommitRecord(agent, plan, tree, previousRecord, nodeOptions, noServer, undefined),
        nmigs: previousRecord?.nmigs ?? 0, // the resumption counts as the migration
        owner: ownerOf(description),
        hardLimits: description.hardLimits,
        suspension: this.suspension,
      },
      this.originals.deputyAttributes(this.pid),
    );
  }

  private stopListening(): void {
    this.agent.remoteTrees.checkpointManifests.delete(this.listener?.token ?? '');
    this.listener?.pages.end();
    this.listener = undefined;
  }

  private async release(): Promise<void> {
    const { remoteTrees } = this.agent;
    this.stopListening();
    if (this.committedTree !== undefined) return remoteTrees.join(this.committedTree);
    remoteTrees.get(this.pid)?.resume();
    removePrivateDirectory(this.directory);
  }
}

// The images are about to become the only copy, so a write error must show before the commit. Returns their size.
async function syncFiles(directory: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(directory)) {
    const file = await open(join(directory, name));
    try {
      await file.datasync();
      bytes += (await file.stat()).size;
    } finally {
      await file.close();
    }
  }
  return bytes;
}
