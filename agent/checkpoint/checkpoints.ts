// Saves programs to disk: the home keeps the unit from moving, and the node where it runs freezes it, has
// CRIU write it, and lets it go on.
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
  type Result,
} from '../../proto';
import type { AgentContext } from '../context';
import { readDiskCapacity, type DiskCapacity } from './disk-capacity';
import { allocateCheckpointPaths, userCheckpointBytes, removeUnfinished } from './store';
import { checkSignalPermission } from '../platform/native/may-signal';
import type { NodeProcess } from '../platform/linux/process-table';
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

const CHECKPOINT_TIMEOUT_MS = 600_000; // a disk may be slow; the program stands still for a part of it only

/** Where checkpoints go that nobody named a directory for. */
export function defaultCheckpointDirectory({ config }: Pick<AgentContext, 'config'>): string {
  return join(config.paths.lib, 'checkpoints');
}

/** What is asked of a program's home, which finds out where it runs. */
type HomeCheckpointRequest = Omit<CheckpointRequest__Output, 'port' | 'token' | 'previousToken'>;

export class Checkpoints {
  private readonly writer: CheckpointWriter;
  private readonly sentCheckpoints: SentCheckpoints;
  private readonly perUserMutex = new KeyedMutex(); // one after the other, so that each sees what the others take

  constructor(
    private readonly agent: Dependencies,
    parts: CheckpointWriterDeps,
  ) {
    this.writer = new CheckpointWriter(agent, parts);
    this.sentCheckpoints = new SentCheckpoints(agent);
  }

