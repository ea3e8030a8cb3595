// The Prepare step of a migration, on the home node. Asks the target node to accept a process tree, and
// offers the target a homefs server. homefs is the FUSE file system that serves the home node's files, which
// most nodes do not share.
import type {
  FileIdentity__Output,
  PrepareReply__Output,
  PrepareRequest,
  Refusal,
  SandboxRef,
  TreeDescription,
  TreeDescription__Output,
} from '../../../proto';
import { containsJob } from '../../../proto/capability-cgroup';
import { cannotMigrate, decodeRefusal, refusal, RefusalError, withContext } from '../../../proto/errors';
import { whyTooLargeIfRestricted } from '../../cluster/rpc/gate';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { untrustedTargetRefusal } from '../../cluster/rpc/untrusted-placement';
import { unwrapReply } from '../../cluster/rpc/peer-client';
import { reportedGroupNames } from '../../platform/linux/user-names';
import { diskFullReason } from '../../platform/daemon/private-directory';
import type { NodeLocalResources, Taint } from '../../platform/daemon/record-store';
import { userNameOf } from '../../platform/linux/visiting-users';
import { isUserListed, isUserListedNow } from '../../platform/linux/account-names';
import { lookUpAccount, whyAccountRefused } from '../../platform/native/account-check';
import { describeSocket } from '../../platform/linux/sockets';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { restrictedFileRefusal, findRestrictedFile, describeFile } from '../preflight/file-identity';
import { verifyForeignFiles } from '../preflight/export-evidence';
import type { UsedFile } from '../sandbox/exported-paths';
import type { BorrowedServer } from '../sandbox/file-servers';
import { PREPARE_TIMEOUT_MS } from '../sandbox/endpoint';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { passForeignBarrier } from '../sandbox/tree-barriers';
import { isNodeLocal } from '../sandbox/run-paths';
import { isForkedByGuest } from '../../cluster/rpc/process-claims';
import { enclosingGuestOf } from '../trees/nested-trees';
import { treeProcessesAtHome } from '../trees/processes-at-home';
import { hasOptedIn, localConnectionRefusal, userSettingsOf } from '../trees/taint';
import type { AgentContext } from '../../context';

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
  /** From the home record. Undefined if the tree has never run on an untrusted node. */
  readonly taint: Taint | undefined;
}

type HomeContext = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'files'
  | 'fileServers'
  | 'guests'
  | 'nativeDirectory'
  | 'peers'
  | 'remoteTrees'
  | 'table'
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
  await assertTrustRules(agent, target, subject, request);
  await assertHomeAccount(agent, target, subject, request);
  const { nodeFiles, nodeNetwork, taint } = subject;
  if (taint !== undefined || (!nodeFiles && sandbox === null))
    return prepareWithFileServer(agent, target, subject, request);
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

// Rejects a placement that the rules for untrusted nodes and tainted trees forbid. Every migration, remote
// exec and failover passes this check before the target learns anything about the tree.
async function assertTrustRules(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  { description, source = 0 }: PrepareRequest,
): Promise<void> {
  const { config, peers } = agent;
  const { pid, user } = subject;
  // A record from an earlier krg version has no taint, and hence no export list with which to confine the tree.
  if (subject.taint === undefined && !peers.isTrusted(source))
    throw new RefusalError(refusal('source-untrusted', { source: peers.name(source), node: target.name }));
  const hasOptIn =
    target.isUntrusted === true && (await isOptedIn(config.untrusted.users, subject, description));
  const goesToUntrusted = target.isUntrusted === true && target.id !== peers.self.id;
  const rejection =
    untrustedTargetRefusal(
      peers,
      target,
      user === 'root' ? { kind: 'root' } : { kind: 'user', pid, hasOptIn, mode: config.untrusted.mode },
    ) ??
    whyNotRestrictable(target, subject, description, goesToUntrusted) ??
    (goesToUntrusted ? await whyNotDisclosable(agent, target, subject, description) : undefined);
  if (rejection !== undefined) throw new RefusalError(rejection);
}

// Applies the rules for a tree that is about to go to an untrusted node.
async function whyNotDisclosable(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  description: PrepareRequest['description'],
): Promise<Refusal | undefined> {
  return (
    whyOriginForeign(agent, target, subject) ??
    whyInputWithheld(agent.table, subject, description) ??
    whyGroupForeign(agent, target, subject)
  );
}

/**
 * Repeats the check of the opt-in just before a commit. The user or the administrator may have ended the opt-in
 * while an untrusted target delayed the migration or remote exec.
 *
 * @throws {RefusalError} if the target is untrusted and the opt-in has ended or `untrusted.mode` is now "off"
 */
export function assertStillOptedIn(
  { config, peers }: Pick<AgentContext, 'config' | 'peers'>,
  target: ClusterNode,
  { pid, user, taint }: Pick<MigrationSubject, 'pid' | 'user' | 'taint'>,
  processes: NonNullable<TreeDescription['processes']>,
): void {
  if (target.isUntrusted !== true || target.id === peers.self.id) return;
  const { choice } = taint ?? userSettingsOf(processes);
  const { users, mode } = config.untrusted;
  const hasOptIn = hasOptedIn(choice, user !== 'root' && isUserListedNow(users, user.uid));
  const rejection = untrustedTargetRefusal(peers, target, { kind: 'user', pid, hasOptIn, mode });
  if (rejection !== undefined) throw new RefusalError(rejection);
}

