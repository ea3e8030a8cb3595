// The Prepare step of a migration, on the home node. Asks the target node to accept a process tree, and
// offers the target a homefs server. homefs is the FUSE file system that serves the home node's files, which
// most nodes do not share.
import type {
  FileIdentity__Output,
  PrepareReply__Output,
  PrepareRequest,
  Refusal,
  SandboxRef,
  TreeDescription__Output,
} from '../../../proto';
import { containsJob } from '../../../proto/capability-cgroup';
import { cannotMigrate, decodeRefusal, refusal, RefusalError, withContext } from '../../../proto/errors';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { unwrapReply } from '../../cluster/rpc/peer-client';
import { reportedGroupNames } from '../../platform/linux/user-names';
import { diskFullReason } from '../../platform/daemon/private-directory';
import type { NodeLocalResources } from '../../platform/daemon/record-store';
import { userNameOf } from '../../platform/linux/visiting-users';
import { whyAccountRefused } from '../../platform/native/account-check';
import { describeSocket } from '../../platform/linux/sockets';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { restrictedFileRefusal, findRestrictedFile, describeFile } from '../preflight/file-identity';
import type { BorrowedServer } from '../sandbox/file-servers';
import { PREPARE_TIMEOUT_MS } from '../sandbox/endpoint';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { passForeignBarrier } from '../sandbox/tree-barriers';
import { isNodeLocal } from '../sandbox/run-paths';
import type { AgentContext } from '../../context';
import { offerSharedFiles, sharedFilesOf, withdrawingSharedFiles } from '../trees/shared-files';
import { workerTargetRefusal } from '../../cluster/rpc/worker-placement';

const CONSIDER_TIMEOUT_MS = 5_000; // shorter than a client's timeout for the Destinations RPC

/** A target that has accepted the tree and waits for the images. */
export interface PreparedTarget {
  readonly reply: PrepareReply__Output;
  /**
   * The homefs server for the target, or undefined if the target needs no server from this node. The caller
   * must release the server.
   */
  readonly files: BorrowedServer | undefined;
}

/**
 * A migrating tree, its user, and whether the tree uses the target's own files and network instead of the
 * home node's.
 */
export interface MigrationSubject extends NodeLocalResources {
  readonly pid: number;
  readonly user: FileUser | 'root';
}

type HomeContext = Pick<
  AgentContext,
  'config' | 'files' | 'fileServers' | 'nativeDirectory' | 'nativeSockets' | 'peers' | 'remoteTrees' | 'table'
>;

/**
 * Calls Prepare on the target, and starts a homefs server if the target needs the home node's files.
 *
 * @throws {RefusalError} if the target does not accept the tree
 */
export async function prepareTarget(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  unnamed: PrepareRequest,
): Promise<PreparedTarget> {
  const { peers } = agent;
  const request = await withNames(agent, target, unnamed);
  const capacityError = diskFullReason(agent.config.paths);
  if (capacityError !== undefined)
    throw new RefusalError(
      refusal('node-out-of-disk', { node: `home node ${peers.self.name}`, shortage: capacityError }),
    );
  const sandbox = request.description?.sandbox ?? null;
  assertWorkerRules(agent, target, subject);
  assertSharedFilesServable(agent, target, subject, request);
  await assertHomeAccount(agent, target, subject, request);
  const { nodeFiles, nodeNetwork } = subject;
  if (!nodeFiles && sandbox === null) return prepareWithFileServer(agent, target, subject, request);
  const fullRequest =
    nodeFiles || sandbox === null
      ? request
      : await withExportedFiles(peers, target, sandbox, nodeNetwork, request);
  return {
    reply: unwrapReply(await peers.call(target.id, 'Prepare', fullRequest, PREPARE_TIMEOUT_MS)),
    files: undefined,
  };
}

/**
 * Waits until the target's cache reflects all earlier file changes. Call while the tree runs nowhere.
 *
 * @param filesHome see `HomeRecord.filesHome`
 * @throws if the target does not confirm in time
 */
export async function awaitCurrentFiles(
  { peers }: Pick<AgentContext, 'peers'>,
  target: ClusterNode,
  files: BorrowedServer | undefined,
  { filesHome, uid }: { readonly filesHome: number | undefined; readonly uid: number },
): Promise<void> {
  if (filesHome !== undefined) await passForeignBarrier(peers, filesHome, { target: target.id, uid });
  if (files !== undefined && !(await settlesWithin(files.barrier(), PREPARE_TIMEOUT_MS)))
    throw new Error(
      `${target.name} did not update its cache of this node's files within ${PREPARE_TIMEOUT_MS / 1000} s`,
    );
}

// Adds this node's names for the tree's users and groups, which the target compares with its own. A return to
// this node needs no user names, and so works while the directory service is down.
async function withNames(
  { config, peers }: HomeContext,
  target: ClusterNode,
  request: PrepareRequest,
): Promise<PrepareRequest> {
  const { description } = request;
  const processes = await Promise.all(
    (description?.processes ?? []).map(async (process) => ({
      ...process,
      userName: target.id === peers.self.id ? '' : await userNameOf(config, process.uid ?? 0),
    })),
  );
  return {
    ...request,
    description: { ...description, processes, groupNames: reportedGroupNames(description?.user) },
  };
}

