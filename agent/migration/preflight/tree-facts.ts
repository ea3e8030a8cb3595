// The preflight: collects the facts from /proc that decide whether and how a process tree can migrate. Runs
// on the source node, once before the tree is frozen and once more after the freeze.
//
// The home node is the node where the tree started. A local tree has never migrated. A guest has migrated,
// and may run in a sandbox: namespaces that give the guest the home node's files and network. A deputy
// replaces each migrated process on the home node, and relays the channels, which are the descriptors that
// lead outside the tree.
import {
  findStalledProcess,
  readProcLinks,
  hasDetachedRoot,
} from '../../platform/linux/proc/exec-locked-entries';
import type { Owner, Terminals, UserCredentials__Output } from '../../../proto';
import { isRecordOf, type CapabilityRecord } from '../../../proto/capability-cgroup';
import { textOf } from '../../../proto/byte-text';
import { refusal, RefusalError, withContext, type Refusal } from '../../../proto/errors';
import {
  channelKey,
  descriptorKey,
  fileKey,
  isPipe,
  isIdleSocket,
  isSocket,
  isRegular,
  planDescriptors,
  type OutsideFacts,
} from './plan-descriptors';
import { assertFitsMainThread } from '../../platform/daemon/worker-jobs';
import { type ChannelPlan, type ProcessFd } from '../../platform/native/channel';
import type { FoundFile, OpenFiles, UserFiles } from '../../platform/native/user-files';
import type { OwnedProcess } from '../../platform/native/proc-memory-reader';
import { cacheLinks, type DescriptorIndex } from './descriptor-index';
import { findReachableListeners, findPrivateListeners } from './private-listeners';
import { limitDescriptors, limitProcesses, maxMapsBytes } from './inline-limits';
import { isInotifyInstance, kernelFilesReason, pendingLinkReason } from './kernel-files';
import {
  addressSpaceReason,
  exhaustedLimitReason,
  mainThreadReason,
  pipeCountReason,
  wordSizeReason,
} from './process-limits';
import { findBrokenConnections, socketQueueReason, withoutRelayPeers } from './socket-queues';
import { openDirectories, type DirectoryPair } from './safe-points';
import { ipcReason } from './sysv-ipc';
import {
  QUEUED_COMM,
  hasHome,
  type NodeProcess,
  type ProcessTable,
} from '../../platform/linux/process-table';
import {
  describeUnmigratableUnixSocket,
  isLogSocket,
  isNetproxySocket,
  SERVICE_DESCRIPTION,
  isDisplayServer,
  NETLINK_DESCRIPTION,
  type UnixSockets,
} from '../../platform/linux/sockets';
import {
  PF_EXITING,
  parseMaps,
  readMounts,
  readProcLink,
  readStat,
  readStatus,
  readWorkingDirectory,
  rootOf,
  type Mount,
  type NetworkSocket,
  type ProcFd,
  type ProcMap,
} from '../../platform/linux/proc/proc';
import { toOwner, type FileUser, type TreeUser } from '../../platform/linux/proc/credentials';
import { isUnchanged, processRef } from '../../platform/linux/proc/process-ref';
import { confinementReason, labelReason, readTreeCredentials } from './confinement';
import type { FileLookup } from './file-identity';
import { findRestrictedFiles, findRenamedStreams, unreadableDirectoryReason } from './restricted-files';
import { terminalsReason, describeTerminals } from './tree-terminals';
import { findOutputFiles, sharedResourceReason, type TreeResources } from './shared-resources';
import { overlayReason } from './overlays';
import { checkGhosts } from './unlinked-files';
import { describeUnnamedObject } from './unnamed-objects';
import { coreDumpReason } from './zombie-children';
import { unsupportedObjectReason } from './unsupported';
import { isWrittenFile, unlinkedFileReason, listTreeFiles, type TreeFile } from './tree-files';

const PF_KTHREAD = 0x00200000;
const MAX_MAPS_BYTES = 16 << 20; // per process; the kernel allows about 65,000 mappings
const MAX_PAIR_BYTES = 48; // two inode numbers
const NAMESPACES = ['mnt', 'net', 'uts', 'user', 'pid', 'cgroup'] as const;

export interface TreeFacts {
  readonly processes: readonly NodeProcess[];
  readonly channels: readonly ChannelPlan[];
  /** The descriptors that share an offset with outside processes. For a guest, all descriptors of those files. */
  readonly sharedFileFds: readonly ProcessFd[];
  readonly files: readonly TreeFile[];
  readonly maps: readonly ProcMap[];
  /**
   * Descriptors with file locks that stay on the home node (`locked`), and with file locks that migrate with
   * the tree (`transferredLocks`).
   */
  readonly locked: readonly ProcessFd[];
  readonly transferredLocks: readonly ProcessFd[];
  /** All descriptors of the files on which their process has a POSIX lock in `transferredLocks`. */
  readonly ownLocked: readonly ProcessFd[];
  /** The descriptors that are open for writing to a regular file that has a name. */
  readonly writtenFiles: readonly ProcessFd[];
  /** Paths of the listening Unix sockets that only the tree's own processes use. */
  readonly listening: readonly string[];
  /** The connections and bound ports that the home node keeps open for the tree. */
  readonly sockets: readonly HomeSocket[];
  /** All TCP, UDP and ping sockets of the tree, with one descriptor per socket. */
  readonly internetSockets: readonly ProcessFd[];
  /** The tree's Unix sockets other than channels, with one descriptor per socket. */
  readonly unixSockets: readonly ProcessFd[];
  /** Descriptors connected to syslog. */
  readonly syslogSockets: readonly ProcessFd[];
  /** Total traffic on the tree's connections, in bytes. */
  readonly socketBytes: number;
  /** True if the tree is connected to an X11 or Wayland display server. */
  readonly hasWindow: boolean;
  /** The descriptors of the tree's inotify instances. */
  readonly inotifyInstances: readonly ProcessFd[];
  /**
   * Files that were opened in another mount namespace but also exist in the tree's namespace. Maps CRIU's
   * name for each file to the path.
   */
  readonly foreignMountFiles: ReadonlyMap<string, string>;
  readonly terminals: Terminals | null;
  /** The open directories, which decide whether the tree is at a safe point. */
  readonly directories: readonly ProcessFd[];
  /** The processes that are in a recursive copy or comparison, which is no safe point either. */
  readonly directoryPairs: readonly DirectoryPair[];
  /** The connections with an unread error, which is no safe point either. */
  readonly brokenConnections: readonly ProcessFd[];
  /** Set if the tree has yet to link a file from O_TMPFILE, which is no safe point at home. */
  readonly pendingLink?: Refusal | undefined;
  /** The highest open descriptor number in the tree. */
  readonly highestDescriptor: number;
  /** The credentials that all processes of the tree have. */
  readonly user: UserCredentials__Output | 'root';
  /** Why the tree cannot migrate; undefined if the tree can migrate. */
  readonly reason: Refusal | undefined;
  /** True if `reason` is a file lock. */
  readonly isLocked?: boolean;
}

