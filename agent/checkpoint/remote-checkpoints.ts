// Checkpoints a process tree that runs on a remote node to the disk of its home node. This works like the
// first half of a migration whose target is that disk: the remote node dumps the tree, resumes the tree, and
// then sends the images. This module contains both nodes' parts.
import {
  userOf,
  homeNode,
  ok,
  refuse,
  withContext,
  type CheckpointReply,
  type CheckpointRequest__Output,
  type Refusal,
  type Result,
  type TreeDescription__Output,
  type TreeDescription,
} from '../../proto';
import { catchRefusal, refusal, RefusalError } from '../../proto/errors';
import { containsJob, nameForRestart } from '../../proto/capability-cgroup';
import { refusalOfResult } from '../cluster/rpc/peer-client';
import type { CheckpointRecord, FileServerSavepoint, HomeRecord } from '../platform/daemon/record-store';
import { NO_CLOCKS } from '../platform/linux/proc/clocks';
import { reportedGroupNames, reportedUserName } from '../platform/linux/user-names';
import { createFinalDirectory } from '../platform/criu/pre-dump-rounds';
import { connectSender } from '../migration/common/data-link';
import { listenForData } from '../migration/target/receive-images';
import { findWrittenByOthers } from '../migration/home/appended-files';
import { createWriteCheck, backUpOpenFiles, backUpServedFiles } from '../migration/common/open-file-backups';
import { findPathOwners, storePathOwners, type PathOwners } from '../migration/common/path-owners';
import { assertRecordedCredentials } from '../migration/common/recorded-credentials';
import {
  ManifestReceiver,
  sendManifest,
  storeManifest,
  type TreeManifest,
} from '../migration/common/tree-manifest';
import type { ChannelKind, Direction } from '../platform/native/channel';
import { pagesId } from '../platform/native/native-link';
import { readStreamPositions } from '../platform/native/stream-positions';
import type { AgentContext } from '../context';
import type { DiskCapacity } from './disk-capacity';
import { linkBaseCheckpoint, type BaseCheckpoint } from './incremental';
import { JobFileSnapshotter, isJobCheckpoint, type JobFileNames } from './read-write-files';
import {
  completeImages,
  MANIFEST_FORMAT,
  commitCheckpoint,
  assertOnlyCriuImages,
  removeManifest,
  removeUnfinished,
  toCheckpointMessage,
  type Manifest,
  type CheckpointPaths,
} from './store';

type Dependencies = Pick<
  AgentContext,
  | 'config'
  | 'failpoints'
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

// Covers the whole operation. The home node's disk may be slow, and the tree runs during most of this time.
const CHECKPOINT_TIMEOUT_MS = 600_000;
const ARRIVAL_TIMEOUT_MS = 5000; // short, because the sender has already been told that all data arrived
const SAVEPOINT_TIMEOUT_MS = 5000; // short, because the tree is frozen meanwhile
// Replaces SAVEPOINT_TIMEOUT_MS if the home node also copies a job's open files into the checkpoint.
// Must exceed the timeout of krg-user-files, the helper that makes the copies.
const FILE_COPY_TIMEOUT_MS = 15_000;
const SEND_TIMEOUT_MS = 500_000;
const QUOTA_ERROR_CODE = 'EDQUOT';
const DENIED_FILE_PATTERN = /^cannot write ([ -~]+): Operation not permitted$/; // native/migration/pages/fetch-broker.c

/**
 * Runs on the home node: has `node` checkpoint the tree and send the images, and resolves when the checkpoint
 * is durable here.
 */
