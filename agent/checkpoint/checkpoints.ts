// Handles requests to checkpoint a process tree to disk. A request goes to the tree's home node (the node
// where the tree started), which locks the tree against migration. The node where the tree runs then freezes
// the tree, dumps it with CRIU and resumes it (checkpoint-writer.ts).
import { join } from 'node:path';
import {
  homeNode,
  parseAlias,
  refusal,
  refuse,
  formatRefusal,
  type CheckpointReply,
  type CheckpointReply__Output,
  type CheckpointRequest__Output,
  type ProgressReply,
  type Result,
} from '../../proto';
import type { AgentContext } from '../context';
import { reopenedPaths } from '../platform/criu/images';
import { readDiskCapacity, type DiskCapacity } from './disk-capacity';
import { allocateCheckpointPaths, userCheckpointBytes, removeUnfinished } from './store';
import { checkSignalPermission } from '../platform/native/may-signal';
import { hasPid, type StartedProcess } from '../platform/linux/proc/process-ref';
import type { OwnedTree } from '../migration/source/track-memory';
import { treeProcessesAtHome } from '../migration/trees/processes-at-home';
import { toRefusalMessage } from '../cluster/rpc/peer-client';
import { failure } from '../../proto/errors';
import { KeyedMutex } from '../platform/daemon/keyed-mutex';
import {
  diskFullReason,
  makePrivateDirectory,
  removePrivateDirectory,
} from '../platform/daemon/private-directory';
import { fetchRemoteCheckpoint, requestFileSavepoint, sendCheckpoint } from './remote-checkpoints';
import { isJobCheckpoint, collectJobFileNames } from './read-write-files';
import { SentCheckpoints } from './sent-checkpoints';
import { CheckpointWriter, checkCapacity, type CheckpointWriterDeps } from './checkpoint-writer';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'criuHealth'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'guestNamespace'
  | 'guests'
  | 'homeLocks'
  | 'identity'
  | 'journal'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'sleepTimes'
  | 'table'
>;

const CHECKPOINT_TIMEOUT_MS = 600_000; // allows for slow disks; only a part of this is downtime

/** Returns the directory for checkpoints whose request names no directory. */
export function defaultCheckpointDirectory({ config }: Pick<AgentContext, 'config'>): string {
  return join(config.paths.lib, 'checkpoints');
}

interface PinnedRequest extends CheckpointRequest__Output {
  /** For a periodic checkpoint: the job's root process or its deputy. Known only on the home node. */
  readonly jobProcess?: StartedProcess;
}

/** A request to the home node, which adds the tokens for receiving images from another node. */
type HomeCheckpointRequest = Omit<PinnedRequest, 'token' | 'previousToken'>;

export class Checkpoints {
  private readonly writer: CheckpointWriter;
  private readonly sentCheckpoints: SentCheckpoints;
  // Serializes each user's checkpoints, so that the quota check sees the space used by the previous
  // checkpoint.
  private readonly perUserMutex = new KeyedMutex();

  constructor(
    private readonly agent: Dependencies,
    parts: CheckpointWriterDeps,
  ) {
    this.writer = new CheckpointWriter(agent, parts);
    this.sentCheckpoints = new SentCheckpoints(agent);
  }

  /** Returns the progress of a tree's checkpoint, or undefined if this node is not writing one. */
  progressOf(pid: number): Promise<ProgressReply | undefined> {
    return this.writer.progressOf(pid);
  }

  /**
   * Checkpoints a process tree anywhere in the cluster, by forwarding the request to the tree's home node.
   */
  async checkpointAnywhere(request: CheckpointRequest__Output): Promise<CheckpointReply> {
    const { peers, table } = this.agent;
    table.refreshChanged();
    const home = homeNode(request.pid);
    // A process that was restarted from a checkpoint away from its home node is known only to this node,
    // which acts as its home.
    if (home === peers.self.id || table.byPid(request.pid)?.kind === 'local')
      return this.checkpointAtHome(request);
    if (home === undefined || parseAlias(request.pid) !== undefined)
      return {
        refusal: toRefusalMessage(refusal('started-before-krg', { pid: request.pid })),
      };
    if (!peers.nodes.some(({ id }) => id === home))
      return {
        refusal: toRefusalMessage(refusal('checkpoint-process-not-found', { pid: request.pid })),
      };
    return this.toReply(await peers.call(home, 'Checkpoint', request, CHECKPOINT_TIMEOUT_MS));
  }