/** A socket that stays on the home node, identified by one of the tree's descriptors. */
export interface HomeSocket extends NetworkSocket {
  readonly pid: number;
  readonly fd: number;
  readonly inode: number;
  /**
   * True if the process holds the real socket on the home node. False if the process's peer is the network
   * proxy, krg-netproxy.
   */
  readonly isDirect: boolean;
}

/** Selects, by lock kind and path, the file locks that migrate with the tree and so are no obstacle. */
export type IgnoredLocks = (kind: string, path: string) => boolean;

/** The source node's services and knowledge that the preflight needs in addition to /proc. */
export interface PreflightContext {
  readonly table: ProcessTable;
  readonly index: DescriptorIndex;
  readonly files: UserFiles;
  /**
   * A process whose namespaces the tree must share, such as the agent or the init process of the guest PID
   * namespace.
   */
  readonly reference: number | 'self';
  /**
   * Returns a process's Kerrighed capabilities. A process's cgroup determines this record, which is found
   * even while the process is temporarily in a freeze cgroup.
   */
  readonly record: (proc: NodeProcess) => CapabilityRecord | undefined;
  /** The number of seccomp filters that the shim has installed in each process. By default 0. */
  readonly notifyFilters?: number;
  /** By default, no lock is ignored. */
  readonly ignoresLock?: ((...lock: Parameters<IgnoredLocks>) => boolean | Promise<boolean>) | undefined;
  /**
   * True if the target will access files through the home node's file server, and so cannot open files that
   * the user may not open. Undefined if the target is not known yet.
   */
  readonly isServed?: boolean;
  /** True if the tree will have the home node's network on the target. */
  readonly keepsNetwork?: boolean;
  /**
   * True for a checkpoint, which leaves the tree on its node. A user's lock against migration is then
   * ignored.
   */
  readonly isCheckpoint?: boolean;
  /** For a guest, the keys of the socket channels that lead to another user's process at home. */
  readonly foreignChannels?: readonly string[] | undefined;
  readonly isAtHome?: boolean;
  /**
   * Set for a guest that has returned to its home node and uses that node's files directly: the time at which
   * the program first started, in milliseconds since the epoch.
   */
  readonly returnedStartTimeMs?: number | undefined;
  /** True if the tree's network namespace belongs to a sandbox. */
  readonly isInSandbox?: boolean;
  /** Returns the name of the node that runs the guest of the deputy with this PID. */
  readonly nodeName: (pid: number) => string;
}

/** The facts about files and sockets that the tree shares with outside processes. */
type Sharing = Pick<
  OutsideFacts,
  'sharedFiles' | 'keptLocks' | 'privateListeners' | 'restrictedFiles' | 'outputFiles'
>;
/** The subset of Sharing that describes shared open files and locks. */
type NamedSharing = Omit<Sharing, 'privateListeners' | 'restrictedFiles' | 'outputFiles'>;

/** Runs the preflight for a tree that started on this node and has not migrated. */
export function gatherLocalFacts(root: NodeProcess, context: PreflightContext): Promise<TreeFacts> {
  return gatherFacts(root, context, async ({ processes, descriptors, maps }, user, sockets) => ({
    ...(await sharingOfLocal(processes, descriptors, context.index)),
    outputFiles: await findOutputFiles({ processes, descriptors, maps }, context.index.sharedResources),
    restrictedFiles:
      context.isServed === true
        ? await findRestrictedFiles(context.files, user, descriptors)
        : findRenamedStreams(descriptors),
    privateListeners: await findPrivateListeners(
      context.files,
      root,
      user,
      await findReachableListeners(context.files, rootOf(context.reference), user, descriptors, sockets),
    ),
  }));
}

/**
 * Runs the preflight for a guest.
 *
 * @param channelKeys CRIU's names for the guest's existing channels to the home node
 */
export function gatherGuestFacts(
  root: NodeProcess,
  context: PreflightContext,
  channelKeys: ReadonlySet<string>,
): Promise<TreeFacts> {
  const { files, returnedStartTimeMs, isCheckpoint } = context;
  const sharingOf = async (
    { descriptors }: TreeResources,
    user: FileUser | 'root',
    sockets: UnixSockets,
  ): Promise<Sharing> => {
    const listeners = await findReachableListeners(
      files,
      rootOf(context.reference),
      user,
      descriptors,
      sockets,
    );
    return {
      ...sharingOfGuest(descriptors, channelKeys),
      privateListeners:
        returnedStartTimeMs === undefined || isCheckpoint === true
          ? listeners
          : await findPrivateListeners(files, root, user, listeners, returnedStartTimeMs),
      restrictedFiles: new Set(),
      outputFiles: new Set(),
    };
  };
  return gatherFacts(root, context, sharingOf, channelKeys);
}