  /** Saves a program anywhere in the cluster, by way of its home. */
  async checkpointAnywhere(request: CheckpointRequest__Output): Promise<CheckpointReply> {
    const { peers, table } = this.agent;
    table.refreshChanged();
    const home = homeNode(request.pid);
    // One that was started again on another node than its own has nobody else to ask.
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
   * The same for one whose home is this node. Of a unit that is away any member stands for all. `room`: what there is for
   * it, if that is not for this to find out.
   */
  async checkpointAtHome(request: HomeCheckpointRequest, capacity?: DiskCapacity): Promise<CheckpointReply> {
    const { agent } = this;
    await agent.remoteTrees.activeLaunches.get(request.pid); // it may have said something before its home is through with that
    const pid = agent.remoteTrees.findByProcess(request.pid)?.record.pid ?? request.pid;
    const treeProcesses = treeProcessesAtHome(agent, pid);
    if (treeProcesses.length === 0)
      return { refusal: toRefusalMessage(refusal('checkpoint-process-not-found', { pid })) };
    const permissionRefusal = await checkSignalPermission(agent, request.actor, treeProcesses);
    if (permissionRefusal !== undefined) return { refusal: toRefusalMessage(permissionRefusal) };
    return this.checkpointLocked({ ...request, pid }, capacity);
  }

  // No move of it begins meanwhile.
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

  // `node`: undefined: it is not away.
  private async checkpointOnCurrentNode(
    request: HomeCheckpointRequest,
    node: number | undefined,
    capacity: DiskCapacity | undefined,
  ): Promise<CheckpointReply> {
    const { config, peers } = this.agent;
    const nodeRequest = { ...request, port: 0, token: '', previousToken: '' };
    // Only a directory that somebody names can be one that both nodes have.
    const isManagedDirectory =
      request.directory === '' || request.directory.startsWith(`${config.paths.lib}/`);
    if (node !== undefined && isManagedDirectory) return this.checkpointRemote(nodeRequest, node, capacity);
    if (node === undefined || node === peers.self.id) return this.checkpointLocal(nodeRequest, capacity);
    return this.toReply(await peers.call(node, 'WriteCheckpoint', nodeRequest, CHECKPOINT_TIMEOUT_MS));
  }

  // Its host writes it and sends it here.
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
   * The same for one that runs on this node. Whatever goes wrong, it goes on, and nothing is left on disk.
   */
  async checkpointLocal(
    request: CheckpointRequest__Output,
    capacity?: DiskCapacity,
  ): Promise<CheckpointReply> {
    const { agent } = this;
    const { pid } = request;
    try {
      agent.table.refreshChanged();
      const root = agent.table.byPid(pid);
      if (root === undefined) return { refusal: toRefusalMessage(refusal('process-exited', { pid })) };
      const obstacle = await this.writer.findObstacle(request, root);
      if (obstacle !== undefined) return { refusal: toRefusalMessage(obstacle) };
      if (request.port === 0)
        return this.journalResult(
          request,
          root.stat.comm,
          await this.checkpointWithQuota(request, root, capacity),
        );
      const sentCheckpoints = await this.checkpointAndSendHome(request, root);
      return sentCheckpoints.ok
        ? sentCheckpoints.value
        : { refusal: toRefusalMessage(sentCheckpoints.error) };
    } catch (error) {
      return { refusal: toRefusalMessage(failure(`checkpointing ${pid} failed`, error)) };
    }
  }

  // Of jobs, which are saved all day long, the journal has what their own list says.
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

  // It lies in this node's memory until its home has it.
  private async checkpointAndSendHome(
    request: CheckpointRequest__Output,
    root: NodeProcess,
  ): Promise<Result<CheckpointReply>> {
    const { paths } = this.agent.config;
    const { pid } = request;
    const directory = join(paths.run, 'images', `${pid}.save.out`);
    const noSpaceReason = diskFullReason(paths, this.writer.anonymousBytesOf(root));
    if (noSpaceReason !== undefined)
      return refuse('node-out-of-disk', { node: this.agent.peers.self.name, shortage: noSpaceReason });
    removePrivateDirectory(directory);
    makePrivateDirectory(directory);
    const [images = '', complete = '', finalDirectory = ''] = ['images', 'complete', 'whole'].map((name) =>
      join(directory, name),
    );
    const place = { version: 0, images, complete, directory: finalDirectory };
    try {
      return await this.writer.write(place, request, root, await readDiskCapacity(directory, undefined), {
        isApart: false,
        linkBaseCheckpoint: () => this.sentCheckpoints.useAsBase(pid, request.previousToken, images),
        snapshotFiles: async () =>
          requestFileSavepoint(
            this.agent,
            request,
            isJobCheckpoint(request) ? await collectJobFileNames(this.agent, root, images) : undefined,
          ),
        commit: async () => {
          await sendCheckpoint(this.agent, request, complete);
          await this.sentCheckpoints.retainHashes(pid, request.token, complete);
        },
      });
    } finally {
      removePrivateDirectory(directory);
    }
  }

  // A user's part of the disk is bounded, but not root's.
  private checkpointWithQuota(
    request: CheckpointRequest__Output,
    root: NodeProcess,
    givenCapacity: DiskCapacity | undefined,
  ): Promise<Result<CheckpointReply>> {
    const { directory, actor } = request;
    const baseDirectory = directory === '' ? defaultCheckpointDirectory(this.agent) : directory;
    const uid = directory === '' ? (actor?.uid ?? 0) : 0;
    const runCheckpoint = async (): Promise<Result<CheckpointReply>> =>
      this.checkpointInto(
        baseDirectory,
        request,
        root,
        (base) => givenCapacity ?? this.availableCapacity(base, uid === 0 ? undefined : uid),
      );
    return uid === 0 ? runCheckpoint() : this.perUserMutex.runExclusive(uid, runCheckpoint);
  }

  private async checkpointInto(
    base: string,
    request: CheckpointRequest__Output,
    root: NodeProcess,
    getCapacity: (base: string) => DiskCapacity | Promise<DiskCapacity>,
  ): Promise<Result<CheckpointReply>> {
    const paths = await allocateCheckpointPaths(base, request.pid);
    if (!paths.ok) return paths;
    const capacity = await getCapacity(base);
    const noSpaceRefusal = checkCapacity(root, this.writer.anonymousBytesOf(root), capacity);
    const destination = isJobCheckpoint(request)
      ? this.writer.jobDestination(paths.value, root, capacity)
      : undefined;
    if (noSpaceRefusal === undefined)
      return this.writer.write(paths.value, request, root, capacity, destination);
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

function formatNoPrecopyReason(reason = ''): string {
  return reason === '' ? '' : `; pre-copy was not used: ${reason}`;
}