// A target without the user's account cannot tell that the account has expired. A tree may always return home,
// and the account of a guest's child belongs to the guest's home node.
async function assertHomeAccount(
  agent: HomeContext,
  target: ClusterNode,
  { user }: MigrationSubject,
  { description }: PrepareRequest,
): Promise<void> {
  if (user === 'root' || target.id === agent.peers.self.id || description?.sandbox) return;
  const denial = await whyAccountRefused(agent, user);
  if (denial !== undefined) throw new RefusalError(denial);
}

// Every migration, remote exec and failover passes this check.
function assertWorkerRules({ peers }: HomeContext, target: ClusterNode, { user }: MigrationSubject): void {
  const rejection = workerTargetRefusal(peers, target, user === 'root' ? 'root' : 'user');
  if (rejection !== undefined) throw new RefusalError(rejection);
}

// Only this node's own file server can keep a shared file's offset here.
function assertSharedFilesServable(
  { peers }: HomeContext,
  target: ClusterNode,
  { pid, nodeFiles }: MigrationSubject,
  { description }: PrepareRequest,
): void {
  const [file] = sharedFilesOf(description?.channels);
  if (file === undefined || target.id === peers.self.id || (!nodeFiles && !description?.sandbox)) return;
  const cause = refusal('shared-file-needs-homefs', file);
  throw new RefusalError(cannotMigrate(pid, description?.processes?.[0]?.comm ?? '', cause));
}

async function prepareWithFileServer(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  request: PrepareRequest,
): Promise<PreparedTarget> {
  const { fileServers, peers } = agent;
  const { user } = subject;
  const isJob = containsJob(request.description ?? {});
  const borrower = {
    ...subject,
    target: target.id,
    isJob,
    hasGpus: (request.gpus ?? 0) > 0,
  };
  const described = await fileServers.describe();
  const callPrepare = async (
    server?: BorrowedServer,
    mounts = described.mounts,
  ): Promise<PrepareReply__Output> => {
    const { token = '', hasNetwork = false } = server ?? {};
    const offered = { ...request, files: { ...described, mounts, token, hasNetwork } };
    return unwrapReply(await peers.call(target.id, 'Prepare', offered, PREPARE_TIMEOUT_MS));
  };
  const unservedRefusal = whyRootFilesNotServed(agent, target, user, request);
  const isServed = target.id !== peers.self.id && unservedRefusal === undefined;
  let files = isServed ? await fileServers.find(borrower) : undefined;
  if (files === undefined) {
    const reply = await callPrepare();
    if (!reply.needsHomeFiles) return { reply, files };
    if (unservedRefusal !== undefined) throw new RefusalError(unservedRefusal);
    files = await fileServers.open(borrower);
  }
  const prepareWith = async (
    borrowed: BorrowedServer,
    mounts = described.mounts,
  ): Promise<PreparedTarget> => {
    const server = withdrawingSharedFiles(agent, subject.pid, borrowed);
    try {
      await assertFilesOpenable(agent, user, request, server.hidden);
      // A tree that leaves home for the first time offers its shared files once it is frozen.
      if (isServed && (request.program !== undefined || agent.remoteTrees.get(subject.pid) !== undefined))
        await offerSharedFiles(agent, subject.pid, sharedFilesOf(request.description?.channels));
      return { reply: await callPrepare(server, mounts), files: server };
    } catch (error) {
      server.release();
      throw error;
    }
  };
  const prepared = await prepareWith(files);
  if (!prepared.reply.needsHomeFiles) return prepared;
  // A shared file is on a file system that the target mounts itself, so the tree needs a sandbox without such mounts.
  prepared.files?.release();
  return prepareWith(await fileServers.open({ ...borrower, servesAllMounts: true }), []);
}

/**
 * A dry run of `prepareTarget` that reserves nothing and starts no file server. Checks that need a running
 * file server are skipped.
 *
 * @returns the services of the home node that the tree would have on the target
 * @throws {RefusalError} if the target would not accept the tree
 */
export async function considerTarget(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  request: PrepareRequest,
): Promise<TargetServices> {
  const { config, fileServers, peers } = agent;
  const { user, nodeFiles, nodeNetwork } = subject;
  assertWorkerRules(agent, target, subject);
  assertSharedFilesServable(agent, target, subject, request);
  await assertHomeAccount(agent, target, subject, request);
  const files = nodeFiles
    ? null
    : { ...(await fileServers.describe()), home: request.description?.sandbox?.home };
  const reply = unwrapReply(
    await peers.call(
      target.id,
      'CheckTarget',
      { ...(await withNames(agent, target, request)), files },
      CONSIDER_TIMEOUT_MS,
    ),
  );
  if (!reply.needsHomeFiles) return { files: null, homeNetwork: false };
  const unservedRefusal = whyRootFilesNotServed(agent, target, user, request);
  if (unservedRefusal !== undefined) throw new RefusalError(unservedRefusal);
  if (request.description?.sandbox === null)
    await assertFilesOpenable(agent, user, request, await fileServers.hidden(user));
  return {
    files: { shared: [] },
    homeNetwork: config.sandbox.network && !nodeNetwork,
  };
}