/**
 * Reads the memory mappings of the processes. `isComplete` is false if some process's maps were unreadable.
 * A process that has other credentials than those of `owner` has no mappings.
 *
 * @throws {TooLargeForMainThread} if the files have more than `maxBytes` in total
 */
export async function readMaps(
  files: Pick<UserFiles, 'procMemory'>,
  processes: readonly NodeProcess[],
  owner: Owner,
  maxBytes = maxMapsBytes(),
): Promise<{ readonly maps: readonly ProcMap[]; readonly isComplete: boolean }> {
  const texts = await files.procMemory.read('maps', ownedBy(owner, processes), MAX_MAPS_BYTES);
  const totalBytes = texts.reduce((sum, text) => sum + (text?.length ?? 0), 0);
  assertFitsMainThread(totalBytes, maxBytes);
  return {
    maps: processes.flatMap(({ outerPid }, index) =>
      parseMaps(textOf(texts[index] ?? Buffer.alloc(0)), outerPid),
    ),
    isComplete: texts.every((text) => text !== undefined && text.length <= MAX_MAPS_BYTES),
  };
}

function ownedBy(owner: Owner, processes: readonly NodeProcess[]): OwnedProcess[] {
  return processes.map((proc) => ({
    outerPid: proc.outerPid,
    uid: proc.uid,
    expected: processRef(proc, owner),
  }));
}

// The stack of a running thread cannot be located, so only the check of the frozen tree is complete.
async function readDirectoryPairs(
  files: Pick<UserFiles, 'procMemory'>,
  processes: readonly NodeProcess[],
  owner: Owner,
): Promise<DirectoryPair[]> {
  const texts = await files.procMemory.read('directory-pair', ownedBy(owner, processes), MAX_PAIR_BYTES);
  return processes
    .map(({ pid }, index) => ({ pid, inodes: texts[index]?.toString() ?? '' }))
    .filter(({ inodes }) => inodes !== '');
}

async function gatherFacts(
  root: NodeProcess,
  context: PreflightContext,
  sharingOf: (
    tree: TreeResources,
    user: FileUser | 'root',
    sockets: UnixSockets,
  ) => Sharing | Promise<Sharing>,
  channelKeys?: ReadonlySet<string>,
): Promise<TreeFacts> {
  const { table, index, reference } = context;
  const processes = table.treeOf(root);
  // A shell can have thousands of queued children, which need not be inspected.
  const inspected = queuedReason(processes) ? [root] : processes;
  limitProcesses(inspected);
  const credentials = await readTreeCredentials(context.files, inspected);
  const { user } = credentials;
  const blockedFacts = (reason: Refusal): TreeFacts => ({
    processes,
    channels: [],
    sharedFileFds: [],
    files: [],
    maps: [],
    locked: [],
    transferredLocks: [],
    ownLocked: [],
    writtenFiles: [],
    listening: [],
    sockets: [],
    internetSockets: [],
    unixSockets: [],
    syslogSockets: [],
    socketBytes: 0,
    hasWindow: false,
    inotifyInstances: [],
    foreignMountFiles: new Map(),
    terminals: null,
    directories: [],
    directoryPairs: [],
    brokenConnections: [],
    highestDescriptor: 0,
    user,
    reason,
  });
  const processReason = await earlyReason(processes, context, credentials, channelKeys !== undefined);
  if (processReason !== undefined) return blockedFacts(processReason);
  const owner = toOwner(user);
  const found = await listDescriptors(context.files, processes, owner);
  if ('reason' in found) return blockedFacts(found.reason);
  const all = pairWithPids(processes, found.open);
  const foreignMountFiles = await findForeignMountFiles(all, context);
  const descriptors = await Promise.all(
    all.map((item) => withoutLocks(withLocalMountId(item, foreignMountFiles), context.ignoresLock)),
  );
  const { maps, isComplete } = await readMaps(context.files, processes, owner);
  const directoryPairs = await readDirectoryPairs(context.files, processes, owner);
  const sockets = await index.unixSockets(root, descriptors);
  const sharing = await sharingOf({ processes, descriptors, maps }, user, sockets);
  const services = findServiceSockets(descriptors, context, sockets, channelKeys);
  const homeSockets = findHomeSockets(processes, descriptors, context, services);
  const mounts = readMounts(reference);
  const outside = {
    ...(await gatherOutsideFacts(processes, descriptors, index, mounts, homeSockets.inodes)),
    ...sharing,
  };
  const plan = planDescriptors(withoutRelayPeers(root, descriptors, context.foreignChannels), outside);
  const renamed = findRenamedStreams(descriptors);
  const staysAtHome = (item: ProcessFd): boolean =>
    sharing.outputFiles.has(descriptorKey(item)) ||
    (renamed.has(descriptorKey(item)) &&
      (context.isServed !== false || sharing.restrictedFiles.has(descriptorKey(item))));
  // Omits the descriptors whose files stay on the home node and are relayed as streams.
  const migratingFds = descriptors.filter((item) => !staysAtHome(item));
  const workingDirectories = processes.flatMap((proc) => readWorkingDirectory(proc.outerPid) ?? []);
  const allowsObjects = [channelKeys !== undefined, context.isCheckpoint].includes(true);
  const blocker =
    plan.reason ??
    (isComplete ? undefined : refusal('memory-maps-unreadable', { pid: root.pid })) ??
    descriptorsReason({ processes, user }, descriptors, sockets, mounts, context) ??
    unlinkedFileReason(migratingFds) ??
    (await mappingReason(context, processes, maps, channelKeys !== undefined)) ??
    (await ipcReason({ processes, maps, user }, context, reference)) ??
    (await sharingReason({ processes, descriptors: migratingFds, maps }, index, allowsObjects));
  const deleted = { descriptors: migratingFds, maps, workingDirectories };
  const reason = blocker ?? (await checkGhosts(context.files, user, deleted));
  const transferredLocks = all.filter(
    ({ fd }, index) => fd.locks.length > (descriptors[index]?.fd.locks.length ?? 0),
  );
  return {
    processes,
    channels: plan.channels,
    sharedFileFds: descriptors.filter((item) => sharing.sharedFiles.has(descriptorKey(item))),
    files: listTreeFiles(descriptors, maps, workingDirectories),
    maps,
    locked: descriptors.filter(({ fd }) => fd.locks.length > 0),
    transferredLocks,
    ownLocked: ownLocked(all, transferredLocks),
    writtenFiles: migratingFds.filter(isWrittenFile),
    listening: [...sharing.privateListeners.values()],
    sockets: homeSockets.sockets,
    internetSockets: internetSockets(root, descriptors, index),
    unixSockets: unixSocketsToDump(descriptors, sockets, plan.channels),
    syslogSockets: descriptors.filter(({ fd }) => outside.logSockets.has(fd.inode)),
    socketBytes: homeSockets.bytes,
    hasWindow: hasWindow(descriptors, homeSockets, sockets),
    inotifyInstances: descriptors.filter(isInotifyInstance),
    foreignMountFiles: new Map([...foreignMountFiles].map(([key, { path }]) => [key, path])),
    terminals: describeTerminals(processes, descriptors, plan.channels),
    directories: openDirectories(all),
    directoryPairs,
    brokenConnections: findBrokenConnections(descriptors, plan.channels),
    pendingLink: pendingLinkReason(migratingFds),
    highestDescriptor: descriptors.reduce((highest, { fd }) => Math.max(highest, fd.fd), 0),
    user,
    reason,
    isLocked: plan.isLock === true,
  };
}

