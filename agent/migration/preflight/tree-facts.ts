// Everything in /proc that decides whether and how a unit can move, and why not: the preflight on the source,
// run before the freeze and once more after it.
import type { Terminals, UserCredentials__Output } from '../../../proto';
import type { CapabilityRecord } from '../../../proto/capability-cgroup';
import { textOf } from '../../../proto/byte-text';
import { refusal, withContext, type Refusal } from '../../../proto/errors';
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
import { type ChannelPlan, type ProcessFd } from '../../platform/native/channel';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { cacheLinks, type DescriptorIndex } from './descriptor-index';
import { findListeners, findPrivateListeners } from './private-listeners';
import { ipcReason } from './sysv-ipc';
import { hasHome, type NodeProcess, type ProcessTable } from '../../platform/linux/process-table';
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
  holdsLocks,
  parseMaps,
  readMounts,
  readProcLink,
  readStat,
  readStatus,
  readStatusText,
  readEpollTargets,
  readWorkingDirectory,
  rootOf,
  type NetworkSocket,
  type ProcFd,
  type ProcMap,
} from '../../platform/linux/proc/proc';
import { treeUser, type FileUser } from '../../platform/linux/proc/credentials';
import { findRestrictedFiles, findRenamedStreams } from './restricted-files';
import { terminalsReason, describeTerminals } from './tree-terminals';
import { findOutputFiles, sharedResourceReason, type TreeResources } from './shared-resources';
import { overlayReason } from './overlays';
import { unreadableUnlinkedFileReason } from './unlinked-files';
import { unsupportedObjectReason } from './unsupported';
import { unlinkedFileReason, listTreeFiles, type TreeFile } from './tree-files';

const PF_KTHREAD = 0x00200000; // PF_KTHREAD
const PF_EXITING = 0x00000004; // PF_EXITING
const MAX_MAPS_BYTES = 16 << 20; // of one member: the kernel allows some 65,000 mappings
const NAMESPACES = ['mnt', 'net', 'uts', 'user', 'pid', 'cgroup'] as const;

export interface TreeFacts {
  readonly processes: readonly NodeProcess[];
  readonly channels: readonly ChannelPlan[];
  readonly files: readonly TreeFile[];
  readonly maps: readonly ProcMap[];
  /** Descriptors with locks, which stay at home, and with those that go along. */
  readonly locked: readonly ProcessFd[];
  readonly transferredLocks: readonly ProcessFd[];
  /** Of the latter, all descriptors of files on which their process has POSIX locks. */
  readonly ownLocked: readonly ProcessFd[];
  /** Paths of the Unix sockets on which it listens for its members. */
  readonly listening: readonly string[];
  /** Connections and ports that its home keeps for it. */
  readonly sockets: readonly HomeSocket[];
  /** All its sockets of TCP, UDP and ping, once each. */
  readonly internetSockets: readonly ProcessFd[];
  /** Descriptors by which it writes to the system's log. */
  readonly syslogSockets: readonly ProcessFd[];
  /** What has gone over its connections. */
  readonly socketBytes: number;
  /** It shows something on a screen. */
  readonly hasWindow: boolean;
  /** Paths of files that were opened in another mount namespace and are there in this one, by CRIU's names of them. */
  readonly foreignMountFiles: ReadonlyMap<string, string>;
  readonly terminals: Terminals | null;
  /** Of its open descriptors. */
  readonly highestDescriptor: number;
  /** Whose rights all members have; null: root's. */
  readonly user: UserCredentials__Output | null;
  /** Why it cannot move; undefined when it can. */
  readonly reason: Refusal | undefined;
  /** That is nothing but a lock on a file. */
  readonly isLocked?: boolean;
}

/** A socket that stays at home, by a descriptor of a member. */
export interface HomeSocket extends NetworkSocket {
  readonly pid: number;
  readonly fd: number;
  readonly inode: number;
  /** It is at home, and krg-netproxy does not stand for whom it leads to. */
  readonly isDirect: boolean;
}

/** Which locks on files, by kind and path, need not keep a unit. */
export type IgnoredLocks = (kind: string, path: string) => boolean;