  /**
   * Checkpoints a tree whose home is this node. If the tree has migrated, the PID of any of its processes
   * selects the whole tree.
   *
   * @param capacity the available space; if omitted, computed from the free space and the user's quota
   */
  async checkpointAtHome(request: HomeCheckpointRequest, capacity?: DiskCapacity): Promise<CheckpointReply> {
    const { agent } = this;
    // A remotely launched program can produce output, and so prompt this request, before the home node has
    // finished the launch.
    await agent.remoteTrees.remoteExec.get(request.pid);
    const pid = agent.remoteTrees.findByProcess(request.pid)?.record.pid ?? request.pid;
    const treeProcesses = treeProcessesAtHome(agent, pid);
    if (treeProcesses.length === 0)
      return { refusal: toRefusalMessage(refusal('checkpoint-process-not-found', { pid })) };
    const permissionRefusal = await checkSignalPermission(agent, request.actor, treeProcesses);
    if (permissionRefusal !== undefined) return { refusal: toRefusalMessage(permissionRefusal) };
    return this.checkpointLocked({ ...request, pid }, capacity);
  }

  // Takes the checkpoint while holding the tree's lock, so that no migration starts meanwhile.
  private async checkpointLocked(
    request: HomeCheckpointRequest,
    capacity: DiskCapacity | undefined,
  ): Promise<CheckpointReply> {
    const { remoteTrees } = this.agent;
    const { pid } = request;
    await remoteTrees.activeCheckpoints.get(pid);
    if (!remoteTrees.lock(pid))
      return { refusal: toRefusalMessage(refusal('checkpoint-process-busy', { pid })) };
    const remoteRecord = remoteTrees.get(pid)?.record;
    const resolvedRequest = { ...request, generation: remoteRecord?.generation ?? 0 };
    const pendingCheckpoint = this.checkpointOnCurrentNode(resolvedRequest, remoteRecord?.node, capacity);
    remoteTrees.activeCheckpoints.set(pid, pendingCheckpoint);
    try {
      return await pendingCheckpoint;
    } finally {
      remoteTrees.activeCheckpoints.delete(pid);
      remoteTrees.unlock(pid);
    }
  }

  // `node` is the node where a migrated tree runs, or undefined if the tree has never left home.
  private async checkpointOnCurrentNode(
    request: HomeCheckpointRequest,
    node: number | undefined,
    capacity: DiskCapacity | undefined,
  ): Promise<CheckpointReply> {
    const { config, peers } = this.agent;
    if (hasJobEnded(request))
      return { refusal: toRefusalMessage(refusal('process-exited', { pid: request.pid })) };
    const { pid } = request;
    const { taint, comm = '' } = this.agent.remoteTrees.get(pid)?.record ?? {};
    if (taint !== undefined)
      return { refusal: toRefusalMessage(refusal('process-tainted', { pid, comm, node: taint.node })) };
    const nodeRequest = { ...request, token: '', previousToken: '' };
    // The default directory, and any other below `paths.lib`, is on the home node's own disk, so the images
    // must be sent there. Other directories are written by the node where the tree runs.
    const isManagedDirectory =
      request.directory === '' || request.directory.startsWith(`${config.paths.lib}/`);
    if (node !== undefined && isManagedDirectory) return this.checkpointRemote(nodeRequest, node, capacity);
    if (node === undefined || node === peers.self.id) return this.checkpointLocal(nodeRequest, capacity);
    return this.toReply(await peers.call(node, 'WriteCheckpoint', nodeRequest, CHECKPOINT_TIMEOUT_MS));
  }