// The scheduler ignores a user's capabilities for root's processes, but relies on cached UIDs. This check uses the
// current credentials, and is repeated on the frozen tree.
function elevationReason(
  processes: readonly NodeProcess[],
  user: TreeFacts['user'],
  { record }: PreflightContext,
): Refusal | undefined {
  const elevated = user === 'root' ? processes.find((proc) => !isRecordOf(record(proc), 0)) : undefined;
  return elevated && refusal('elevated-program', { pid: elevated.pid });
}

// Runs the checks of the descriptors that need no facts about other processes.
function descriptorsReason(
  { processes, user }: Pick<TreeFacts, 'processes' | 'user'>,
  descriptors: readonly ProcessFd[],
  sockets: UnixSockets,
  mounts: ReadonlyMap<number, Mount>,
  context: PreflightContext,
): Refusal | undefined {
  return (
    namedPipeReason(descriptors, context) ??
    terminalsReason(descriptors, processes) ??
    kernelFilesReason(processes, descriptors, mounts) ??
    exhaustedLimitReason(processes, descriptors) ??
    pipeCountReason(descriptors) ??
    socketQueueReason(descriptors, sockets) ??
    boundPortReason(descriptors, context) ??
    connectingReason(descriptors, context) ??
    socketOptionReason(descriptors, context) ??
    unreadableDirectoryReason(user, descriptors)
  );
}

// Refuses the memory, unlinked files, unnamed objects and ptys that the tree shares with outside processes. The
// last two are allowed for a checkpoint, after which the tree keeps the originals. They are also allowed for a tree
// that has migrated before, so that a guest that shares one with its own orphan can still leave its node.
async function sharingReason(
  tree: TreeResources,
  index: DescriptorIndex,
  allowsObjects: boolean,
): Promise<Refusal | undefined> {
  const reason = await sharedResourceReason(tree, index.sharedResources);
  if (reason !== undefined || allowsObjects) return reason;
  const found = await index.findSharedObject(tree.processes, tree.descriptors);
  if (found === undefined) return slaveUserReason(tree, index);
  const { pid, fd } = found;
  return refusal('shared-kernel-object', {
    pid,
    fd: fd.fd,
    object: describeUnnamedObject(fd.link) ?? fd.link,
  });
}

async function slaveUserReason(tree: TreeResources, index: DescriptorIndex): Promise<Refusal | undefined> {
  const found = await index.findSlaveUser(tree.processes, tree.descriptors);
  if (found === undefined) return undefined;
  const { master, user } = found;
  return refusal('pty-used-outside', {
    pid: master.pid,
    index: master.fd.ttyIndex,
    other: user.pid,
    comm: user.stat.comm,
  });
}

// All sandboxes have the same network devices, so a socket that is bound to one of those devices can migrate.
function socketOptionReason(
  descriptors: readonly ProcessFd[],
  { isInSandbox, isCheckpoint }: PreflightContext,
): Refusal | undefined {
  if (isCheckpoint === true) return undefined;
  for (const { pid, fd } of descriptors) {
    const option = fd.unsupportedOption;
    if (option === undefined || (option === 'SO_BINDTODEVICE' && isInSandbox === true)) continue;
    return refusal('socket-not-migratable', { pid, fd: fd.fd, socket: `a socket with the option ${option}` });
  }
  return undefined;
}

// Programs bind a TCP port without listening, as a lock or a reservation. The network proxy holds only listening
// ports on the home node, so a migration would release this port.
function boundPortReason(
  descriptors: readonly ProcessFd[],
  { isAtHome, isInSandbox, isCheckpoint }: PreflightContext,
): Refusal | undefined {
  if (isAtHome !== true || isInSandbox === true || isCheckpoint === true) return undefined;
  const found = descriptors.find(({ fd }) => fd.socketState === 'BOUND_PORT');
  const socket = 'a bound, non-listening TCP socket';
  return found && refusal('socket-not-migratable', { pid: found.pid, fd: found.fd.fd, socket });
}