export async function fetchRemoteCheckpoint(
  agent: Dependencies,
  node: number,
  request: CheckpointRequest__Output,
  paths: CheckpointPaths,
  capacity: DiskCapacity,
): Promise<Result<CheckpointReply>> {
  const { pid, generation } = request;
  const { remoteTrees } = agent;
  let checkpointRecord: CheckpointRecord | undefined;
  let isRemoteReachable = true;
  remoteTrees.beginCheckpoint(pid);
  // Read these now, because `request.kill` ends the tree after the dump, possibly before the images arrive.
  const homeFacts = remoteTrees.get(pid)?.record;
  let fileSavepoints: FileServerSavepoint[] = [];
  const copies = new JobFileSnapshotter(agent, paths, capacity, (paths) =>
    findWrittenByOthers(agent, [pid], paths),
  );
  let owners: PathOwners | undefined;
  let inodes: readonly number[] = [];
  const takeSavepoint = async (
    names: JobFileNames,
    orphanCount: number,
    reopened: readonly string[],
  ): Promise<void> => {
    await agent.failpoints.trigger('home-savepoint');
    inodes = names.inodes;
    // For a tree with the remote node's files, the owners of the same paths on this node prove nothing.
    if (homeFacts?.nodeFiles !== true) owners = await findPathOwners(agent, fileUserOf(homeFacts), reopened);
    if (isJobCheckpoint(request)) await copyReadWriteFiles(agent, copies, node, homeFacts, names);
    fileSavepoints = await agent.fileServers.setSavepoint(homeFacts?.fileServer, pid, orphanCount > 0);
    if (orphanCount > 0) agent.journal.add('note', describeOrphans(pid, orphanCount));
  };
  try {
    // A failed lookup must not cost the checkpoint of a tree that `request.kill` has already ended.
    const userName = await ownerNameOf(homeFacts);
    const tree = { pid, generation, migrationId: 0 };
    const { pages, token } = await listenForData(agent, tree, paths.images, capacity.maxBytes);
    const receiver = new ManifestReceiver();
    remoteTrees.savepointCallbacks.set(token, takeSavepoint);
    remoteTrees.checkpointManifests.set(token, receiver);
    try {
      const baseCheckpoint = await linkBaseCheckpoint(paths, {
        node: agent.peers.name(node),
        owner: homeFacts?.owner,
      });
      const remoteRequest = { ...request, token, previousToken: baseCheckpoint.transferToken };
      const reply = await agent.peers.call(node, 'WriteCheckpoint', remoteRequest, CHECKPOINT_TIMEOUT_MS);
      const refusal = refusalOfResult(reply);
      if (refusal !== undefined) {
        isRemoteReachable = refusal.kind !== 'unreachable';
        return { ok: false, error: explainCheckpointFailure(refusal, pages.failure, capacity) };
      }
      const timeoutMessage = `timed out waiting for the checkpoint from ${agent.peers.name(node)}`;
      await pages.until(() => pages.hasReceivedImages, ARRIVAL_TIMEOUT_MS, timeoutMessage);
      await agent.failpoints.trigger('checkpoint-arrived');
      if (homeFacts?.fileServer !== undefined && fileSavepoints.length === 0)
        return refuse('checkpoint-without-savepoint', { node: agent.peers.name(node) });
      const received = receivedManifest(receiver, agent.peers.name(node));
      const streams = readStreamPositions(received.streams); // rejects invalid state before the commit
      const accepted = await acceptCheckpoint(
        agent,
        request,
        homeFacts,
        node,
        paths,
        { ...baseCheckpoint, transferToken: token, received, owners, inodes, userName },
        copies,
      );
      if (!accepted.ok) return accepted;
      const { description, manifest } = accepted.value;
      const { directory, version } = paths;
      const survives = containsJob(description);
      checkpointRecord = {
        directory,
        version,
        survives,
        streams,
        savepoints: survives ? fileSavepoints : [],
        hasUnloggedChanges: node === agent.peers.self.id,
      };
      const checkpoint = await toCheckpointMessage({ manifest, directory });
      const { downtimeMs = 0, noPrecopyReason = '' } = reply.ok ? reply.value : {};
      return ok({ checkpoint, downtimeMs, noPrecopyReason });
    } finally {
      remoteTrees.savepointCallbacks.delete(token);
      remoteTrees.checkpointManifests.delete(token);
      pages.end();
    }
  } finally {
    remoteTrees.endCheckpoint(pid, checkpointRecord, isRemoteReachable);
    await copies.close();
    await removeUnfinished(paths);
  }
}

function describeOrphans(pid: number, count: number): string {
  return `${pid}: the checkpoint omits ${count} orphaned ${count === 1 ? 'process' : 'processes'}, which a restart will not bring back`;
}

/** The parts of a remote tree's home record that a checkpoint needs. */
type HomeFacts = Pick<HomeRecord, 'pid' | 'owner' | 'fileServer'>;

