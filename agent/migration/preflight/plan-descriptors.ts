// Classifies the open descriptors of a process tree before a migration. Each descriptor is restored by CRIU,
// becomes a channel, or causes a refusal. A channel is a pipe, socket, terminal or file that leads outside
// the tree. The deputy, which replaces the migrated process on its home node, keeps the original descriptor
// and relays the data.
//
// No I/O: tree-facts.ts supplies the facts from /proc.
import { constants } from 'node:fs';
import {
  MAX_CHANNELS,
  type ChannelPlan,
  type ChannelKind,
  type Direction,
  type ProcessFd,
} from '../../platform/native/channel';
import type { ProcFd } from '../../platform/linux/proc/proc';
import { fileLockReason, unsupportedObjectReason } from './unsupported';
import { refusal, type Refusal } from '../../../proto/errors';
import { O_ACCMODE, O_PATH } from '../../platform/linux/open-flags';

/**
 * Facts about the tree's surroundings that affect the plan: other processes' descriptors, socket peers and
 * mounts.
 */
export interface OutsideFacts {
  /**
   * True if every process that could hold the other end of a pipe or socket was inspected. False if some
   * processes may be invisible to the agent.
   */
  readonly isComplete: boolean;
  /**
   * The /proc/PID/fd links (`pipe:[1]`, `socket:[2]`, `/tmp/log`) that processes outside the tree also
   * hold.
   */
  readonly links: ReadonlySet<string>;
  /** The pipe ends (`pipe:[1] in`) that processes outside the tree hold. */
  readonly pipeEnds: ReadonlySet<string>;
  /** Maps the inode of each Unix socket to the inode of its peer, or to 0 if there is no peer. */
  readonly unixPeers: ReadonlyMap<number, number>;
  /**
   * Sockets that cannot leave this node, by inode. The value describes the socket for messages: "a TCP
   * connection 10.0.0.1:80 to 10.0.0.2:5000".
   */
  readonly fixedSockets: ReadonlyMap<number, string>;
  /** Inodes of the `fixedSockets` that stay on the home node and remain usable through the network proxy. */
  readonly homeSockets: ReadonlySet<number>;
  /** Message-oriented (non-stream) sockets, by inode. The value describes the socket for messages. */
  readonly packetSockets: ReadonlyMap<number, string>;
  /** Inodes of sockets connected to syslog. Syslog clients reconnect automatically. */
  readonly logSockets: ReadonlySet<number>;
  /** Paths of the listening Unix sockets that only the tree's own processes use, by inode. */
  readonly privateListeners: ReadonlyMap<number, string>;
  /** Mount IDs of the mount namespace in which CRIU will run. */
  readonly mounts: ReadonlySet<number>;
  /**
   * Descriptors ("pid:fd") of regular files whose open file description, and thus offset, is shared with a
   * process outside the tree. The value identifies the open file description.
   */
  readonly sharedFiles: ReadonlyMap<string, string>;
  /**
   * Descriptors ("pid:fd") whose open file description is shared with a process outside the tree. That
   * process keeps the description's locks on the node where the locks were taken.
   */
  readonly keptLocks: ReadonlySet<string>;
  /**
   * Descriptors ("pid:fd") of regular files that the tree's user could not reopen on the target, because root
   * opened the file for the user or the file's name is deleted. These files are relayed as streams.
   */
  readonly restrictedFiles: ReadonlySet<string>;
  /**
   * Descriptors ("pid:fd") of unlinked files that only collect the tree's output for outside processes. These
   * files are relayed as streams.
   */
  readonly outputFiles: ReadonlySet<string>;
}

export interface DescriptorPlan {
  readonly channels: readonly ChannelPlan[];
  /** The first reason found why the tree cannot migrate; undefined if the tree can migrate. */
  readonly reason: Refusal | undefined;
  /** True if `reason` is a file lock. */
  readonly isLock?: boolean;
}