  // Has the remote node write the checkpoint and send it to this node's disk.
  private async checkpointRemote(
    request: CheckpointRequest__Output,
    node: number,
    capacity: DiskCapacity | undefined,
  ): Promise<CheckpointReply> {
    const { pid, actor } = request;
    const baseDirectory =
      request.directory === '' ? defaultCheckpointDirectory(this.agent) : request.directory;
    const uid = actor?.uid === 0 ? undefined : actor?.uid;
    const runCheckpoint = async (): Promise<Result<CheckpointReply>> => {
      const paths = await allocateCheckpointPaths(baseDirectory, pid);
      return paths.ok
        ? fetchRemoteCheckpoint(
            this.agent,
            node,
            request,
            paths.value,
            capacity ?? (await this.availableCapacity(baseDirectory, uid)),
          )
        : paths;
    };
    try {
      const result = await (uid === undefined
        ? runCheckpoint()
        : this.perUserMutex.runExclusive(uid, runCheckpoint));
      return this.journalResult(request, this.agent.remoteTrees.get(pid)?.record.comm ?? '', result);
    } catch (error) {
      return { refusal: toRefusalMessage(failure(`checkpointing ${pid} failed`, error)) };
    }
  }

  private toReply(answer: Result<CheckpointReply__Output>): CheckpointReply {
    return answer.ok ? { ...answer.value } : { refusal: toRefusalMessage(answer.error) };
  }

  /**
   * Checkpoints a tree that runs on this node, to a directory or, if `request.token` is set, to the home
   * node. After any failure the tree keeps running and nothing is left on disk.
   */
  async checkpointLocal(request: PinnedRequest, capacity?: DiskCapacity): Promise<CheckpointReply> {
    const { agent } = this;
    const { pid } = request;
    try {
      agent.table.refreshChanged();
      const root = agent.table.byPid(pid);
      if (root === undefined || hasJobEnded(request))
        return { refusal: toRefusalMessage(refusal('process-exited', { pid })) };
      const admitted = await this.writer.admit(request, root);
      if (!admitted.ok) return { refusal: toRefusalMessage(admitted.error) };
      await agent.failpoints.trigger('checkpoint-admitted');
      if (request.token === '')
        return this.journalResult(
          request,
          root.stat.comm,
          await this.checkpointWithQuota(request, admitted.value, capacity),
        );
      const sendResult = await this.checkpointAndSendHome(request, admitted.value);
      return sendResult.ok ? sendResult.value : { refusal: toRefusalMessage(sendResult.error) };
    } catch (error) {
      return { refusal: toRefusalMessage(failure(`checkpointing ${pid} failed`, error)) };
    }
  }

  // Logs the result of a manual checkpoint and builds the reply. Jobs are checkpointed all day long, so
  // jobs/jobs.ts decides which of those results to log.
  private journalResult(
    request: CheckpointRequest__Output,
    comm: string,
    result: Result<CheckpointReply>,
  ): CheckpointReply {
    const { journal } = this.agent;
    const { pid } = request;
    const isUserRequest = !isJobCheckpoint(request);
    if (!result.ok) {
      if (isUserRequest)
        journal.add('refused', `${pid} (${comm}) was not checkpointed: ${formatRefusal(result.error)}`);
      return { refusal: toRefusalMessage(result.error) };
    }
    if (!isUserRequest) return result.value;
    const { checkpoint, downtimeMs, noPrecopyReason } = result.value;
    journal.add(
      'note',
      `${pid} (${comm}) was checkpointed as version ${checkpoint?.version ?? 0} in ${checkpoint?.directory ?? ''}, frozen for ${Number(downtimeMs).toFixed(0)} ms${formatNoPrecopyReason(noPrecopyReason)}`,
    );
    return result.value;
  }