/** What the source knows and /proc does not tell. */
export interface PreflightContext {
  readonly table: ProcessTable;
  readonly index: DescriptorIndex;
  readonly files: UserFiles;
  /** A process whose namespaces the unit must share: the agent or the guest init. */
  readonly reference: number | 'self';
  /** The capability record of a member, also while it is frozen in another cgroup. */
  readonly record: (proc: NodeProcess) => CapabilityRecord | undefined;
  /** None, if it is missing. */
  readonly ignoresLock?: IgnoredLocks | undefined;
  /** Files that its user may not open himself are none that he finds where the unit goes. Undefined: it may go anywhere. */
  readonly isServed?: boolean;
  /** It has its home's network where it goes. */
  readonly keepsNetwork?: boolean;
  /** It is saved where it is: a lock, which keeps it there, does not matter. */
  readonly isCheckpoint?: boolean;
  readonly isAtHome?: boolean;
  /** Its network is a room's. */
  readonly isInSandbox?: boolean;
  /** Where the body of this deputy runs. */
  readonly nodeName: (pid: number) => string;
}

/** What processes outside the unit have to do with its files and sockets. */
type Sharing = Pick<
  OutsideFacts,
  'sharedFiles' | 'keptLocks' | 'appended' | 'privateListeners' | 'restrictedFiles' | 'outputFiles'
>;
/** Of that, what is about files that have a name. */
type NamedSharing = Omit<Sharing, 'privateListeners' | 'restrictedFiles' | 'outputFiles'>;

/** Facts of a unit that is where it was born. */
export function gatherLocalFacts(root: NodeProcess, context: PreflightContext): Promise<TreeFacts> {
  return gatherFacts(root, context, async ({ processes, descriptors, maps }, user, sockets) => ({
    ...(await sharingOfLocal(processes, descriptors, context.index)),
    outputFiles: await findOutputFiles({ processes, descriptors, maps }, context.index.sharedResources),
    restrictedFiles:
      context.isServed === true
        ? await findRestrictedFiles(context.files, user, descriptors)
        : findRenamedStreams(descriptors),
    privateListeners: await findPrivateListeners(context.files, root, descriptors, sockets),
  }));
}

/** Facts of a body; `channelKeys`: CRIU's names of the channels that it has to its home. */
export function gatherGuestFacts(
  root: NodeProcess,
  context: PreflightContext,
  channelKeys: ReadonlySet<string>,
): Promise<TreeFacts> {
  const sharingOf = ({ descriptors }: TreeResources, _: unknown, sockets: UnixSockets): Sharing => ({
    ...sharingOfGuest(descriptors, channelKeys),
    privateListeners: findListeners(descriptors, sockets),
    restrictedFiles: new Set(),
    outputFiles: new Set(),
  });
  return gatherFacts(root, context, sharingOf, channelKeys);
}

/** What processes have mapped. `isWhole`: each of them could be looked at. */
export async function readMaps(
  files: Pick<UserFiles, 'quota'>,
  processes: readonly NodeProcess[],
): Promise<{ readonly maps: readonly ProcMap[]; readonly isComplete: boolean }> {
  const texts = await files.quota.read('maps', processes, MAX_MAPS_BYTES);
  return {
    maps: processes.flatMap(({ outerPid }, index) =>
      parseMaps(textOf(texts[index] ?? Buffer.alloc(0)), outerPid),
    ),
    isComplete: !texts.includes(undefined),
  };
}