const { O_APPEND, O_NONBLOCK, S_IFBLK, S_IFCHR, S_IFIFO, S_IFMT, S_IFREG } = constants;
const SUPPORTED_ANON_INODES =
  /^anon_inode:(\[eventpoll\]|\[eventfd\]|\[timerfd\]|\[signalfd\]|inotify|\[inotify\]|\[pidfd\])$/;
const HARMLESS_DEVICES = new Set([
  '/dev/null',
  '/dev/zero',
  '/dev/full',
  '/dev/random',
  '/dev/urandom',
  '/dev/tty',
]);
/** The highest descriptor of the standard streams, which programs read or write sequentially. */
export const LAST_STDIO_FD = 2;

/** The `path` of a socket channel whose peer at home is neither root nor the tree's user. */
export const FOREIGN_PEER = 'foreign-peer';

const FIRST_FREE_PIPE = 0xffff0000; // far above real pipe inodes, which count up from 1

interface ChannelCandidate {
  readonly kind: ChannelKind;
  readonly direction: Direction;
  readonly key: string;
  readonly path?: string;
  /** Groups descriptors into one channel when `key`, CRIU's name for the file, is not specific enough. */
  readonly identity?: string;
  readonly shared?: boolean;
}

type Verdict =
  | { readonly reason: Refusal; readonly isLock?: boolean }
  | { readonly channel: ChannelCandidate }
  | 'restored-by-criu';

const DIRECTIONS: readonly Direction[] = ['in', 'out', 'io']; // indexed by O_RDONLY, O_WRONLY, O_RDWR

/** Returns a descriptor's access mode: `in` for reading, `out` for writing, `io` for both. */
export function directionOf(fd: ProcFd): Direction {
  return DIRECTIONS[fd.flags & O_ACCMODE] ?? 'io';
}

/** Returns whether the descriptor is an anonymous pipe or a FIFO. */
export function isPipe(fd: ProcFd): boolean {
  return (fd.mode & S_IFMT) === S_IFIFO;
}

export function isSocket({ link }: Pick<ProcFd, 'link'>): boolean {
  return link.startsWith('socket:[');
}

/**
 * Returns whether the descriptor is a TCP, UDP or ping socket that is not yet in use or no longer in use.
 * Sockets have no size, so krg-user-files reports this flag in the `size` field.
 */
export function isIdleSocket(fd: ProcFd): boolean {
  return isSocket(fd) && fd.size === 1;
}

export function isRegular(fd: ProcFd): boolean {
  return (fd.mode & S_IFMT) === S_IFREG;
}

/** Returns "pid:fd", the key of a descriptor in OutsideFacts. */
export function descriptorKey(descriptor: ProcessFd): string {
  return `${descriptor.pid}:${descriptor.fd.fd}`;
}

/** Returns "dev:inode", the key of a file in OutsideFacts. */
export function fileKey(fd: ProcFd): string {
  return `${fd.dev}:${fd.inode}`;
}

/** Returns whether the descriptor is writable and the next write goes to the end of the file. */
export function writesAtEnd(fd: ProcFd): boolean {
  return directionOf(fd) !== 'in' && ((fd.flags & O_APPEND) !== 0 || fd.pos >= fd.size);
}

/**
 * Returns CRIU's name for the open file behind a descriptor. The dump declares this name as external, and the
 * restore inherits a descriptor under this name.
 */
export function channelKey(kind: ChannelKind, fd: ProcFd): string {
  switch (kind) {
    case 'pipe':
      return fd.link.startsWith('/') ? channelKey('file', fd) : fd.link; // CRIU treats a FIFO as a file
    case 'sock':
      return `unix[${fd.inode}]`;
    case 'tty':
      return `tty[${fd.rdev.toString(16)}:${fd.dev.toString(16)}]`;
    case 'file':
      return `file[${fd.mountId.toString(16)}:${fd.inode.toString(16)}]`;
  }
}

/**
 * Plans the descriptors of all processes in a tree. `descriptors` is ordered by PID and descriptor number.
 */