  // Writes the checkpoint below the run directory, which is in memory, and sends the checkpoint to the home
  // node.
  private async checkpointAndSendHome(
    request: CheckpointRequest__Output,
    tree: OwnedTree,
  ): Promise<Result<CheckpointReply>> {
    const { paths } = this.agent.config;
    const { pid } = request;
    const directory = join(paths.run, 'images', `${pid}.save.out`);
    const noSpaceReason = diskFullReason(paths, this.writer.anonymousBytesOf(tree.root));
    if (noSpaceReason !== undefined)
      return refuse('node-out-of-disk', { node: this.agent.peers.self.name, shortage: noSpaceReason });
    removePrivateDirectory(directory);
    makePrivateDirectory(directory);
    const [images = '', complete = '', finalDirectory = ''] = ['images', 'complete', 'whole'].map((name) =>
      join(directory, name),
    );
    const checkpointPaths = { version: 0, images, complete, directory: finalDirectory };
    try {
      return await this.writer.write(
        checkpointPaths,
        request,
        tree,
        await readDiskCapacity(directory, undefined),
        {
          allowSeparateBase: false,
          linkBaseCheckpoint: () => this.sentCheckpoints.useAsBase(pid, request.previousToken, images),
          snapshotFiles: async (_manifest, outerPids, inodes) => {
            const { cgroups, guests } = this.agent;
            const names = isJobCheckpoint(request)
              ? collectJobFileNames(images, inodes)
              : { rewritten: [], written: [], inodes };
            const orphans = guests.newOrphansOf(request, outerPids);
            await requestFileSavepoint(this.agent, request, orphans.length, reopenedPaths(images), names);
            // A restart from this checkpoint does not repeat the orphans' work, so a rollback must keep that work.
            for (const orphan of orphans) cgroups.markOmitted(orphan);
          },
          commit: async (_paths, manifest) => {
            if (manifest === undefined) throw new Error(`${pid} is not a guest on this node`);
            await sendCheckpoint(this.agent, request, complete, manifest);
            await this.sentCheckpoints.retainHashes(pid, request.token, complete);
          },
        },
      );
    } finally {
      removePrivateDirectory(directory);
    }
  }

  // Writes a checkpoint to this node's disk. In the default directory, users other than root are subject to a
  // disk quota.
  private checkpointWithQuota(
    request: CheckpointRequest__Output,
    tree: OwnedTree,
    givenCapacity: DiskCapacity | undefined,
  ): Promise<Result<CheckpointReply>> {
    const { directory, actor } = request;
    const baseDirectory = directory === '' ? defaultCheckpointDirectory(this.agent) : directory;
    const uid = directory === '' ? (actor?.uid ?? 0) : 0;
    const runCheckpoint = async (): Promise<Result<CheckpointReply>> =>
      this.checkpointInto(
        baseDirectory,
        request,
        tree,
        (base) => givenCapacity ?? this.availableCapacity(base, uid === 0 ? undefined : uid),
      );
    return uid === 0 ? runCheckpoint() : this.perUserMutex.runExclusive(uid, runCheckpoint);
  }

  private async checkpointInto(
    base: string,
    request: CheckpointRequest__Output,
    tree: OwnedTree,
    getCapacity: (base: string) => DiskCapacity | Promise<DiskCapacity>,
  ): Promise<Result<CheckpointReply>> {
    const paths = await allocateCheckpointPaths(base, request.pid);
    if (!paths.ok) return paths;
    const capacity = await getCapacity(base);
    const noSpaceRefusal = checkCapacity(tree.root, this.writer.anonymousBytesOf(tree.root), capacity);
    const destination = isJobCheckpoint(request)
      ? this.writer.jobDestination(paths.value, tree.root, capacity)
      : undefined;
    if (noSpaceRefusal === undefined)
      return this.writer.write(paths.value, request, tree, capacity, destination);
    await removeUnfinished(paths.value);
    return { ok: false, error: noSpaceRefusal };
  }

  private async availableCapacity(base: string, uid: number | undefined): Promise<DiskCapacity> {
    const percent = this.agent.config.limits.checkpoint_disk_percent;
    return readDiskCapacity(
      base,
      uid === undefined ? undefined : { usedBytes: await userCheckpointBytes(base, uid), percent },
    );
  }
}

// Call after choosing the remote tree or the local root. Another user's process can take an ended job's PID.
function hasJobEnded({ jobProcess }: HomeCheckpointRequest): boolean {
  return jobProcess !== undefined && !hasPid(jobProcess);
}

function formatNoPrecopyReason(reason = ''): string {
  return reason === '' ? '' : `; pre-copy was not used: ${reason}`;
}