function fileUserOf(homeFacts: HomeFacts | undefined): ReturnType<typeof userOf> {
  if (homeFacts?.owner === undefined) throw new RefusalError(refusal('owner-unknown'));
  return homeFacts.owner.kind === 'user' ? homeFacts.owner.credentials : 'root';
}

async function ownerNameOf(homeFacts: HomeFacts | undefined): Promise<string | undefined> {
  const user = fileUserOf(homeFacts);
  return user === 'root' ? undefined : reportedUserName(user.uid);
}

function receivedManifest({ manifest }: ManifestReceiver, nodeName: string): TreeManifest {
  if (manifest === undefined) throw new Error(`${nodeName} sent the images without a manifest`);
  return manifest;
}

// A job on another node uses this node's files only if homefs serves them. The paths come from the
// user's CRIU, so the paths are checked against what the file server allows.
async function copyReadWriteFiles(
  agent: Dependencies,
  copies: JobFileSnapshotter,
  node: number,
  homeFacts: HomeFacts | undefined,
  names: JobFileNames,
): Promise<void> {
  const { fileServer } = homeFacts ?? {};
  const user = fileUserOf(homeFacts);
  const hasNoNames = names.rewritten.length + names.written.length === 0;
  if (hasNoNames || node === agent.peers.self.id) return copies.takeSnapshot(user, names);
  if (fileServer !== undefined)
    await copies.takeSnapshot(user, names, await createWriteCheck(agent, user, fileServer));
}

interface ReceivedCheckpoint extends BaseCheckpoint {
  readonly received: TreeManifest;
  readonly owners?: PathOwners;
  /** The remote node's result of `listWrittenInodes`. */
  readonly inodes: readonly number[];
  /** Undefined for a tree of root's, which can have become any user's. */
  readonly userName?: string | undefined;
}

/**
 * Validates the images received from `node` and commits them as a checkpoint. Refuses if the images
 * contradict what the home node knows about the tree.
 */
export async function acceptCheckpoint(
  agent: Dependencies,
  { pid, kill }: CheckpointRequest__Output,
  homeFacts: HomeFacts | undefined,
  node: number,
  paths: CheckpointPaths,
  { round, transferToken, received, owners, inodes, userName }: ReceivedCheckpoint,
  copies?: Pick<JobFileSnapshotter, 'addToCheckpoint'>,
): Promise<Result<{ readonly description: TreeDescription__Output; readonly manifest: Manifest }>> {
  if (homeFacts === undefined) return refuse('process-exited', { pid });
  const { description } = received;
  if (description.tree?.pid !== homeFacts.pid) return refuse('checkpoint-identity-mismatch', { pid });
  try {
    assertRecordedCredentials(description, homeFacts);
  } catch (error) {
    return catchRefusal(error);
  }
  const manifest = {
    ...(await buildManifest(description, paths.version, agent.peers.name(node), userName)),
    transferToken,
  };
  await assertOnlyCriuImages(paths.images);
  await completeImages(paths, manifest);
  const precopyRounds = received.precopyRounds > 0 ? round : 0;
  createFinalDirectory(paths.complete, precopyRounds);
  await storeManifest(paths.complete, {
    description,
    mode: 'copy',
    lazy: [],
    precopyRounds,
    streams: received.streams,
  });
  await storePathOwners(paths.complete, owners);
  const backUp = node === agent.peers.self.id ? backUpOpenFiles : backUpServedFiles;
  const missingFileReason = (await copies?.addToCheckpoint())
    ? undefined
    : await backUp(agent, paths.complete, userOf(description), inodes, homeFacts.fileServer);
  // With `kill`, keep the checkpoint anyway, because no other copy of the tree's state remains.
  if (missingFileReason !== undefined && !kill)
    return refuse('open-file-backup-failed', { error: missingFileReason });
  await commitCheckpoint(agent.nativeDirectory, paths);
  return ok({ description, manifest });
}

// Replaces the remote node's error if the real cause was a lack of space here, or a file that krg-pages may not
// store. The remote node sees only a broken connection.
function explainCheckpointFailure(
  refusal: Refusal,
  failure: string | undefined,
  { limitReason }: DiskCapacity,
): Refusal {
  const name = DENIED_FILE_PATTERN.exec(failure ?? '')?.[1];
  if (name !== undefined) return refuse('checkpoint-file-not-allowed', { name: JSON.stringify(name) }).error;
  return failure?.includes(QUOTA_ERROR_CODE) === true
    ? refuse('checkpoint-transfer-over-quota', { quota: limitReason }).error
    : refusal;
}