export function planDescriptors(descriptors: readonly ProcessFd[], outside: OutsideFacts): DescriptorPlan {
  const channels = new Map<string, ChannelPlan>();
  const tree: TreeInodes = {
    links: new Set(descriptors.map((entry) => entry.fd.link)),
    pipeEnds: new Set(descriptors.map((entry) => pipeEndKey(entry.fd))),
    masters: new Set(descriptors.map((entry) => entry.fd.ttyIndex).filter((index) => index >= 0)),
  };
  for (const { pid, fd } of descriptors) {
    const verdict = classifyDescriptor({ pid, fd }, outside, tree);
    if (verdict === 'restored-by-criu') continue;
    if ('reason' in verdict)
      return {
        channels: [],
        reason: verdict.reason,
        isLock: verdict.isLock === true,
      };
    // The deputy opens a FIFO or a terminal again, with access that such a descriptor does not give. A restricted
    // file would become a pipe, which CRIU cannot dump through such a descriptor.
    if ((fd.flags & O_PATH) !== 0)
      return { channels: [], reason: refusal('path-descriptor-relayed', { pid, fd: fd.fd, path: fd.link }) };
    addChannel(channels, { pid, fd }, verdict.channel, outside);
  }
  const all = [...channels.values()];
  const reason = limitReason(all) ?? listenerReason(descriptors, all, outside);
  return { channels: reason === undefined ? all.map((channel) => withRestoreKey(channel, all)) : [], reason };
}

// Merges all descriptors of one object into one channel. The deputy keeps the first such descriptor.
function addChannel(
  channels: Map<string, ChannelPlan>,
  { pid, fd }: ProcessFd,
  found: ChannelCandidate,
  outside: OutsideFacts,
): void {
  const { kind, direction, key, path = '' } = found;
  const identity = found.identity ?? (kind === 'pipe' ? `${key} ${direction}` : key);
  const existing = channels.get(identity);
  if (existing === undefined)
    channels.set(identity, {
      id: channels.size,
      kind,
      direction,
      fd: fd.fd,
      pid,
      key,
      restoreKey: key,
      path,
      shared: found.shared ?? isShared(kind, fd, outside),
    });
  else if (existing.direction !== direction) channels.set(identity, { ...existing, direction: 'io' });
}

function limitReason(channels: readonly ChannelPlan[]): Refusal | undefined {
  if (channels.length > MAX_CHANNELS)
    return refusal('too-many-shared-descriptors', { count: channels.length, limit: MAX_CHANNELS });
  const [first, second] = channels.filter((channel) => channel.kind === 'tty');
  return first === undefined || second === undefined
    ? undefined
    : refusal('multiple-terminals', { path: first.path, otherPath: second.path });
}

// An outside process that talks to the tree through more than the standard streams, like a parent with a
// worker, may know the path of a private listener. That process could not connect after a migration. This
// guess is made only if some processes may be invisible to the agent.
function listenerReason(
  descriptors: readonly ProcessFd[],
  channels: readonly ChannelPlan[],
  { privateListeners, links, isComplete }: OutsideFacts,
): Refusal | undefined {
  const listener =
    privateListeners.size === 0 || isComplete
      ? undefined
      : descriptors.find(({ fd }) => privateListeners.has(fd.inode));
  const sideChannel = channels.find(
    ({ kind, fd, key }) => fd > LAST_STDIO_FD && (kind === 'sock' || (kind === 'pipe' && links.has(key))),
  );
  return listener === undefined || sideChannel === undefined
    ? undefined
    : refusal('listener-used-by-peer', {
        path: privateListeners.get(listener.fd.inode) ?? '',
        pid: sideChannel.pid,
        fd: sideChannel.fd,
      });
}

