// Lists and removes the checkpoints on this node, checks whether a checkpoint can be restarted here, and
// builds the arguments for krg-restart. That helper performs the restore, so that the program gets the
// streams, terminal and parent of the `restart` command.
import { release } from 'node:os';
import { join } from 'node:path';
import {
  userOf,
  homeNode,
  localRange,
  ok,
  ownerOf,
  refusal,
  withContext,
  refuse,
  type Checkpoint,
  type CheckpointList,
  type CheckpointListRequest__Output,
  type PidRange,
  type Refusal,
  type RestartReply,
  type RestartRequest__Output,
  type Result,
  type ListRequest__Output,
  type NodeList,
  type ProcessList,
} from '../../proto';
import type { AgentContext } from '../context';
import { describeDamage, findDamaged } from '../platform/criu/checksums';
import { verifyRootOpenedFiles } from './root-opened-files';
import { removeCopyOnError, removeCopy } from '../platform/criu/compressed-memory';
import { copyImages, highestPid } from './restart-images';
import {
  eachCheckpoint,
  findCheckpointAt,
  findCheckpoint,
  deleteCheckpoint,
  findUserCheckpoints,
  isVisibleTo,
  toCheckpointMessage,
  unlessIncompatible,
  whyReplaced,
  type ListedCheckpoint,
  type StoredCheckpoint,
  type Manifest,
} from './store';
import { checkPathOwners } from '../migration/common/path-owners';
import { checkCallerMayRestart, withCallerLogin } from './restart-permissions';
import type { RunClient } from '../scheduling/remote-exec/run-client';
import type { PidMax } from '../platform/wire/control';
import { restartArguments, type RestartCommand } from '../platform/native/restart-arguments';
import type { Caller } from '../platform/native/peer-credentials';
import type { NodeProcess } from '../platform/linux/process-table';
import { spawn } from '../platform/linux/child-process';
import { defaultCheckpointDirectory } from './checkpoints';
import { isOlderVersion } from '../../proto/criu-versions';
import { restoreRequest } from '../platform/criu/criu';
import {
  prepareInheritedFiles,
  inheritFdEntries,
  describeRootOpened,
  type InheritedFile,
} from '../platform/criu/image-root-opened';
import { ptraceRefusalReason } from '../platform/criu/kernel-settings';
import { NO_CONFIG_ARGUMENT, ownerSettings } from '../platform/criu/unprivileged-images';
import { KeyedMutex } from '../platform/daemon/keyed-mutex';
import { allowsFailover } from '../platform/daemon/record-store';
import { restartOffsets } from '../platform/linux/proc/clocks';
import { readHardLimits } from '../platform/linux/proc/hard-limits';
import { hasPerNamespacePidMax } from '../platform/linux/pid-cursor';
import { readLoginUid, readStat } from '../platform/linux/proc/proc';
import { anyUserRef, hasPid } from '../platform/linux/proc/process-ref';
import { whyAccountRefused } from '../platform/native/account-check';
import { whyOtherAccount } from '../platform/linux/user-names';
import { toRefusalMessage } from '../cluster/rpc/peer-client';
import { completeManifest, RestartConfirmations } from './tainted-checkpoints';

const CALLER_FD = 3; // the descriptor of the connection to the user's process
// Channel N is passed to CRIU as descriptor FIRST_DESCRIPTOR + N, above CRIU's own descriptors.
const FIRST_DESCRIPTOR = 200;
const DOWN_STATES = new Set(['dead', 'unreachable', 'left']);

/** A restart that is ready to be executed. */
export interface PreparedRestart {
  /** The copy of the images for this restart, which krg-restart removes. */
  readonly images: string;
  readonly plan: RestartCommand;
}

/** Lists the processes and nodes of the whole cluster. */
interface ClusterListing {
  clusterProcesses(request: ListRequest__Output): Promise<ProcessList>;
  nodes(): NodeList;
}