async function isOptedIn(
  listedUsers: readonly string[],
  { user, taint }: MigrationSubject,
  description: PrepareRequest['description'],
): Promise<boolean> {
  const { choice } = taint ?? userSettingsOf(description?.processes ?? []);
  return choice === 'undecided'
    ? user !== 'root' && isUserListed(listedUsers, user.uid)
    : choice === 'opted-in';
}

// Applies the rules for a tree that is tainted, or is about to be.
function whyNotRestrictable(
  target: ClusterNode,
  subject: MigrationSubject,
  description: PrepareRequest['description'],
  goesToUntrusted: boolean,
): Refusal | undefined {
  if (subject.taint === undefined && !goesToUntrusted) return undefined;
  return (
    whyNotConfinable(target, subject, description) ??
    whyStillConnected(target, subject, description) ??
    (goesToUntrusted ? whyTooLargeToReturn(target, description) : undefined)
  );
}

// Returns why a tree that is tainted, or is about to be, cannot have a restricted sandbox. A tree with
// `sandbox` uses the files of another home node, which has not agreed to export its files.
function whyNotConfinable(
  { name: node }: ClusterNode,
  { nodeFiles, taint }: MigrationSubject,
  description: PrepareRequest['description'],
): Refusal | undefined {
  const { sandbox = null, terminals } = description ?? {};
  if (sandbox !== null) return refusal('foreign-files-on-untrusted-node', { node });
  if (nodeFiles && taint !== undefined) return refusal('tainted-node-files', { node });
  return (terminals?.internal?.length ?? 0) > 0 ? refusal('tainted-own-terminal') : undefined;
}

// A tainted tree has passed this check before, and must stay free to leave the untrusted node.
function whyStillConnected(
  { name: node }: ClusterNode,
  { taint }: MigrationSubject,
  description: PrepareRequest['description'],
): Refusal | undefined {
  return taint === undefined ? localConnectionRefusal(description ?? {}, node) : undefined;
}

// A guest's or a task's child has this node as its home, but holds data and streams from the node where the program
// started. Only that node's settings could permit an untrusted node, and that node would not record the taint.
function whyOriginForeign(
  agent: HomeContext,
  { name: node }: Pick<ClusterNode, 'name'>,
  { pid, taint }: Pick<MigrationSubject, 'pid' | 'taint'>,
): Refusal | undefined {
  if (taint !== undefined) return undefined;
  const [root] = treeProcessesAtHome(agent, pid);
  if (root !== undefined && agent.cgroups.isInTask(root.outerPid))
    return refusal('task-on-untrusted-node', { node });
  if (!isForkedByGuest(pid)) return undefined;
  const ancestor = root && enclosingGuestOf(agent, root)?.record;
  // A program that has returned home is a guest here too.
  return ancestor?.home === agent.peers.self.id && !isForkedByGuest(ancestor.pid)
    ? whyOriginForeign(agent, { name: node }, { pid: ancestor.pid, taint })
    : refusal('guest-child-on-untrusted-node', { node, pid });
}

// A user may signal and opt in a process with a group that the user lacks, but may not trace that process. On the
// user's own untrusted node, the user would get the process's memory and the group's files.
async function whyGroupForeign(
  { nativeDirectory }: HomeContext,
  { name: node }: ClusterNode,
  { user, taint }: MigrationSubject,
): Promise<Refusal | undefined> {
  if (user === 'root' || taint !== undefined) return undefined;
  const { name, memberships } = await lookUpAccount(nativeDirectory, user.uid);
  // A user without an account gets no exports, and so is refused later.
  return name === undefined || memberships.has(user.gid)
    ? undefined
    : refusal('foreign-group-on-untrusted-node', { node, gid: user.gid, name });
}

// A tainted tree's deputy reads only its controlling terminal, so a read from another terminal would wait forever.
function whyInputWithheld(
  table: HomeContext['table'],
  { pid, taint }: MigrationSubject,
  description: PrepareRequest['description'],
): Refusal | undefined {
  const readsTerminal = description?.channels?.some(({ kind, fd }) => kind === 'tty' && fd === 0) === true;
  return readsTerminal && taint === undefined && table.byPid(pid)?.stat.ttyNr === 0
    ? refusal('tainted-foreign-terminal')
    : undefined;
}

// The untrusted node must describe the tree before the tree can leave, within the limits for its messages.
function whyTooLargeToReturn(
  { name: node }: ClusterNode,
  description: PrepareRequest['description'],
): Refusal | undefined {
  const cause = whyTooLargeIfRestricted('/krg.Peer/Describe', {
    description: { ...description, servedFiles: [] },
  });
  return cause === undefined ? undefined : refusal('too-large-for-untrusted-node', { node, cause });
}