// CRIU inherits one descriptor per name, but both ends of a pipe have the same name. If both ends are
// channels, the write end gets a new name.
function withRestoreKey(channel: ChannelPlan, all: readonly ChannelPlan[]): ChannelPlan {
  const isSecondEnd =
    channel.kind === 'pipe' &&
    channel.direction === 'out' &&
    all.some((other) => other !== channel && other.key === channel.key);
  if (!isSecondEnd) return channel;
  return {
    ...channel,
    restoreKey: channel.key.startsWith('pipe:[')
      ? `pipe:[${FIRST_FREE_PIPE + channel.id}]`
      : `${channel.key} out`,
  };
}

// Returns whether an outside process also uses the channel. A terminal is always shared with its shell.
// Processes that the agent cannot see do not count.
function isShared(kind: ChannelKind, fd: ProcFd, outside: OutsideFacts): boolean {
  return kind === 'pipe'
    ? outside.pipeEnds.has(pipeEndKey(fd))
    : kind === 'tty' || outside.links.has(fd.link);
}

/** The tree's own /proc/PID/fd links, pipe ends ("pipe:[1] in") and pty masters (by pty index). */
interface TreeInodes {
  readonly links: ReadonlySet<string>;
  readonly pipeEnds: ReadonlySet<string>;
  readonly masters: ReadonlySet<number>;
}

function pipeEndKey(fd: ProcFd): string {
  return `${fd.link} ${directionOf(fd)}`;
}

function classifyDescriptor(descriptor: ProcessFd, outside: OutsideFacts, tree: TreeInodes): Verdict {
  const { pid, fd } = descriptor;
  const locked = fileLockReason(pid, fd, outside.keptLocks.has(descriptorKey(descriptor)));
  if (locked !== undefined) return { reason: locked, isLock: true };
  if (fd.link.startsWith('pipe:[')) return classifyPipe({ pid, fd }, outside, tree);
  if (isSocket(fd)) return classifySocket({ pid, fd }, outside, tree.links);
  if (fd.link.startsWith('anon_inode:')) return classifyAnonInode({ pid, fd });
  const type = fd.mode & S_IFMT;
  if (type === S_IFCHR || type === S_IFBLK) return classifyDevice({ pid, fd }, tree.masters);
  if (isPipe(fd)) return classifyPipe({ pid, fd }, outside, tree);
  return classifyFile(descriptor, outside);
}

// CRIU restores a pipe that is internal to the tree. A FIFO does not count as internal unless
// `outside.isComplete`, because the buffered data must not exist on two nodes. Without `isComplete`, a pipe
// with only one end in the tree also leads outside, even if no process is visible at the other end.
function classifyPipe({ pid, fd }: ProcessFd, outside: OutsideFacts, tree: TreeInodes): Verdict {
  const isFifo = fd.link.startsWith('/');
  const hasBothEnds =
    tree.pipeEnds.has(`${fd.link} io`) ||
    (tree.pipeEnds.has(`${fd.link} in`) && tree.pipeEnds.has(`${fd.link} out`));
  const isInternal = outside.isComplete || (!isFifo && hasBothEnds);
  if (isInternal && !outside.links.has(fd.link)) return 'restored-by-criu';
  const direction = directionOf(fd);
  const key = channelKey('pipe', fd);
  // Relay a read-write FIFO as a socket. Only a socket keeps the two directions apart, so that the guest's
  // writes and reads both go through the real FIFO on the home node. If no other process reads the FIFO, the
  // deputy reads written data back immediately.
  if (isFifo && tree.pipeEnds.has(`${fd.link} io`))
    return { channel: { kind: 'sock', direction: 'io', key, shared: outside.pipeEnds.has(`${fd.link} in`) } };
  if (direction === 'io')
    return {
      reason: refusal('shared-read-write-pipe', { pid, fd: fd.fd, path: fd.link }),
    };
  return { channel: { kind: 'pipe', direction, key } };
}