async function gatherFacts(
  root: NodeProcess,
  context: PreflightContext,
  sharingOf: (tree: TreeResources, user: FileUser | null, sockets: UnixSockets) => Sharing | Promise<Sharing>,
  channelKeys?: ReadonlySet<string>,
): Promise<TreeFacts> {
  const { table, index, reference } = context;
  const processes = table.treeOf(root);
  const credentials = treeUser(processes.flatMap((proc) => readStatusText(proc.outerPid) ?? []));
  const { user } = credentials;
  const blockedFacts = (reason: Refusal): TreeFacts => ({
    processes,
    channels: [],
    files: [],
    maps: [],
    locked: [],
    transferredLocks: [],
    ownLocked: [],
    listening: [],
    sockets: [],
    internetSockets: [],
    syslogSockets: [],
    socketBytes: 0,
    hasWindow: false,
    foreignMountFiles: new Map(),
    terminals: null,
    highestDescriptor: 0,
    user,
    reason,
  });
  const processReason = processesReason(processes, context) ?? credentials.reason;
  if (processReason !== undefined) return blockedFacts(processReason);
  const found = await context.files.descriptors(processes.map(({ outerPid }) => outerPid));
  if ('reason' in found) return blockedFacts(found.reason);
  const all = pairWithPids(processes, found.open);
  const foreignMountFiles = await findForeignMountFiles(all, context);
  const descriptors = all.map((item) =>
    withoutLocks(withLocalMountId(item, foreignMountFiles), context.ignoresLock),
  );
  const { maps, isComplete } = await readMaps(context.files, processes);
  const sockets = await index.unixSockets(root.outerPid, descriptors);
  const sharing = await sharingOf({ processes, descriptors, maps }, user, sockets);
  const services = findServiceSockets(descriptors, context, sockets, channelKeys);
  const homeSockets = findHomeSockets(processes, descriptors, context, services);
  const outside = {
    ...(await gatherOutsideFacts(processes, descriptors, index, reference, homeSockets.inodes)),
    ...sharing,
  };
  const plan = planDescriptors(descriptors, outside);
  const renamed = findRenamedStreams(descriptors);
  const staysAtHome = (item: ProcessFd): boolean =>
    sharing.outputFiles.has(descriptorKey(item)) ||
    (renamed.has(descriptorKey(item)) &&
      (context.isServed !== false || sharing.restrictedFiles.has(descriptorKey(item))));
  const migratingFds = descriptors.filter((item) => !staysAtHome(item)); // by the unit, wherever it goes
  const reason =
    plan.reason ??
    (isComplete ? undefined : refusal('memory-maps-unreadable', { pid: root.pid })) ??
    kernelObjectsReason(processes, descriptors) ??
    unlinkedFileReason(migratingFds) ??
    (await mappingReason(context, root.pid, maps, channelKeys !== undefined)) ??
    ipcReason({ processes, maps, user }, table, reference) ??
    (await sharedResourceReason({ processes, descriptors: migratingFds, maps }, index.sharedResources)) ??
    (await unreadableUnlinkedFileReason(context.files, user, migratingFds, maps));
  const workingDirectories = processes.flatMap((proc) => readWorkingDirectory(proc.outerPid) ?? []);
  const transferredLocks = all.filter(
    ({ fd }, index) => fd.locks.length > (descriptors[index]?.fd.locks.length ?? 0),
  );
  return {
    processes,
    channels: plan.channels,
    files: listTreeFiles(descriptors, maps, workingDirectories),
    maps,
    locked: descriptors.filter(({ fd }) => fd.locks.length > 0),
    transferredLocks,
    ownLocked: ownLocked(all, transferredLocks),
    listening: [...sharing.privateListeners.values()],
    sockets: homeSockets.sockets,
    internetSockets: internetSockets(root, descriptors, index),
    syslogSockets: descriptors.filter(({ fd }) => outside.logSockets.has(fd.inode)),
    socketBytes: homeSockets.bytes,
    hasWindow: hasWindow(descriptors, homeSockets, sockets),
    foreignMountFiles: new Map([...foreignMountFiles].map(([key, { path }]) => [key, path])),
    terminals: describeTerminals(processes, descriptors, plan.channels),
    highestDescriptor: descriptors.reduce((highest, { fd }) => Math.max(highest, fd.fd), 0),
    user,
    reason,
    isLocked: plan.isLock === true,
  };
}

async function mappingReason(
  { files, reference }: PreflightContext,
  pid: number,
  maps: readonly ProcMap[],
  isGuest: boolean,
): Promise<Refusal | undefined> {
  return mapsReason(pid, maps) ?? (isGuest ? undefined : await overlayReason(files, reference, maps));
}

function pairWithPids(processes: readonly NodeProcess[], open: readonly (readonly ProcFd[])[]): ProcessFd[] {
  for (const [index, proc] of processes.entries()) cacheLinks(proc, open[index] ?? []);
  return processes.flatMap(({ pid }, index) => open[index]?.map((fd): ProcessFd => ({ pid, fd })) ?? []);
}

// Closing any descriptor of such a file would cost the process its locks.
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
  return [...sockets.map(({ remote: remoteChild }) => remoteChild), ...peers].some((peer) =>
    isDisplayServer(peer ?? ''),
  );
}

interface HomeSocketSet {
  readonly inodes: ReadonlySet<number>;
  readonly sockets: readonly HomeSocket[];
  /** What has gone over them. */
  readonly bytes: number;
}

