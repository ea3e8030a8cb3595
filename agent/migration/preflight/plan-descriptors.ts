// Sorts the open descriptors of a unit: what CRIU carries by itself, what must be joined to the outside by a
// channel, what cannot move and why. Pure: it is given facts read from /proc and returns a plan.
import { constants } from 'node:fs';
import type { ChannelPlan, ChannelKind, Direction, ProcessFd } from '../../platform/native/channel';
import type { ProcFd } from '../../platform/linux/proc/proc';
import { fileLockReason, unsupportedObjectReason } from './unsupported';
import { refusal, type Refusal } from '../../../proto/errors';

/** What the outside holds, as far as it matters: texts of descriptor links, peers of Unix sockets, mounts. */
export interface OutsideFacts {
  /**
   * Whether every process that could hold the other end of something was looked at; false when some may be
   * out of sight.
   */
  readonly isComplete: boolean;
  /** Link texts (`pipe:[1]`, `socket:[2]`, `/dev/pts/0`) held by processes outside the unit. */
  readonly links: ReadonlySet<string>;
  /** Ends of pipes (`pipe:[1] in`) held by processes outside the unit. */
  readonly pipeEnds: ReadonlySet<string>;
  /** Unix sockets: inode to inode of the peer; 0 when there is none. */
  readonly unixPeers: ReadonlyMap<number, number>;
  /** Inode to a sentence about sockets that cannot move ("a TCP connection 10.0.0.1:80 to 10.0.0.2:5000"). */
  readonly fixedSockets: ReadonlyMap<number, string>;
  /** Inodes of those of them that stay at home and that the program has wherever it goes. */
  readonly homeSockets: ReadonlySet<number>;
  /** Inode to a sentence part about sockets that carry messages instead of a stream. */
  readonly packetSockets: ReadonlyMap<number, string>;
  /** Inodes of sockets that lead to the system's log, which whoever writes there finds again by himself. */
  readonly logSockets: ReadonlySet<number>;
  /** Inode to path of the Unix sockets on which the unit listens for nobody but its members. */
  readonly privateListeners: ReadonlyMap<number, string>;
  /** Mount ids of the namespace in which CRIU will run. */
  readonly mounts: ReadonlySet<number>;
  /**
   * Descriptors ("pid:fd") of regular files whose open file, with its offset, processes outside have too: a
   * name for that open file.
   */
  readonly sharedFiles: ReadonlyMap<string, string>;
  /**
   * Descriptors ("pid:fd") whose open file, with its locks, processes outside have too, at the place where it
   * was locked.
   */
  readonly keptLocks: ReadonlySet<string>;
  /**
   * Descriptors ("pid:fd") of regular files that root has opened for the unit's user and that nobody would open for him
   * where the unit goes: they are streams there.
   */
  readonly restrictedFiles: ReadonlySet<string>;
  /** Descriptors ("pid:fd") of files without a name that only take what the unit says to processes outside: streams. */
  readonly outputFiles: ReadonlySet<string>;
  /** "dev:inode" of files that are open with O_APPEND only because krg made it so. */
  readonly appended: ReadonlySet<string>;
}

export interface DescriptorPlan {
  readonly channels: readonly ChannelPlan[];
  /** Why it cannot move; the first one found, undefined when it can. */
  readonly reason: Refusal | undefined;
  /** That is a lock on a file. */
  readonly isLock?: boolean;
}

const { O_APPEND, S_IFBLK, S_IFCHR, S_IFIFO, S_IFMT, S_IFREG } = constants;
const O_ACCMODE = 3; // not among them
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
/** Ids are 0..63 on the wire. */
export const MAX_CHANNELS = 64;
/** Of the standard streams, which are read or written from end to end. */
export const LAST_STDIO_FD = 2;

const FIRST_FREE_PIPE = 0xffff0000; // the kernel counts inodes of pipes from 1

interface ChannelCandidate {
  readonly kind: ChannelKind;
  readonly direction: Direction;
  readonly key: string;
  readonly path?: string;
  /** What descriptors of one channel have in common, where CRIU's name of it does not say. */
  readonly identity?: string;
  readonly shared?: boolean;
}

type Verdict =
  | { readonly reason: Refusal; readonly isLock?: boolean }
  | { readonly channel: ChannelCandidate }
  | 'restored-by-criu';

const DIRECTIONS: readonly Direction[] = ['in', 'out', 'io']; // by O_RDONLY, O_WRONLY, O_RDWR

/** What a descriptor is open for. */
export function directionOf(fd: ProcFd): Direction {
  return DIRECTIONS[fd.flags & O_ACCMODE] ?? 'io';
}

/** A pipe, with or without a name. */
export function isPipe(fd: ProcFd): boolean {
  return (fd.mode & S_IFMT) === S_IFIFO;
}