// `name` describes the socket for messages.
function classifyFixedSocket(
  { pid, fd: { fd, inode, link } }: ProcessFd,
  name: string,
  { homeSockets, links }: OutsideFacts,
): Verdict {
  if (!homeSockets.has(inode)) return { reason: refusal('socket-not-migratable', { pid, fd, socket: name }) };
  return links.has(link)
    ? { reason: refusal('shared-socket', { pid, fd, socket: name }) }
    : 'restored-by-criu';
}

function classifySocket(
  { pid, fd }: ProcessFd,
  outside: OutsideFacts,
  treeLinks: ReadonlySet<string>,
): Verdict {
  if (outside.privateListeners.has(fd.inode) && !outside.links.has(fd.link)) return 'restored-by-criu';
  const fixed = outside.fixedSockets.get(fd.inode);
  if (fixed !== undefined) return classifyFixedSocket({ pid, fd }, fixed, outside);
  const peer = outside.unixPeers.get(fd.inode);
  if (peer === undefined)
    return isIdleSocket(fd) ? 'restored-by-criu' : { reason: refusal('unknown-socket', { pid, fd: fd.fd }) };
  // A peer that an outside process also holds stays on the home node, so this end must stay there as well.
  const peerLink = `socket:[${peer}]`;
  const hasInternalPeer = treeLinks.has(peerLink) && !outside.links.has(peerLink);
  const isSelfContained = peer === 0 || hasInternalPeer || outside.logSockets.has(fd.inode);
  if (isSelfContained && !outside.links.has(fd.link))
    return peer === 0 ? classifyPeerlessSocket({ pid, fd }) : 'restored-by-criu';
  return classifyRelayedSocket({ pid, fd }, outside, hasInternalPeer);
}

// CRIU recreates a closed connection with socketpair(2), so SO_PEERCRED would attribute another user's request to
// the tree's user.
function classifyPeerlessSocket({ pid, fd }: ProcessFd): Verdict {
  if (fd.foreignPeerUid === undefined) return 'restored-by-criu';
  const socket = 'a Unix connection that another user has closed';
  return { reason: refusal('socket-not-migratable', { pid, fd: fd.fd, socket }) };
}

function classifyRelayedSocket(
  { pid, fd }: ProcessFd,
  outside: OutsideFacts,
  hasInternalPeer: boolean,
): Verdict {
  const packets = outside.packetSockets.get(fd.inode);
  if (packets !== undefined)
    return { reason: refusal('external-packet-socket', { pid, fd: fd.fd, socket: packets }) };
  // This end is probably an unused copy. The shim takes a busy guest with a non-blocking descriptor for a reader
  // (native/guests/shim/demand.c), so the deputy would steal the guest's own messages from the outside process.
  if (hasInternalPeer && !outside.isComplete && (fd.flags & O_NONBLOCK) !== 0)
    return { reason: refusal('shared-socket', { pid, fd: fd.fd, socket: 'a non-blocking socket pair' }) };
  const path = fd.foreignPeerUid === undefined ? '' : FOREIGN_PEER;
  return { channel: { kind: 'sock', direction: 'io', key: channelKey('sock', fd), path } };
}

function classifyAnonInode({ pid, fd }: ProcessFd): Verdict {
  if (SUPPORTED_ANON_INODES.test(fd.link)) return 'restored-by-criu';
  return { reason: unsupportedObjectReason(fd.link, { pid, fd: fd.fd }) };
}

function classifyDevice({ pid, fd }: ProcessFd, masters: ReadonlySet<number>): Verdict {
  if (HARMLESS_DEVICES.has(fd.link)) return 'restored-by-criu';
  if (/^\/dev\/(pts\/)?ptmx$/.test(fd.link)) return 'restored-by-criu';
  const slave = /^\/dev\/pts\/(\d+)$/.exec(fd.link);
  // The tree holds both the master and the slave of this pty.
  if (slave !== null && masters.has(Number(slave[1]))) return 'restored-by-criu';
  if (slave !== null || /^\/dev\/(tty|console)\w*$/.test(fd.link)) {
    return { channel: { kind: 'tty', direction: 'io', key: channelKey('tty', fd), path: fd.link } };
  }
  const [, closedTerminal] = /^(\/dev\/pts\/\d+) \(deleted\)$/.exec(fd.link) ?? [];
  if (closedTerminal !== undefined)
    return { reason: refusal('terminal-hung-up', { pid, fd: fd.fd, path: closedTerminal }) };
  return { reason: refusal('device-open', { pid, fd: fd.fd, path: fd.link }) };
}