// Supplies the exports of a tree's first restricted server. The krgrun of a remote exec only waits, and so keeps its
// files. The source of a migration reports the files later, after the freeze.
async function arrangeExports(
  agent: HomeContext,
  server: BorrowedServer,
  { pid, user, taint }: MigrationSubject,
  { description, source = 0, program }: PrepareRequest,
): Promise<void> {
  if (server.treeId === undefined || taint !== undefined) return;
  const { fileServers, files, peers } = agent;
  const { servedFiles = [], tree } = (description ?? {}) as Partial<TreeDescription__Output>;
  const verify = async (reported: readonly FileIdentity__Output[]): Promise<readonly UsedFile[]> =>
    source === peers.self.id ? reported : verifyForeignFiles(files, user, reported);
  if (program !== undefined) return server.exportFiles(servedFiles);
  fileServers.assertExportable(await verify(servedFiles)); // spares the tree a freeze
  fileServers.pendingExports.expect(pid, {
    migrationId: tree?.migrationId ?? 0,
    grant: async (reported) => server.exportFiles(await verify(reported)),
  });
}

async function prepareWithFileServer(
  agent: HomeContext,
  target: ClusterNode,
  subject: MigrationSubject,
  request: PrepareRequest,
): Promise<PreparedTarget> {
  const { fileServers, peers } = agent;
  const { user, taint } = subject;
  const isJob = containsJob(request.description ?? {});
  const borrower = {
    ...subject,
    target: target.id,
    isJob,
    hasGpus: (request.gpus ?? 0) > 0,
  };
  const described = await fileServers.describe();
  const callPrepare = async (server?: BorrowedServer): Promise<PrepareReply__Output> => {
    const { token = '', hasNetwork = false } = server ?? {};
    const offered = { ...request, files: { ...described, token, hasNetwork, confined: taint !== undefined } };
    return unwrapReply(await peers.call(target.id, 'Prepare', offered, PREPARE_TIMEOUT_MS));
  };
  const unservedRefusal = whyRootFilesNotServed(agent, target, user, request);
  const isServed = target.id !== peers.self.id && unservedRefusal === undefined;
  // The export list comes from the server, so a tree that is or becomes tainted always gets a server.
  const isRestricted = taint !== undefined || (isServed && target.isUntrusted === true);
  let files = isRestricted
    ? await fileServers.open(borrower)
    : isServed
      ? await fileServers.find(borrower)
      : undefined;
  if (files === undefined) {
    const reply = await callPrepare();
    if (!reply.needsHomeFiles) return { reply, files };
    if (unservedRefusal !== undefined) throw new RefusalError(unservedRefusal);
    files = await fileServers.open(borrower);
  }
  try {
    await arrangeExports(agent, files, subject, request);
    await assertFilesOpenable(agent, user, request, files.hidden, files.treeId !== undefined);
    return { reply: await callPrepare(files), files };
  } catch (error) {
    files.release();
    throw error;
  }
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
  const { user, nodeFiles, nodeNetwork, taint } = subject;
  await assertTrustRules(agent, target, subject, request);
  await assertHomeAccount(agent, target, subject, request);
  const files = nodeFiles
    ? null
    : {
        ...(await fileServers.describe()),
        home: request.description?.sandbox?.home,
        confined: taint !== undefined,
      };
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
    await assertFilesOpenable(
      agent,
      user,
      request,
      await fileServers.hidden(user),
      target.isUntrusted === true || taint !== undefined,
    );
  return {
    files: { shared: [] },
    homeNetwork: config.sandbox.network && (!nodeNetwork || taint !== undefined),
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
        : portRefusal(target, sockets);
  if (reason === undefined) return;
  throw new RefusalError(cannotMigrate(tree?.pid ?? 0, processes[0]?.comm ?? '', reason));
}

// The network proxy holds no port for an untrusted node, because clients trust the home node's ports.
function portRefusal(target: ClusterNode, sockets: TreeDescription__Output['sockets']): Refusal | undefined {
  const port = sockets.find(({ remote, state }) => remote === '' && state === '');
  return target.isUntrusted === true && port !== undefined
    ? refusal('port-on-untrusted-node', { socket: describeSocket(port), node: target.name })
    : undefined;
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
  { files, peers }: Pick<AgentContext, 'files' | 'peers'>,
  user: FileUser | 'root',
  { description, source = 0 }: PrepareRequest,
  hidden: readonly string[],
  isRestricted: boolean,
): Promise<void> {
  const wanted = (description?.files ?? []) as FileIdentity__Output[];
  const isHidden = ({ path }: FileIdentity__Output): boolean =>
    hidden.some((hiddenPath) => `${path}/`.startsWith(`${hiddenPath}/`));
  const hiddenFile = wanted.find(isHidden);
  const nodeLocalFile = wanted.find(({ path }) => isNodeLocal(path, isRestricted));
  // Root looks up no path that an untrusted node has named.
  const openFiles = peers.isTrusted(source) ? wanted.filter((file) => !canBeRelayed(file, description)) : [];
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