// The network proxy takes over only established connections. A checkpoint hands over no sockets.
function connectingReason(
  descriptors: readonly ProcessFd[],
  { isCheckpoint }: PreflightContext,
): Refusal | undefined {
  if (isCheckpoint === true) return undefined;
  const found = descriptors.find(({ fd }) => fd.socketState === 'CONNECTING');
  return found && refusal('connect-in-progress', { pid: found.pid, fd: found.fd.fd });
}

// Keeps a guest at home while the guest has a named pipe open, because any local process may open the other
// end. The named pipes that the tree had open when it first left are channels, and so are unnamed in the guest.
function namedPipeReason(
  descriptors: readonly ProcessFd[],
  { returnedStartTimeMs, isCheckpoint }: PreflightContext,
): Refusal | undefined {
  if (returnedStartTimeMs === undefined || isCheckpoint === true) return undefined;
  const pipe = descriptors.find(({ fd }) => isPipe(fd) && fd.link.startsWith('/'));
  return pipe && refusal('named-pipe-open', { pid: pipe.pid, fd: pipe.fd.fd, path: pipe.fd.link });
}

// Runs the checks that need no descriptors.
async function earlyReason(
  processes: readonly NodeProcess[],
  context: PreflightContext,
  credentials: TreeUser,
  hasDeputies: boolean,
): Promise<Refusal | undefined> {
  return (
    queuedReason(processes) ??
    stalledReason(processes) ??
    processesReason(processes, context) ??
    credentials.reason ??
    elevationReason(processes, credentials.user, context) ??
    (hasDeputies || context.isCheckpoint === true ? undefined : wordSizeReason(processes)) ??
    addressSpaceReason(processes) ??
    (await labelReason(context.files, processes))
  );
}

/**
 * Refuses a tree while any process of its user is stalled inside execve, and for some time afterward. The links of
 * such a process are unreadable, so the preflight cannot tell which resources the process shares with the tree.
 */
export function stalledReason([root]: readonly NodeProcess[]): Refusal | undefined {
  const pid = root && findStalledProcess(root.uid);
  return pid === undefined ? undefined : refusal('stalled-in-execve', { pid });
}

// On another node, a queued job would lose its place and start immediately.
function queuedReason(processes: readonly NodeProcess[]): Refusal | undefined {
  const queued = processes.find(({ kind, stat }) => kind === 'local' && stat.comm === QUEUED_COMM);
  return queued && refusal('job-queued', { pid: queued.pid });
}

// Refuses a tree in which a process has gained privileges since the check of the credentials, or has a thread
// to which the listing does not apply.
async function listDescriptors(
  files: UserFiles,
  processes: readonly NodeProcess[],
  owner: Owner,
): Promise<OpenFiles> {
  const found = await files.descriptors(processes.map((proc) => processRef(proc, owner)));
  if ('reason' in found) return found;
  limitDescriptors(found.open);
  const changed = processes.find((proc) => found.rejected.includes(proc.outerPid) && !hasEnded(proc));
  if (changed !== undefined)
    return { reason: refusal('setuid-program', { pid: changed.pid, comm: changed.stat.comm }) };
  const split = processes.find((proc) => found.withPrivateThread.includes(proc.outerPid));
  if (split === undefined) return found;
  const link = 'a thread with its own working directory, descriptors or namespace';
  return { reason: refusal('unsupported-kernel-object', { pid: split.pid, link }) };
}

/**
 * Returns a lookup for the `procPath` of a tree's files. These paths name a process by PID, so the lookup finds
 * nothing in a process that has gained privileges or lost its PID by the end of the lookup.
 */
export function verifiedLookup(
  files: Pick<UserFiles, 'follow'>,
  { processes, user }: Pick<TreeFacts, 'processes' | 'user'>,
): FileLookup {
  return async (paths, withHeader) => {
    const found = await files.follow(paths, withHeader);
    if (user === 'root' || paths.length === 0) return found;
    const verified = new Set(
      processes
        .filter((proc) => isUnchanged(processRef(proc, toOwner(user))))
        .map(({ outerPid }) => outerPid),
    );
    return found.map((file, index) => (verified.has(Number(paths[index]?.split('/')[2])) ? file : undefined));
  };
}

async function mappingReason(
  { files, reference }: PreflightContext,
  processes: readonly NodeProcess[],
  maps: readonly ProcMap[],
  isGuest: boolean,
): Promise<Refusal | undefined> {
  return mapsReason(processes, maps) ?? (isGuest ? undefined : await overlayReason(files, reference, maps));
}

function pairWithPids(processes: readonly NodeProcess[], open: readonly (readonly ProcFd[])[]): ProcessFd[] {
  for (const [index, proc] of processes.entries()) cacheLinks(proc, open[index] ?? []);
  return processes.flatMap(({ pid }, index) => open[index]?.map((fd): ProcessFd => ({ pid, fd })) ?? []);
}

// Returns every descriptor of a file on which the same process has a POSIX lock. Closing any of these
// descriptors would release the process's locks.
function ownLocked(all: readonly ProcessFd[], transferredLocks: readonly ProcessFd[]): ProcessFd[] {
  const keyOf = ({ pid, fd }: ProcessFd): string => `${pid} ${fileKey(fd)}`;
  const files = new Set(transferredLocks.filter(({ fd }) => fd.locks.includes('POSIX')).map(keyOf));
  return all.filter((descriptor) => files.has(keyOf(descriptor)));
}

function hasWindow(
  descriptors: readonly ProcessFd[],
  { sockets }: HomeSocketSet,
  unix: UnixSockets,
): boolean {
  const peers = descriptors.map(({ fd }) =>
    isSocket(fd) ? unix.get(unix.get(fd.inode)?.peer ?? 0)?.path : '',
  );
  return [...sockets.map(({ remote: remoteAddress }) => remoteAddress), ...peers].some((peer) =>
    isDisplayServer(peer ?? ''),
  );
}