const SHARED_MEMORY = /^\/memfd:|^\/dev\/zero \(deleted\)$/;
const MQUEUE_MAGIC = 0x19800202; // from the kernel's ipc/mqueue.c
const HUGETLBFS_MAGIC = 0x958458f6; // from linux/magic.h

// Such memory is on a kernel-internal mount that is in no namespace.
function classifySharedMemory({ pid, fd }: ProcessFd): Verdict {
  return fd.fileSystem === HUGETLBFS_MAGIC
    ? { reason: refusal('unsupported-kernel-object', { pid, fd: fd.fd, link: 'a memfd with huge pages' }) }
    : 'restored-by-criu';
}

function classifyFile(descriptor: ProcessFd, outside: OutsideFacts): Verdict {
  const { pid, fd } = descriptor;
  if (SHARED_MEMORY.test(fd.link)) return classifySharedMemory(descriptor);
  if (/^\w+:\[\d+\]$/.test(fd.link))
    return { reason: refusal('namespace-open', { pid, fd: fd.fd, path: fd.link }) };
  // The next two kinds of files are on kernel-internal mounts as well.
  if (fd.fileSystem === MQUEUE_MAGIC)
    return { reason: refusal('uses-posix-message-queue', { pid, fd: fd.fd, name: fd.link }) };
  if (fd.link === '/secretmem (deleted)')
    return {
      reason: refusal('unsupported-kernel-object', { pid, fd: fd.fd, link: 'memory from memfd_secret' }),
    };
  if (fd.mountId >= 0 && !outside.mounts.has(fd.mountId))
    return { reason: refusal('file-from-other-mount-namespace', { pid, fd: fd.fd, path: fd.link }) };
  const identity = outside.sharedFiles.get(descriptorKey(descriptor));
  if (outside.outputFiles.has(descriptorKey(descriptor)))
    return { channel: { kind: 'pipe', direction: 'out', key: channelKey('file', fd), shared: true } };
  if (outside.restrictedFiles.has(descriptorKey(descriptor)))
    return classifyRestrictedFile({ pid, fd }, identity !== undefined);
  return identity === undefined ? 'restored-by-criu' : classifySharedFile(fd, identity);
}

// The deputy keeps a restricted file open and reads or writes the file sequentially for the guest. Standard
// output and standard error count as write-only even if opened read-write, as they are in at(1) jobs.
function classifyRestrictedFile({ pid, fd }: ProcessFd, shared: boolean): Verdict {
  const isOutput = fd.fd > 0 && fd.fd <= LAST_STDIO_FD && writesAtEnd(fd);
  const direction = isOutput ? 'out' : directionOf(fd);
  return direction === 'io'
    ? { reason: refusal('restricted-read-write-file', { pid, fd: fd.fd, path: fd.link }) }
    : { channel: { kind: 'pipe', direction, key: channelKey('file', fd), shared } };
}

// Classifies a file whose offset is shared with an outside process; see docs/design/shared-files.md. The offset
// does not matter to a writer with O_APPEND, and each node has its own files in /proc and /sys.
function classifySharedFile(fd: ProcFd, identity: string): Verdict {
  const direction = directionOf(fd);
  const onlyAppends = direction === 'out' && (fd.flags & O_APPEND) !== 0;
  if (onlyAppends || (fd.flags & O_PATH) !== 0 || /^\/(proc|sys)\//.test(fd.link)) return 'restored-by-criu';
  return {
    channel: { kind: 'file', direction, key: channelKey('file', fd), path: fd.link, identity, shared: true },
  };
}