export class Restarts {
  /**
   * The users with a restart in progress. Each user may have only one copy of images at a time, because a
   * user can stop the CRIU process that reads the copy, and so keep the copy on disk.
   */
  private readonly restartingUids = new Set<number>();
  /** Serializes the removals of each PID. A concurrent removal could delete a new checkpoint with the same path. */
  private readonly removals = new KeyedMutex();
  /**
   * Returns the path at which krg-restart records a successful restore, or undefined unless the checkpoint
   * belongs to a job that awaits a restart. Set by `Jobs`.
   */
  restoreMarkOf: (checkpoint: StoredCheckpoint) => string | undefined = () => undefined;
  readonly confirmations = new RestartConfirmations();
  /** Answers a request for a job that awaits a confirmation, or resolves with undefined. Set by `Jobs`. */
  confirmJob: (request: RestartRequest__Output, uid: number) => Promise<RestartReply | undefined> = () =>
    Promise.resolve(undefined);

  constructor(
    private readonly agent: Pick<
      AgentContext,
      | 'config'
      | 'criuHealth'
      | 'peers'
      | 'cgroups'
      | 'failpoints'
      | 'files'
      | 'nativeDirectory'
      | 'remoteTrees'
    >,
    private readonly processes: ClusterListing,
  ) {}

  async list(
    { directory }: CheckpointListRequest__Output,
    { uid }: Pick<Caller, 'uid'>,
  ): Promise<CheckpointList> {
    const base = directory === '' ? defaultCheckpointDirectory(this.agent) : directory;
    // One checkpoint at a time, because each can have thousands of files to measure.
    const checkpoints: Checkpoint[] = [];
    for await (const found of eachCheckpoint(base))
      if (isVisibleTo(uid)(found)) checkpoints.push(await toCheckpointMessage(found));
    return { checkpoints };
  }

  /**
   * Removes one version of a PID's manual checkpoints, or all versions if `version` is 0. A remote job's streams
   * and files can rewind only to the job's latest checkpoint, even a manual one. The removal of that checkpoint is
   * refused, and makes the job's next checkpoint due.
   */
  remove(request: RestartRequest__Output, caller: Pick<Caller, 'uid'>): Promise<CheckpointList> {
    return this.removals.runExclusive(request.pid, () => this.findAndRemove(request, caller));
  }

  private async findAndRemove(
    { pid, version, directory }: RestartRequest__Output,
    { uid }: Pick<Caller, 'uid'>,
  ): Promise<CheckpointList> {
    const base = directory === '' ? defaultCheckpointDirectory(this.agent) : directory;
    const found = await findUserCheckpoints(base, String(pid), version, uid);
    if (!found.ok) return { refusal: toRefusalMessage(found.error) };
    const checkpoints: Checkpoint[] = [];
    for (const checkpoint of found.value) checkpoints.push(await toCheckpointMessage(checkpoint));
    const { remoteTrees } = this.agent;
    const latest = remoteTrees.get(pid)?.record.checkpoint;
    if (allowsFailover(latest) && found.value.some((item) => item.directory === latest.directory)) {
      remoteTrees.requestCheckpoint(pid);
      return { refusal: toRefusalMessage(refusal('checkpoint-in-use', { pid, version: latest.version })) };
    }
    for (const { directory: checkpointDirectory } of found.value) await deleteCheckpoint(checkpointDirectory);
    return { checkpoints };
  }