interface HomeSocketSet {
  readonly inodes: ReadonlySet<number>;
  readonly sockets: readonly HomeSocket[];
  /** Total traffic on the sockets, in bytes. */
  readonly bytes: number;
}

// Finds the sockets that the tree keeps on any target through the network proxy. Each socket is listed once,
// since any other holder must also belong to the tree. Netlink sockets are accepted too: they only query the
// kernel about the network, which looks the same on every node.
function findHomeSockets(
  [root]: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
  { index, keepsNetwork, isInSandbox }: PreflightContext,
  services: readonly HomeSocket[],
): HomeSocketSet {
  const open = descriptors.filter(({ fd }) => isSocket(fd));
  if (root === undefined || keepsNetwork !== true || open.length === 0)
    return { inodes: new Set(), sockets: [], bytes: 0 };
  const { pings, descriptions } = index.otherSockets(root.outerPid);
  const socketsByInode = new Map(open.map((item) => [item.fd.inode, item]));
  const found = [...socketsByInode.values()].flatMap(({ pid, fd }) => {
    const socket = fd.internet ?? pings.get(fd.inode);
    if (socket === undefined) return [];
    const { local, remote: remoteAddress, state } = socket;
    return [
      {
        local,
        remote: remoteAddress,
        state,
        pid,
        fd: fd.fd,
        inode: fd.inode,
        isDirect: isInSandbox !== true,
        bytes: fd.pos,
      },
    ];
  });
  const netlink = [...socketsByInode.keys()].filter(
    (inode) => descriptions.get(inode) === NETLINK_DESCRIPTION,
  );
  return {
    inodes: new Set([...[...found, ...services].map(({ inode }) => inode), ...netlink]),
    sockets: [...found, ...services],
    bytes: found.reduce((sum, { bytes }) => sum + bytes, 0),
  };
}

function internetSockets(
  { outerPid }: NodeProcess,
  descriptors: readonly ProcessFd[],
  index: DescriptorIndex,
): readonly ProcessFd[] {
  const open = new Map(descriptors.filter(({ fd }) => isSocket(fd)).map((item) => [item.fd.inode, item]));
  const pings = open.size === 0 ? open : index.otherSockets(outerPid).pings;
  return [...open.values()].filter(
    ({ fd }) => isIdleSocket(fd) || fd.internet !== undefined || pings.has(fd.inode),
  );
}

function unixSocketsToDump(
  descriptors: readonly ProcessFd[],
  sockets: UnixSockets,
  channels: TreeFacts['channels'],
): readonly ProcessFd[] {
  const relayed = new Set(channels.map(({ key }) => key));
  const found = descriptors.filter(
    ({ fd }) => isSocket(fd) && sockets.has(fd.inode) && !relayed.has(`unix[${fd.inode}]`),
  );
  return [...new Map(found.map((item) => [item.fd.inode, item])).values()];
}

// Finds the Unix socket connections that a guest opened after migrating. In a sandbox, the peer is
// krg-netproxy, which stands in for the home node's services. For a guest that has returned to the home node,
// the peer can be any process.
function findServiceSockets(
  descriptors: readonly ProcessFd[],
  { isAtHome, isInSandbox }: PreflightContext,
  sockets: UnixSockets,
  channelKeys: ReadonlySet<string> | undefined,
): HomeSocket[] {
  if (channelKeys === undefined) return []; // a local tree's connections become channels
  const inside = new Set(descriptors.map(({ fd }) => fd.inode));
  const socketsByInode = new Map(
    descriptors.filter(({ fd }) => isSocket(fd)).map((item) => [item.fd.inode, item]),
  );
  return [...socketsByInode.values()].flatMap(({ pid, fd: { fd, inode } }) => {
    const { peer = 0, packetType } = sockets.get(inode) ?? {};
    if (peer === 0 || packetType !== undefined || inside.has(peer) || channelKeys.has(`unix[${inode}]`))
      return [];
    const isDirect = isInSandbox !== true || !isNetproxySocket(sockets.get(peer)?.path ?? '');
    return isDirect && isAtHome !== true
      ? []
      : [{ local: '', remote: String(peer), state: '', pid, fd, inode, isDirect }];
  });
}

// Finds open files whose mount ID belongs to another mount namespace. A tree that returns home with a file
// lock gets the descriptor from the home node's file server, which has its own mount namespace.
async function findForeignMountFiles(
  descriptors: readonly ProcessFd[],
  { files, reference }: PreflightContext,
): Promise<Map<string, FoundFile>> {
  const named = descriptors.filter(({ fd }) => isRegular(fd) && fd.link.startsWith('/') && fd.mountId >= 0);
  if (named.length === 0) return new Map();
  const mounts = readMounts(reference);
  const foreign = named.filter(({ fd }) => !mounts.has(fd.mountId));
  const paths = foreign.map(({ fd }) => fd.link);
  const found = await files.find('root', rootOf(reference), paths);
  return new Map(
    foreign.flatMap(({ fd }, index): [string, FoundFile][] => {
      const file = found[index];
      const isSame = file?.dev === fd.dev && file.inode === fd.inode && file.path === fd.link;
      return isSame ? [[channelKey('file', fd), file]] : [];
    }),
  );
}

function withLocalMountId(
  descriptor: ProcessFd,
  foreignMountFiles: ReadonlyMap<string, FoundFile>,
): ProcessFd {
  const { pid, fd } = descriptor;
  if (foreignMountFiles.size === 0) return descriptor;
  const mountId = foreignMountFiles.get(channelKey('file', fd))?.mountId ?? fd.mountId;
  return { pid, fd: { ...fd, mountId } };
}