// Those that the unit has wherever it goes, once each: whoever has one besides is one of the unit. Netlink sockets ask
// the kernel about the network, which is the same everywhere.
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
    const { local, remote: remoteChild, state } = socket;
    return [
      {
        local,
        remote: remoteChild,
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

// Connections that a body has made itself by Unix sockets: with krg-netproxy, which stands for services of its home, or at
// home with whomever it likes.
function findServiceSockets(
  descriptors: readonly ProcessFd[],
  { isAtHome, isInSandbox }: PreflightContext,
  sockets: UnixSockets,
  channelKeys: ReadonlySet<string> | undefined,
): HomeSocket[] {
  if (channelKeys === undefined) return []; // at its birthplace they are channels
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

// Terminals; and epoll descriptors that whoever started a member has left it without what they watch, of which CRIU
// does not know what that was.
function kernelObjectsReason(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
): Refusal | undefined {
  const terminals = terminalsReason(descriptors, processes);
  if (terminals !== undefined) return terminals;
  const outerPids = new Map(processes.map(({ pid, outerPid }) => [pid, outerPid]));
  const inheritedEpoll = descriptors.find(({ pid, fd }) => {
    if (fd.link !== 'anon_inode:[eventpoll]') return false;
    const processFds = descriptors.filter((other) => other.pid === pid);
    return readEpollTargets(outerPids.get(pid) ?? 0, fd.fd).some(
      (watched) =>
        !processFds.some((other) => other.fd.fd === watched.fd || other.fd.inode === watched.inode),
    );
  });
  return inheritedEpoll === undefined
    ? undefined
    : refusal('inherited-epoll', { pid: inheritedEpoll.pid, fd: inheritedEpoll.fd.fd });
}

// What came home with its lock was opened by the home's server, with mounts of its own.
async function findForeignMountFiles(
  descriptors: readonly ProcessFd[],
  { files, reference }: PreflightContext,
): Promise<Map<string, FoundFile>> {
  const mounts = readMounts(reference);
  const foreign = descriptors.filter(
    ({ fd }) => isRegular(fd) && fd.link.startsWith('/') && fd.mountId >= 0 && !mounts.has(fd.mountId),
  );
  const paths = foreign.map(({ fd }) => fd.link);
  const found = await files.find(null, rootOf(reference), paths);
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

function withoutLocks(descriptor: ProcessFd, isIgnored: IgnoredLocks | undefined): ProcessFd {
  const { pid, fd } = descriptor;
  if (isIgnored === undefined || fd.locks.length === 0) return descriptor;
  return { pid, fd: { ...fd, locks: fd.locks.filter((kind) => !isIgnored(kind, fd.link)) } };
}

/** What of the world around it decides about the descriptors of a single process that was born here. */
export async function outsideFactsOfLocal(
  process: NodeProcess,
  descriptors: readonly ProcessFd[],
  index: DescriptorIndex,
): Promise<OutsideFacts> {
  return {
    ...(await gatherOutsideFacts([process], descriptors, index, 'self', new Set())),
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
  reference: number | 'self',
  homeSockets: ReadonlySet<number>,
): Promise<Omit<OutsideFacts, keyof Sharing>> {
  const [root] = processes;
  const outerPids = new Set(processes.map((proc) => proc.outerPid));
  const links = new Set(descriptors.map((entry) => entry.fd.link));
  const pipes = new Set(descriptors.filter((entry) => isPipe(entry.fd)).map((entry) => entry.fd.link));
  const sockets = descriptors.filter(({ fd }) => isSocket(fd));
  const unix = await index.unixSockets(root?.outerPid ?? 0, sockets);
  const unixEntries = sockets.flatMap(({ fd }) => unix.get(fd.inode) ?? []);
  const isGuest = root?.kind === 'guest';
  const otherSocketTexts =
    root === undefined || sockets.length === 0 ? [] : index.otherSockets(root.outerPid).descriptions;
  return {
    // the agent may itself live in a namespace of a larger machine, the guests are all its own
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
    mounts: new Set(readMounts(reference).keys()),
  };
}

// A body's parent is its shim; which files it shares with home was found out there. Its locks are of its node.
function sharingOfGuest(descriptors: readonly ProcessFd[], channelKeys: ReadonlySet<string>): NamedSharing {
  const shared = descriptors.filter(({ fd }) => isRegular(fd) && channelKeys.has(channelKey('file', fd)));
  return {
    sharedFiles: new Map(shared.map((entry) => [descriptorKey(entry), channelKey('file', entry.fd)])),
    keptLocks: new Set(),
    appended: new Set(shared.map(({ fd }) => fileKey(fd))),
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
  const openFileOf = ({ pid, fd: { fd, link } }: ProcessFd): string | undefined =>
    sharedOpenFile({ outerPid: outerPids.get(pid) ?? 0, fd }, link);
  const shared = descriptors
    .filter(({ fd }) => isRegular(fd))
    .flatMap((entry): [string, string][] => {
      const name = openFileOf(entry);
      return name === undefined ? [] : [[descriptorKey(entry), name]];
    });
  const keptLocks = descriptors.filter(
    (entry) =>
      entry.fd.locks.length > 0 &&
      // one that is not frozen yet may have ended or closed the file since, so that nobody else was found to have it
      (openFileOf(entry) !== undefined || !holdsLocks(outerPids.get(entry.pid) ?? 0, entry.fd.fd)),
  );
  const appended = descriptors.filter(({ fd }) => isRegular(fd) && index.isAppended(channelKey('file', fd)));
  return {
    sharedFiles: new Map(shared),
    keptLocks: new Set(keptLocks.map(descriptorKey)),
    appended: new Set(appended.map(({ fd }) => fileKey(fd))),
  };
}

/** Why these processes cannot move, whatever they have open. */
export function processesReason(
  processes: readonly NodeProcess[],
  context: PreflightContext,
): Refusal | undefined {
  for (const proc of processes) {
    const reason = singleProcessReason(proc, context);
    // what was read of it means nothing
    if (reason !== undefined && proc !== processes[0] && hasEnded(proc)) continue;
    if (reason !== undefined)
      return proc === processes[0]
        ? reason
        : withContext(`blocked by child ${proc.pid} (${proc.stat.comm})`, reason);
  }
  const remoteChild = context.table.deputiesBelow(processes)[0];
  if (remoteChild === undefined) return undefined;
  // its deputy cannot move, and is there also when it has come home
  return refusal('child-is-remote', {
    pid: remoteChild.pid,
    comm: remoteChild.stat.comm,
    node: context.nodeName(remoteChild.pid),
  });
}

/**
 * Whether it has ended since the table was read, or is about to: every link of such a process reads as missing. Closing
 * its files in a room takes a while.
 */
export function hasEnded(proc: NodeProcess): boolean {
  const stat = readStat(proc.outerPid);
  if (stat === undefined || stat.startTicks !== proc.stat.startTicks) return true;
  return stat.state === 'Z' || (stat.flags & PF_EXITING) !== 0;
}

function singleProcessReason(
  proc: NodeProcess,
  { table, reference, record, isCheckpoint = false }: PreflightContext,
): Refusal | undefined {
  const { pid } = proc;
  if ((proc.stat.flags & PF_KTHREAD) !== 0) return refusal('kernel-thread', { pid });
  if (!hasHome(proc)) return refusal('started-before-krg', { pid });
  if (proc.outerPid === process.pid) return refusal('process-is-agent', { pid });
  if (proc.stat.state === 'Z') return refusal('zombie-process', { pid });
  const capabilities = record(proc);
  if (capabilities?.locked === true && !isCheckpoint) return userLockReason(proc.pid);
  return statusReason(proc, table, capabilities?.filtered ?? false) ?? namespaceReason(proc, reference);
}

/** Why a process that its user wants to stay does, and how to let it go. */
export function userLockReason(pid: number): Refusal {
  return refusal('locked-by-user', { pid });
}

// The filter of krgrun lets the deputy live; any other might kill it at its first system call. Filters cannot
// be taken off again, so where krgrun left one and there is one, it is that.
function statusReason(proc: NodeProcess, table: ProcessTable, filtered: boolean): Refusal | undefined {
  const status = readStatus(proc.outerPid);
  if (status === undefined) return refusal('exited-during-preflight', { pid: proc.pid });
  const tracer = table.byOuterPid(status.tracerPid);
  if (status.tracerPid !== 0)
    return refusal('being-traced', {
      pid: proc.pid,
      tracer: tracer?.pid ?? status.tracerPid,
      comm: tracer?.stat.comm ?? 'in another PID namespace',
    });
  if (status.seccomp.strict) return refusal('seccomp-strict', { pid: proc.pid });
  return status.seccomp.filters > (filtered ? 1 : 0)
    ? refusal('seccomp-filter', { pid: proc.pid })
    : undefined;
}

function namespaceReason(proc: NodeProcess, reference: number | 'self'): Refusal | undefined {
  if (readProcLink(proc.outerPid, 'root') !== '/') return refusal('uses-chroot', { pid: proc.pid });
  const foreign = NAMESPACES.find(
    (name) => readProcLink(proc.outerPid, `ns/${name}`) !== readProcLink(reference, `ns/${name}`),
  );
  return foreign === undefined
    ? undefined
    : refusal('private-namespace', { pid: proc.pid, namespace: foreign });
}

function mapsReason(pid: number, maps: readonly ProcMap[]): Refusal | undefined {
  for (const { path } of maps) {
    if (path.startsWith('anon_inode:')) return unsupportedObjectReason(path, { pid });
    if (/^\/dev\/(?!zero|shm\/)/.test(path)) return refusal('device-mapped', { path });
    if (path.startsWith('/sys/')) return refusal('device-mapped', { path });
  }
  return undefined;
}