  /**
   * Returns the arguments for krg-restart, or the reason why the checkpoint cannot be restarted here now. For
   * a caller other than root, the arguments make krg-restart ask the agent to perform the restore (see
   * `serve`).
   */
  async plan(request: RestartRequest__Output, caller: Pick<Caller, 'uid' | 'pid'>): Promise<RestartReply> {
    const { uid } = caller;
    const jobReply = await this.confirmJob(request, uid);
    if (jobReply !== undefined) return jobReply;
    const found = await this.find(request, uid);
    if (!found.ok) return { refusal: toRefusalMessage(found.error) };
    this.confirmations.set(found.value, request.isConfirmed === true);
    const unconfirmed = this.confirmations.whyUnconfirmed(found.value);
    if (unconfirmed !== undefined) return { refusal: toRefusalMessage(unconfirmed) };
    const { pid, version } = found.value.manifest;
    if (uid !== 0) return { arguments: ['ask', String(pid), String(version)] };
    const prepared = await this.prepare({
      ...found.value,
      manifest: withCallerLimits(found.value.manifest, caller),
    });
    if (!prepared.ok) return { refusal: toRefusalMessage(prepared.error) };
    const { images, plan } = prepared.value;
    return { arguments: await removeCopyOnError(images, () => restartArguments(plan)) };
  }

  /**
   * Serves the request of a user's krg-restart, by starting another krg-restart as root and handing the
   * connection over to that process.
   */
  async serve(
    client: RunClient,
    process: NodeProcess,
    caller: Caller,
    request: Pick<RestartRequest__Output, 'pid' | 'version'>,
  ): Promise<Refusal | undefined> {
    const { uid } = caller;
    const { outerPid } = process;
    if (this.restartingUids.has(uid)) return refusal('restart-in-progress');
    this.restartingUids.add(uid);
    try {
      const found = await this.find({ ...request, directory: '' }, uid);
      if (!found.ok) return found.error;
      const denial = checkCallerMayRestart(found.value.manifest, outerPid);
      if (denial !== undefined) return denial;
      const manifest = withCallerLogin(
        withCallerLimits(found.value.manifest, { uid, pid: outerPid }),
        readLoginUid(outerPid) ?? uid,
      );
      if (!manifest.ok) return manifest.error;
      const callerCgroup = this.agent.cgroups.plainPathOf(outerPid);
      const recordParent = this.agent.cgroups.recordParentOf(outerPid);
      // The caller can exit, and let a process in another cgroup take the PID. Do not use the PID below.
      if (!hasPid(anyUserRef(process))) return refusal('caller-not-on-node');
      const prepared = await this.prepare({ ...found.value, manifest: manifest.value }, recordParent);
      if (!prepared.ok) return prepared.error;
      const { images, plan } = prepared.value;
      await this.spawnRestart(client, {
        ...plan,
        caller: { fd: CALLER_FD, cgroup: callerCgroup ?? '' },
      }).finally(() => removeCopy(images));
      return undefined;
    } finally {
      this.restartingUids.delete(uid);
    }
  }

  // Resolves when krg-restart has removed the images or has been killed.
  // Rejects if krg-restart cannot be started.
  private async spawnRestart(client: RunClient, plan: RestartCommand): Promise<void> {
    const program = join(this.agent.nativeDirectory, 'krg-restart');
    const args = restartArguments(plan);
    const caller = client.detachSocket();
    const child = spawn(program, args, {
      stdio: ['ignore', 'pipe', 'ignore', caller],
      detached: true,
    });
    caller.destroy(); // before the agent reads any data from the socket
    child.unref();
    await new Promise<void>((resolve, reject) => {
      child.once('error', reject);
      child.stdout?.resume().once('close', () => resolve());
    });
  }

  private async find(
    { pid, version, directory }: RestartRequest__Output,
    uid: number,
  ): Promise<Result<StoredCheckpoint>> {
    const base = directory === '' ? defaultCheckpointDirectory(this.agent) : directory;
    if (uid !== 0) {
      const userCheckpoints = await findUserCheckpoints(base, String(pid), version, uid);
      return userCheckpoints.ok
        ? unlessIncompatible(userCheckpoints.value.at(-1) as ListedCheckpoint)
        : userCheckpoints;
    }
    return pid === 0 ? findCheckpointAt(directory, version) : findCheckpoint(base, String(pid), version);
  }