// Only the locks of regular files can migrate. FUSE passes no lock on a directory, named pipe or device to the
// home node, so such a lock would exclude nobody after a migration.
async function withoutLocks(
  descriptor: ProcessFd,
  isIgnored: PreflightContext['ignoresLock'],
): Promise<ProcessFd> {
  const { pid, fd } = descriptor;
  if (isIgnored === undefined || fd.locks.length === 0 || !isRegular(fd)) return descriptor;
  const ignored = new Set<string>();
  for (const kind of new Set(fd.locks)) if (await isIgnored(kind, fd.link)) ignored.add(kind);
  return { pid, fd: { ...fd, locks: fd.locks.filter((kind) => !ignored.has(kind)) } };
}

/** Collects the input of planDescriptors() for a single local process. */
export async function outsideFactsOfLocal(
  process: NodeProcess,
  descriptors: readonly ProcessFd[],
  index: DescriptorIndex,
): Promise<OutsideFacts> {
  return {
    ...(await gatherOutsideFacts([process], descriptors, index, readMounts(), new Set())),
    ...(await sharingOfLocal([process], descriptors, index)),
    privateListeners: new Map(),
    restrictedFiles: new Set(),
    outputFiles: new Set(),
  };
}

async function gatherOutsideFacts(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
  index: DescriptorIndex,
  mounts: ReadonlyMap<number, Mount>,
  homeSockets: ReadonlySet<number>,
): Promise<Omit<OutsideFacts, keyof Sharing>> {
  const [root] = processes;
  const outerPids = new Set(processes.map((proc) => proc.outerPid));
  const links = new Set(descriptors.map((entry) => entry.fd.link));
  const pipes = new Set(descriptors.filter((entry) => isPipe(entry.fd)).map((entry) => entry.fd.link));
  const sockets = descriptors.filter(({ fd }) => isSocket(fd));
  const unix = await index.unixSockets(root, sockets);
  const unixEntries = sockets.flatMap(({ fd }) => unix.get(fd.inode) ?? []);
  const isGuest = root?.kind === 'guest';
  const otherSocketTexts =
    root === undefined || sockets.length === 0 ? [] : index.otherSockets(root.outerPid).descriptions;
  return {
    // The agent may run in a container and miss the peers of a local process. The agent sees all guests.
    isComplete: isGuest,
    links: await index.linksHeldOutside(links, outerPids),
    pipeEnds: await index.pipeEndsOutside(pipes, outerPids),
    homeSockets,
    unixPeers: new Map(unixEntries.map(({ inode, peer }) => [inode, peer])),
    logSockets: new Set(
      unixEntries.filter((item) => isLogSocket(item, unix, isGuest)).map(({ inode }) => inode),
    ),
    fixedSockets: new Map([
      ...otherSocketTexts,
      ...sockets.flatMap(({ fd }): [number, string][] =>
        fd.internet === undefined ? [] : [[fd.inode, fd.internet.description]],
      ),
      ...unixEntries.flatMap((item): [number, string][] => {
        const text =
          describeUnmigratableUnixSocket(item) ??
          (homeSockets.has(item.inode) ? SERVICE_DESCRIPTION : undefined);
        return text === undefined ? [] : [[item.inode, text]];
      }),
    ]),
    packetSockets: new Map(
      unixEntries.flatMap(({ inode, packetType }) =>
        packetType === undefined ? [] : [[inode, `a Unix ${packetType} socket`]],
      ),
    ),
    mounts: new Set(mounts.keys()),
  };
}

// A guest's parent is the shim, krg's relay process, so the home node has already determined which files the
// guest shares. No outside process keeps the locks that the guest took on its current node.
function sharingOfGuest(descriptors: readonly ProcessFd[], channelKeys: ReadonlySet<string>): NamedSharing {
  // The mount is ignored, because a description that a returning guest has inherited is from another namespace.
  const inodeOf = (key: string): string => key.slice(key.indexOf(':'));
  const inodes = new Set([...channelKeys].filter((key) => key.startsWith('file[')).map(inodeOf));
  const shared = descriptors.filter(({ fd }) => isRegular(fd) && inodes.has(inodeOf(channelKey('file', fd))));
  return {
    sharedFiles: new Map(shared.map((entry) => [descriptorKey(entry), channelKey('file', entry.fd)])),
    keptLocks: new Set(),
  };
}

async function sharingOfLocal(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
  index: DescriptorIndex,
): Promise<NamedSharing> {
  const outerPids = new Map(processes.map((proc) => [proc.pid, proc.outerPid]));
  const treePids = new Set(outerPids.values());
  const sharedOpenFile = await index.sharedOpenFiles(
    descriptors.filter(({ fd }) => isRegular(fd) || fd.locks.length > 0).map(({ fd }) => fd.link),
    treePids,
  );
  const openFileOf = ({ pid, fd: { fd } }: ProcessFd): string | undefined =>
    sharedOpenFile({ outerPid: outerPids.get(pid) ?? 0, fd });
  const shared = descriptors
    .filter(({ fd }) => isRegular(fd))
    .flatMap((entry): [string, string][] => {
      const name = openFileOf(entry);
      return name === undefined ? [] : [[descriptorKey(entry), name]];
    });
  const locked = descriptors.filter(({ fd }) => fd.locks.length > 0);
  const unshared = locked.filter((entry) => openFileOf(entry) === undefined);
  // Before the freeze, the process may have exited or closed the file since the scan, which would explain why no
  // other holder was found.
  const released = await index.withoutLocks(processes, unshared);
  const keptLocks = [...locked.filter((entry) => openFileOf(entry) !== undefined), ...released];
  return {
    sharedFiles: new Map(shared),
    keptLocks: new Set(keptLocks.map(descriptorKey)),
  };
}