export function isSocket({ link }: Pick<ProcFd, 'link'>): boolean {
  return link.startsWith('socket:[');
}

/** A socket of TCP, UDP or ping that is nothing yet, or nothing any more: none of them has a size. */
export function isIdleSocket(fd: ProcFd): boolean {
  return isSocket(fd) && fd.size === 1;
}

export function isRegular(fd: ProcFd): boolean {
  return (fd.mode & S_IFMT) === S_IFREG;
}

/** How `Outside` names a descriptor, and a file. */
export function descriptorKey(descriptor: ProcessFd): string {
  return `${descriptor.pid}:${descriptor.fd.fd}`;
}

export function fileKey(fd: ProcFd): string {
  return `${fd.dev}:${fd.inode}`;
}

/** Whether it is open for writing, and what is written next comes behind all else. */
export function writesAtEnd(fd: ProcFd): boolean {
  return directionOf(fd) !== 'in' && ((fd.flags & O_APPEND) !== 0 || fd.pos >= fd.size);
}

/**
 * CRIU's name for the open file behind a descriptor of this kind: what dump calls external and restore
 * inherits.
 */
export function channelKey(kind: ChannelKind, fd: ProcFd): string {
  switch (kind) {
    case 'pipe':
      return fd.link.startsWith('/') ? channelKey('file', fd) : fd.link; // a named pipe is a file to CRIU
    case 'sock':
      return `unix[${fd.inode}]`;
    case 'tty':
      return `tty[${fd.rdev.toString(16)}:${fd.dev.toString(16)}]`;
    case 'file':
      return `file[${fd.mountId.toString(16)}:${fd.inode.toString(16)}]`;
  }
}

/** Works out the plan for all descriptors of all members, in order of PID and descriptor. */
export function planDescriptors(descriptors: readonly ProcessFd[], outside: OutsideFacts): DescriptorPlan {
  const channels = new Map<string, ChannelPlan>();
  const tree: TreeInodes = {
    inodes: new Set(descriptors.map((entry) => entry.fd.inode)),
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
    addChannel(channels, { pid, fd }, verdict.channel, outside);
  }
  const all = [...channels.values()];
  const reason = limitReason(all) ?? listenerReason(descriptors, all, outside);
  return { channels: reason === undefined ? all.map((channel) => withRestoreKey(channel, all)) : [], reason };
}

// Several descriptors of one thing are one channel; the first is the one that the deputy keeps.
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

// Who talks with a member by more than its standard streams, as a parent with a worker process, may know the name.
// On another node than that it is no use to him.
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

// CRIU knows one descriptor for each name, and the two ends of a pipe have the same one.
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

// A terminal always is: by the shell that owns it. Nobody out of sight of the agent counts.
function isShared(kind: ChannelKind, fd: ProcFd, outside: OutsideFacts): boolean {
  return kind === 'pipe'
    ? outside.pipeEnds.has(pipeEndKey(fd))
    : kind === 'tty' || outside.links.has(fd.link);
}

/** What the unit itself holds: inodes, pipe ends ("pipe:[1] in"), terminals by the number of their master. */
interface TreeInodes {
  readonly inodes: ReadonlySet<number>;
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
  if (isSocket(fd)) return classifySocket({ pid, fd }, outside, tree.inodes);
  if (fd.link.startsWith('anon_inode:')) return classifyAnonInode({ pid, fd });
  const type = fd.mode & S_IFMT;
  if (type === S_IFCHR || type === S_IFBLK) return classifyDevice({ pid, fd }, tree.masters);
  if (isPipe(fd)) return classifyPipe({ pid, fd }, outside, tree);
  return classifyFile(descriptor, outside);
}

// A pipe of the unit's own is CRIU's, unless it has a name: what is in it must not be there twice. One with a
// single end here leads outside, even if nobody can be seen at its other end.
function classifyPipe({ pid, fd }: ProcessFd, outside: OutsideFacts, tree: TreeInodes): Verdict {
  const isFifo = fd.link.startsWith('/');
  const hasBothEnds =
    tree.pipeEnds.has(`${fd.link} io`) ||
    (tree.pipeEnds.has(`${fd.link} in`) && tree.pipeEnds.has(`${fd.link} out`));
  const isInternal = outside.isComplete || (!isFifo && hasBothEnds);
  if (isInternal && !outside.links.has(fd.link)) return 'restored-by-criu';
  const direction = directionOf(fd);
  const key = channelKey('pipe', fd);
  // Only a socket takes what is written apart from what is read, as the pipe at home does for who is away. Where nobody
  // else reads, what is written there at once is read at once.
  if (isFifo && tree.pipeEnds.has(`${fd.link} io`))
    return { channel: { kind: 'sock', direction: 'io', key, shared: outside.pipeEnds.has(`${fd.link} in`) } };
  if (direction === 'io')
    return {
      reason: refusal('shared-read-write-pipe', { pid, fd: fd.fd, path: fd.link }),
    };
  return { channel: { kind: 'pipe', direction, key } };
}