  /**
   * Checks a checkpoint, copies its images, and builds the plan for krg-restart.
   *
   * @param recordParent the cgroup below which the program will run; undefined for root and for
   *   restarts after a reboot
   * @param scope 'parents' if the caller will recreate missing files, and then call `checkPathOwners` itself
   */
  async prepare(
    stored: StoredCheckpoint,
    recordParent?: string,
    scope: 'all' | 'parents' = 'all',
  ): Promise<Result<PreparedRestart>> {
    const unconfirmed = this.confirmations.whyUnconfirmed(stored);
    if (unconfirmed !== undefined) return { ok: false, error: unconfirmed };
    const [manifest, { directory }] = [completeManifest(stored), stored];
    const obstacle = await this.findObstacle({ manifest, directory });
    if (obstacle !== undefined) return { ok: false, error: obstacle };
    const damaged = await findDamaged(directory);
    if (damaged !== undefined)
      return refuse('checkpoint-damaged', { damage: describeDamage(directory, damaged) });
    const rootOpened = await verifyRootOpenedFiles(this.agent.files, manifest.rootOpened ?? []);
    if (!rootOpened.ok) return rootOpened;
    const takeover = await checkPathOwners(this.agent, directory, userOf(manifest), scope);
    const verifySource = (): Promise<Refusal | undefined> => whyReplaced({ manifest, directory });
    // The refusal names a path from the images, so verify that the images are still the checked ones.
    if (takeover !== undefined) return { ok: false, error: (await verifySource()) ?? takeover };
    const mark = this.restoreMarkOf({ manifest, directory });
    const copy = await copyImages(this.agent.nativeDirectory, directory, userOf(manifest), verifySource);
    if (!copy.ok) return copy;
    const images = copy.value;
    const plan = await removeCopyOnError(images, () =>
      this.buildPlan(manifest, images, prepareInheritedFiles(images, rootOpened.value), recordParent),
    );
    return ok({ images, plan: { ...plan, mark } });
  }

  private async findObstacle({ manifest, directory }: StoredCheckpoint): Promise<Refusal | undefined> {
    // See `withCallerLimits`. An automatic restart has no caller whose credentials could bound the manifest's.
    if (manifest.format === 2 && manifest.hardLimits.length === 0)
      return refusal('checkpoint-old-needs-caller', { directory });
    return (await this.checkNodeCanRestart(manifest)) ?? this.checkPidConflicts(manifest);
  }

  private async checkNodeCanRestart({
    criuVersion: checkpointVersion,
    uid,
    userName = '',
    groupNames,
    user,
  }: Manifest): Promise<Refusal | undefined> {
    const { criuHealth, peers } = this.agent;
    const { version: installedVersion, obstacle } = await criuHealth.check();
    if (obstacle !== undefined) return { ...withContext(peers.self.name, obstacle), kind: 'failed' };
    const tracingObstacle = ptraceRefusalReason(user !== null);
    if (tracingObstacle !== undefined)
      return {
        ...withContext(`${peers.self.name} cannot restart the checkpoint`, tracingObstacle),
        kind: 'failed',
      };
    const userMismatch =
      (await whyOtherAccount(uid, userName)) ??
      (user === null ? undefined : await whyAccountRefused(this.agent, user, groupNames));
    if (userMismatch !== undefined) return { ...userMismatch, kind: 'not-permitted' };
    return isOlderVersion(installedVersion, checkpointVersion)
      ? refusal('checkpoint-from-newer-criu', { checkpointVersion, node: peers.self.name, installedVersion })
      : undefined;
  }