/** Returns a reason why these processes cannot migrate that does not depend on their open files. */
export function processesReason(
  processes: readonly NodeProcess[],
  context: PreflightContext,
): Refusal | undefined {
  const withoutMainThread = mainThreadReason(processes, context.table);
  if (withoutMainThread !== undefined) return withoutMainThread;
  for (const proc of processes) {
    const reason = singleProcessReason(proc, context);
    // Ignore a child that has exited, because the data read from /proc is meaningless.
    if (reason !== undefined && proc !== processes[0] && hasEnded(proc)) continue;
    if (reason !== undefined)
      return proc === processes[0]
        ? reason
        : withContext(`blocked by child ${proc.pid} (${proc.stat.comm})`, reason);
  }
  const remoteChild = context.table.deputiesBelow(processes)[0];
  if (remoteChild === undefined) return undefined;
  // A child has migrated separately. The child's deputy cannot migrate, and exists even after the child has
  // returned home.
  return refusal('child-is-remote', {
    pid: remoteChild.pid,
    comm: remoteChild.stat.comm,
    node: context.nodeName(remoteChild.pid),
  });
}

/**
 * Returns whether the process has exited since the process table was read, or is exiting. All /proc links of
 * such a process read as missing. Exiting can take a while in a sandbox, where closing files is slow.
 */
export function hasEnded(proc: NodeProcess): boolean {
  const stat = readStat(proc.outerPid);
  if (stat === undefined || stat.startTicks !== proc.stat.startTicks) return true;
  return stat.state === 'Z' || (stat.flags & PF_EXITING) !== 0;
}

/**
 * Throws `RefusalError` if a process of a frozen tree has been killed since the preflight. Call after the last
 * read of the tree's state, because /proc shows neither the cgroup nor the other settings of a killed process.
 */
export function assertNoneKilled({ processes }: Pick<TreeFacts, 'processes'>): void {
  const killed = processes.find((proc) => (proc.stat.flags & PF_EXITING) === 0 && hasEnded(proc));
  if (killed !== undefined) throw new RefusalError(refusal('process-exited', { pid: killed.pid }));
}

function singleProcessReason(
  proc: NodeProcess,
  { table, reference, record, notifyFilters, isCheckpoint = false }: PreflightContext,
): Refusal | undefined {
  const { pid } = proc;
  if ((proc.stat.flags & PF_KTHREAD) !== 0) return refusal('kernel-thread', { pid });
  if (!hasHome(proc)) return refusal('started-before-krg', { pid });
  if (proc.outerPid === process.pid) return refusal('process-is-agent', { pid });
  if (proc.stat.state === 'Z') return refusal('zombie-process', { pid });
  const capabilities = record(proc);
  if (capabilities?.locked === true && !isCheckpoint) return userLockReason(proc.pid);
  return (
    statusReason(proc, table, countKnownFilters(capabilities, notifyFilters)) ??
    namespaceReason(proc, reference)
  );
}

function countKnownFilters(capabilities: CapabilityRecord | undefined, notifyFilters = 0): number {
  return notifyFilters + (capabilities?.filtered === true ? 1 : 0);
}

/** Builds the refusal for a process that its user has locked to the current node. */
export function userLockReason(pid: number): Refusal {
  return refusal('locked-by-user', { pid });
}

// Checks ptrace and seccomp. krgrun's seccomp filter is known to allow the deputy's system calls, but any
// other filter might kill the deputy at its first call. Filters cannot be removed, so a process that has no more
// filters than krgrun and the shim have installed (`knownFilters`) has no other filter.
function statusReason(proc: NodeProcess, table: ProcessTable, knownFilters: number): Refusal | undefined {
  const status = readStatus(proc.outerPid);
  if (status === undefined) return refusal('exited-during-preflight', { pid: proc.pid });
  const tracer = table.byOuterPid(status.tracerPid);
  if (status.tracerPid !== 0)
    return refusal('being-traced', {
      pid: proc.pid,
      tracer: tracer?.pid ?? status.tracerPid,
      comm: tracer?.stat.comm ?? 'in another PID namespace',
    });
  const { seccomp } = status;
  if (seccomp.strict) return refusal('seccomp-strict', { pid: proc.pid });
  return seccomp.filters > knownFilters
    ? refusal('seccomp-filter', { pid: proc.pid })
    : coreDumpReason(proc, table);
}

// An exiting process has no links in /proc, which must not be mistaken for a chroot or a private namespace.
function namespaceReason(proc: NodeProcess, reference: number | 'self'): Refusal | undefined {
  const reason = foreignNamespaceReason(proc, reference);
  return reason && hasEnded(proc) ? refusal('exited-during-preflight', { pid: proc.pid }) : reason;
}

function foreignNamespaceReason(proc: NodeProcess, reference: number | 'self'): Refusal | undefined {
  const links = NAMESPACES.map((name) => `ns/${name}`);
  const [root, ...namespaces] = readProcLinks(proc.outerPid, ['root', ...links]);
  if (root !== '/') return refusal('uses-chroot', { pid: proc.pid });
  const expected =
    reference === 'self' ? links.map((link) => readProcLink('self', link)) : readProcLinks(reference, links);
  const foreign = NAMESPACES.find((_, index) => namespaces[index] !== expected[index]);
  if (foreign !== undefined) return refusal('private-namespace', { pid: proc.pid, namespace: foreign });
  return hasDetachedRoot(proc.outerPid) ? refusal('uses-chroot', { pid: proc.pid }) : confinementReason(proc);
}

function mapsReason(processes: readonly NodeProcess[], maps: readonly ProcMap[]): Refusal | undefined {
  const holderOf = (procPath: string): number =>
    processes.find(({ outerPid }) => procPath.startsWith(`/proc/${outerPid}/`))?.pid ?? 0;
  for (const { path, procPath } of maps) {
    // The kernel names an object without a path TYPE:NAME, as in anon_inode:[io_uring] or socket:[1234].
    if (/^\w+:/.test(path)) return unsupportedObjectReason(path, { pid: holderOf(procPath) });
    if (/^\/(dev\/(?!zero|shm\/)|sys\/)/.test(path)) return refusal('device-mapped', { path });
  }
  return undefined;
}