/**
 * Runs on the remote node while the tree is frozen. Resolves when the home node has set a savepoint in its
 * undo log, which separates later file changes from earlier ones, and has copied a job's files.
 *
 * @throws {RefusalError} if the home node fails to do so
 */
export async function requestFileSavepoint(
  { peers }: Pick<AgentContext, 'peers'>,
  { pid, token }: CheckpointRequest__Output,
  orphanCount: number,
  reopenedPaths: string[],
  { rewritten, written, inodes }: JobFileNames,
): Promise<void> {
  const [readWriteFiles, writtenFiles, writtenInodes] = [[...rewritten], [...written], [...inodes]];
  const timeoutMs = writtenFiles.length === 0 ? SAVEPOINT_TIMEOUT_MS : FILE_COPY_TIMEOUT_MS;
  const reply = await peers.call(
    homeNode(pid) ?? 0,
    'CreateSavepoint',
    { token, readWriteFiles, writtenFiles, writtenInodes, orphanCount, reopenedPaths },
    timeoutMs,
  );
  const refusal = refusalOfResult(reply);
  if (refusal === undefined) return;
  const context = `the home node did not create a savepoint for ${pid}`;
  throw new RefusalError({ ...withContext(context, refusal), kind: 'busy' });
}

/** Runs on the remote node: sends the images and the manifest, and resolves when the home node has both. */
export async function sendCheckpoint(
  agent: Dependencies,
  { pid, generation, token }: CheckpointRequest__Output,
  directory: string,
  manifest: TreeManifest<TreeDescription>,
): Promise<void> {
  await removeManifest(directory);
  const target = homeNode(pid) ?? 0;
  const id = pagesId({ pid, generation, migrationId: 0 });
  const pages = await connectSender(agent, { id, target, token });
  try {
    pages.sendImages(directory, true);
    await pages.until(
      () => pages.completion !== undefined || !pages.isConnected,
      SEND_TIMEOUT_MS,
      'timed out sending the checkpoint to the home node',
    );
    if (pages.completion === undefined)
      throw new Error('the home node closed the connection before the checkpoint was complete');
  } finally {
    pages.end();
  }
  const refusal = await sendManifest(
    agent.peers,
    target,
    { pid, checkpointToken: token },
    manifest,
    SEND_TIMEOUT_MS,
  );
  if (refusal !== undefined) throw new RefusalError(refusal);
}

async function buildManifest(
  description: TreeDescription__Output,
  version: number,
  node: string,
  userName: string | undefined,
): Promise<Manifest> {
  const { processes, user, terminals, clocks } = description;
  const { isRoot, hardLimits, scheduling } = description;
  const [root] = processes;
  if (root === undefined) throw new Error('the checkpoint contains no process');
  const { pid, uid, comm, args } = root;
  return {
    format: MANIFEST_FORMAT,
    pid,
    version,
    comm,
    command: args.join(' '),
    timeMs: Date.now(),
    node,
    uid,
    userName: userName ?? (await reportedUserName(uid)),
    groupNames: reportedGroupNames(user),
    ...{ user, isRoot, hardLimits, scheduling },
    ledTerminal: (terminals?.sessionLeaders.length ?? 0) > 0,
    clocks: clocks ?? NO_CLOCKS,
    members: processes.map((treeProcess) => treeProcess.pid),
    capabilities: nameForRestart(processes),
    ...restartFieldsOf(description),
  };
}

/** Returns the fields of a manifest that only a restart on the home node reads. */
export function restartFieldsOf({
  channels,
  criuVersion,
  sockets,
}: TreeDescription__Output): Pick<Manifest, 'channels' | 'criuVersion' | 'lost'> {
  return {
    criuVersion,
    lost: sockets
      .filter(({ state }) => state === 'lost')
      .map((socket) => ({ pid: socket.pid, fd: socket.fd })),
    channels: channels
      .filter(({ fd }) => fd >= 0)
      .map(({ id, kind, direction, fd, key }) => ({
        id,
        kind: kind as ChannelKind,
        direction: direction as Direction,
        fd,
        restoreKey: key,
      })),
  };
}