/** Whether a tree will have the home node's files (homefs) and network (the network proxy) on a target. */
export type TargetServices = Pick<PrepareReply__Output, 'files' | 'homeNetwork'>;

/**
 * Checks that the target offers the services that the tree needs: homefs for file locks, and the network
 * proxy for sockets.
 *
 * @throws {RefusalError} if a needed service is missing
 */
export function assertTargetServices(
  target: ClusterNode,
  { lockObstacle, processes, sockets, tree }: TreeDescription__Output,
  { files, homeNetwork }: TargetServices,
): void {
  const { name } = target;
  const [socket] = sockets;
  const reason =
    // Nodes that share a file system do not see each other's locks, so locks need homefs.
    lockObstacle !== '' && files === null
      ? decodeRefusal({ kind: 'cannot-move', code: 'holds-file-lock', message: lockObstacle })
      : // The real sockets stay on the home node, and only the network proxy can reach them.
        socket !== undefined && !homeNetwork
        ? refusal('home-network-unavailable', { socket: describeSocket(socket), node: name })
        : undefined;
  if (reason === undefined) return;
  throw new RefusalError(cannotMigrate(tree?.pid ?? 0, processes[0]?.comm ?? '', reason));
}

// Handles a process that was forked inside a sandbox. Such a process must keep the files of the sandbox's
// home node, so that node is asked to export its files to the target.
async function withExportedFiles(
  peers: AgentContext['peers'],
  target: ClusterNode,
  { id = '', home = 0 }: SandboxRef,
  nodeNetwork: boolean,
  request: PrepareRequest,
): Promise<PrepareRequest> {
  const { files, userName } = unwrapReply(
    await peers.call(
      home,
      'ExportFiles',
      { sandbox: id, target: target.id, nodeNetwork },
      PREPARE_TIMEOUT_MS,
    ),
  );
  const uid = request.description?.user?.uid;
  const processes = request.description?.processes?.map((process) =>
    process.uid === uid ? { ...process, userName } : process,
  );
  return { ...request, description: { ...request.description, processes }, files };
}

// Returns why a tree owned by root cannot use homefs, and would see only the file systems that both nodes
// share. Returns undefined if homefs is available.
function whyRootFilesNotServed(
  { config, peers }: Pick<AgentContext, 'config' | 'peers'>,
  target: ClusterNode,
  user: FileUser | 'root',
  { description }: PrepareRequest,
): Refusal | undefined {
  const unservedReason = description?.homefsObstacle ?? '';
  if (user !== 'root' || (config.sandbox.allow_root && unservedReason === '')) return undefined;
  return config.sandbox.allow_root
    ? refusal('credentials-not-servable', { node: target.name, cause: unservedReason })
    : refusal('root-files-not-exported', { node: target.name, homeName: peers.self.name });
}

// Checks that the tree's files can be reopened through homefs. The file server runs as the user, so the
// server cannot open a file that root opened for the process. Descriptors of such files are relayed as
// streams instead, but any other use prevents the migration. Hidden paths and most of the home node's /run are not
// served at all.
async function assertFilesOpenable(
  { files }: Pick<AgentContext, 'files'>,
  user: FileUser | 'root',
  { description }: PrepareRequest,
  hidden: readonly string[],
): Promise<void> {
  const wanted = (description?.files ?? []) as FileIdentity__Output[];
  const isHidden = ({ path }: FileIdentity__Output): boolean =>
    hidden.some((hiddenPath) => `${path}/`.startsWith(`${hiddenPath}/`));
  const hiddenFile = wanted.find(isHidden);
  const nodeLocalFile = wanted.find(({ path }) => isNodeLocal(path));
  const openFiles = wanted.filter((file) => !canBeRelayed(file, description));
  const restrictedFile = await findRestrictedFile(files, user, openFiles);
  const cause =
    (hiddenFile && refusal('file-hidden', { file: describeFile(hiddenFile) })) ??
    (nodeLocalFile && refusal('file-node-local', { file: describeFile(nodeLocalFile) })) ??
    (restrictedFile && restrictedFileRefusal(restrictedFile));
  if (cause !== undefined) throw new RefusalError(withContext('cannot migrate', cause));
}

// A tree gets its channels when it first leaves home, so a guest can relay no further file.
function canBeRelayed(
  { path, use }: FileIdentity__Output,
  description: PrepareRequest['description'],
): boolean {
  const { tree, channels = [] } = description ?? {};
  const isStream = use === 'read' || use === 'written' || use === 'appended';
  return isStream && ((tree?.generation ?? 0) === 0 || channels.some((channel) => channel.path === path));
}