  // Checks that the checkpoint's PIDs are free in the whole cluster.
  private async checkPidConflicts({ pid, comm, members }: Manifest): Promise<Refusal | undefined> {
    const { peers } = this.agent;
    const takenPid = members.find((treePid) => readStat(treePid) !== undefined);
    if (takenPid !== undefined)
      return refusal('restart-pid-in-use', {
        pid,
        comm,
        takenPid,
        holder: readStat(takenPid)?.comm ?? 'another process',
        node: peers.self.name,
      });
    const { processes = [] } = await this.processes.clusterProcesses({
      pids: [...members],
      withReasons: false,
      withRelatives: false,
      node: 0,
    });
    const [conflicting] = processes;
    if (conflicting !== undefined)
      return refusal('restart-pid-in-use', {
        pid,
        comm,
        takenPid: conflicting.pid ?? 0,
        holder: conflicting.comm ?? '',
        node: peers.name(conflicting.node ?? 0),
      });
    return this.checkHomeNode(pid, comm);
  }

  // Refuses if the PID belongs to another node that is up, because that node could assign the PID again.
  private checkHomeNode(pid: number, comm: string): Refusal | undefined {
    const home = this.processes.nodes().nodes?.find(({ id }) => id === homeNode(pid));
    if (home === undefined || home.id === this.agent.peers.self.id || DOWN_STATES.has(home.state ?? ''))
      return undefined;
    return refusal('restart-on-wrong-node', { pid, comm, node: home.name ?? '', state: home.state ?? '' });
  }

  private buildPlan(
    manifest: Manifest,
    directory: string,
    passedFiles: readonly InheritedFile[],
    recordParent?: string,
  ): RestartCommand {
    const { pid, capabilities, channels, clocks, hardLimits, ledTerminal, lost, scheduling } = manifest;
    const owner = ownerOf(manifest);
    const isUnprivileged = owner.kind === 'user';
    const { agent } = this;
    const openChannels = channels.filter(({ kind, fd }) => kind !== 'file' && fd >= 0);
    const inherit = [
      ...openChannels.map(({ id, kind, restoreKey }) => ({
        fd: FIRST_DESCRIPTOR + id,
        kind,
        key: restoreKey,
      })),
      ...inheritFdEntries(passedFiles),
    ];
    return {
      pid,
      cgroup: capabilities === '' ? undefined : agent.cgroups.createRecordCgroup(capabilities, recordParent),
      pidMax: planPidMax(directory, localRange(agent.config.node.id)),
      criu: {
        images: directory,
        preload: join(agent.nativeDirectory, 'krg-ctty.so'),
        ...ownerSettings(owner, { clockOffsets: restartOffsets(clocks), hardLimits, capabilities }),
      },
      isLeader: isUnprivileged && ledTerminal,
      scheduling,
      streams: openChannels.map(({ id, kind, direction, fd }) => ({
        fd: FIRST_DESCRIPTOR + id,
        kind,
        direction,
        originalFd: fd,
      })),
      lostSockets: lost,
      ...describeRootOpened(passedFiles),
      criuRequest: restoreRequest({
        directory: isUnprivileged ? '.' : directory,
        inherit,
        isLazy: false,
        isUnprivileged,
      }),
      command: [
        ...agent.failpoints.command('criu-restore', agent.config.criu.command),
        ...(isUnprivileged ? [NO_CONFIG_ARGUMENT] : []),
      ],
    };
  }
}

// A manifest of format 2 records no hard limits, so the program may not exceed those of the caller.
function withCallerLimits(manifest: Manifest, { uid, pid }: Pick<Caller, 'uid' | 'pid'>): Manifest {
  if (manifest.format !== 2) return manifest;
  const stat = readStat(pid);
  const callers = stat === undefined ? [] : [{ outerPid: pid, stat }];
  return {
    ...manifest,
    hardLimits: readHardLimits(callers, uid === 0 ? { kind: 'root' } : ownerOf(manifest)),
  };
}

// Has krg-restart raise pid_max during the restore if needed. This node's pid_max is the end of its own PID
// range, and PIDs that other nodes assigned can lie above that limit.
function planPidMax(images: string, { high }: PidRange): PidMax | undefined {
  const highest = highestPid(images);
  return highest > high && hasPerNamespacePidMax(release())
    ? { raised: highest + 1, normal: high + 1 }
    : undefined;
}