// `name`: what it is in a sentence.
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
  treeInodes: ReadonlySet<number>,
): Verdict {
  if (outside.privateListeners.has(fd.inode) && !outside.links.has(fd.link)) return 'restored-by-criu';
  const fixed = outside.fixedSockets.get(fd.inode);
  if (fixed !== undefined) return classifyFixedSocket({ pid, fd }, fixed, outside);
  const peer = outside.unixPeers.get(fd.inode);
  if (peer === undefined)
    return isIdleSocket(fd) ? 'restored-by-criu' : { reason: refusal('unknown-socket', { pid, fd: fd.fd }) };
  const isSelfContained = peer === 0 || treeInodes.has(peer) || outside.logSockets.has(fd.inode);
  if (isSelfContained && !outside.links.has(fd.link)) return 'restored-by-criu';
  const packets = outside.packetSockets.get(fd.inode);
  if (packets !== undefined)
    return { reason: refusal('external-packet-socket', { pid, fd: fd.fd, socket: packets }) };
  return { channel: { kind: 'sock', direction: 'io', key: channelKey('sock', fd) } };
}

function classifyAnonInode({ pid, fd }: ProcessFd): Verdict {
  if (SUPPORTED_ANON_INODES.test(fd.link)) return 'restored-by-criu';
  return { reason: unsupportedObjectReason(fd.link, { pid, fd: fd.fd }) };
}

function classifyDevice({ pid, fd }: ProcessFd, masters: ReadonlySet<number>): Verdict {
  if (HARMLESS_DEVICES.has(fd.link)) return 'restored-by-criu';
  if (/^\/dev\/(pts\/)?ptmx$/.test(fd.link)) return 'restored-by-criu';
  const slave = /^\/dev\/pts\/(\d+)$/.exec(fd.link);
  // both sides of the terminal are inside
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

function classifyFile(descriptor: ProcessFd, outside: OutsideFacts): Verdict {
  const { pid, fd } = descriptor;
  if (SHARED_MEMORY.test(fd.link)) return 'restored-by-criu'; // of a mount that no namespace has
  if (/^\w+:\[\d+\]$/.test(fd.link))
    return { reason: refusal('namespace-open', { pid, fd: fd.fd, path: fd.link }) };
  if (fd.mountId >= 0 && !outside.mounts.has(fd.mountId))
    return { reason: refusal('file-from-other-mount-namespace', { pid, fd: fd.fd, path: fd.link }) };
  const identity = outside.sharedFiles.get(descriptorKey(descriptor));
  if (outside.outputFiles.has(descriptorKey(descriptor)))
    return { channel: { kind: 'pipe', direction: 'out', key: channelKey('file', fd), shared: true } };
  if (outside.restrictedFiles.has(descriptorKey(descriptor)))
    return classifyRestrictedFile({ pid, fd }, identity !== undefined);
  return identity === undefined ? 'restored-by-criu' : classifySharedFile({ pid, fd }, identity, outside);
}

// The deputy keeps it, and reads or writes there what its program reads or writes, from one end to the other. Standard
// output and errors are written, whatever else they are open for, as those of jobs of at(1).
function classifyRestrictedFile({ pid, fd }: ProcessFd, shared: boolean): Verdict {
  const isOutput = fd.fd > 0 && fd.fd <= LAST_STDIO_FD && writesAtEnd(fd);
  const direction = isOutput ? 'out' : directionOf(fd);
  return direction === 'io'
    ? { reason: refusal('restricted-read-write-file', { pid, fd: fd.fd, path: fd.link }) }
    : { channel: { kind: 'pipe', direction, key: channelKey('file', fd), shared } };
}

// Who appends does so here and there alike, and needs nothing. A place in the middle of a file cannot be kept
// in step. A descriptor that never moved is a lock, or serves pread.
function classifySharedFile({ pid, fd }: ProcessFd, identity: string, outside: OutsideFacts): Verdict {
  const direction = directionOf(fd);
  const appends = (fd.flags & O_APPEND) !== 0;
  const isAppendSetByKrg = appends && outside.appended.has(fileKey(fd));
  if (appends && !isAppendSetByKrg && direction === 'out') return 'restored-by-criu';
  const shared = direction !== 'in' && (appends ? isAppendSetByKrg : fd.pos >= fd.size);
  const isGuestChannel = identity === channelKey('file', fd); // a body's: what holds for it was found out at home
  if (direction !== 'in' && !shared && !appends && !isGuestChannel && fd.pos !== 0)
    return {
      reason: refusal('shared-file-offset', { pid, fd: fd.fd, path: fd.link }),
    };
  return {
    channel: { kind: 'file', direction, key: channelKey('file', fd), path: fd.link, identity, shared },
  };
}
