// Plans how remote exec recreates a program's file descriptors on the target node. A descriptor is reopened
// by path, duplicates an earlier one, or becomes a *channel*, a stream that krg relays to the home node.
// The plan becomes part of the launch specification (proto/native/control.proto). Does no I/O.
import { constants } from 'node:fs';
import { ok, refuse, type Result } from '../../../proto';
import { refused } from '../../../proto/errors';
import {
  channelKey,
  descriptorKey,
  directionOf,
  isPipe,
  isRegular,
  isSocket,
  planDescriptors,
  type OutsideFacts,
} from '../../migration/preflight/plan-descriptors';
import {
  MAX_CHANNELS,
  type ChannelPlan,
  type Direction,
  type ProcessFd,
} from '../../platform/native/channel';
import type { LaunchDescriptor } from '../../platform/wire/control';
import type { ProcFd } from '../../platform/linux/proc/proc';
import { queueContentsReason } from '../../migration/preflight/socket-queues';

const UNLINKED_PATTERN = / \(deleted\)$/;
const MAX_DESCRIPTORS = 1024; // MAX_LAUNCH_DESCRIPTORS in native/guests/common/launch-spec.h

export interface LaunchPlan {
  readonly channels: readonly ChannelPlan[];
  /**
   * The descriptors that the target reopens or connects to a channel, except regular files that are relayed
   * as streams.
   */
  readonly inheritedFds: readonly ProcFd[];
  /** How the target recreates the descriptors. */
  readonly descriptors: readonly LaunchDescriptor[];
}

const LAST_STDIO_FD = 2;

// Detects a standard stream that writes to an unlinked file, as GNU parallel sets up for its jobs. The
// eventual reader has the file open on the home node.
function isUnlinkedStream(fd: ProcFd, duplicateOf: ReadonlyMap<number, number>): boolean {
  const first = duplicateOf.get(fd.fd) ?? fd.fd;
  return first <= LAST_STDIO_FD && UNLINKED_PATTERN.test(fd.link) && directionOf(fd) !== 'in';
}

// A standard stream that is open for reading and writing is assumed to be used in one direction only. The
// exception is a stdin that shares its open file description with stdout or stderr.
function streamDirection(fd: ProcFd, duplicateOf: ReadonlyMap<number, number>): Direction {
  const direction = directionOf(fd);
  const isInput = fd.fd === 0;
  if (direction !== 'io' || fd.fd > LAST_STDIO_FD) return direction;
  if (isInput && (duplicateOf.get(1) === 0 || duplicateOf.get(2) === 0)) return direction;
  return isInput ? 'in' : 'out';
}

/**
 * Plans how the program receives the descriptors that are open on the home node. Regular files that the
 * target cannot open become streams. The deputy keeps a descriptor that holds a file lock open on the home node.
 * Unless such a descriptor is a standard stream, it is assumed to serve only for the lock, and is not relayed.
 *
 * @param duplicateOf maps a regular file's descriptor to an earlier descriptor with the same open file
 *   description
 * @param nodeFiles true if the program sees the target's file system instead of the home node's
 */
export function planLaunch(
  open: readonly ProcessFd[],
  outside: OutsideFacts,
  duplicateOf: ReadonlyMap<number, number>,
  nodeFiles: boolean,
): Result<LaunchPlan> {
  const isUnreachable = (item: ProcessFd): boolean =>
    isRegular(item.fd) &&
    (nodeFiles || outside.restrictedFiles.has(descriptorKey(item)) || isUnlinkedStream(item.fd, duplicateOf));
  const inheritedFds = open.filter((item) => !isUnreachable(item));
  const files = open.filter(
    (item) => isUnreachable(item) && (item.fd.locks.length === 0 || item.fd.fd <= LAST_STDIO_FD),
  );
  const plan = planDescriptors(inheritedFds, outside);
  const reason = plan.reason ?? queueContentsReason(open);
  if (reason !== undefined) return refused(reason);
  const streams = planFileStreams(files, plan.channels, duplicateOf, outside.sharedFiles);
  if (!streams.ok) return streams;
  const channels = [...plan.channels, ...streams.value];
  const allFds = [...inheritedFds, ...files].map(({ fd }) => fd);
  const descriptors = encodeDescriptors(allFds, channels, duplicateOf);
  return descriptors.ok
    ? ok({ channels, inheritedFds: inheritedFds.map(({ fd }) => fd), descriptors: descriptors.value })
    : descriptors;
}

/**
 * Describes each descriptor as a channel, a file that is reopened by path, or a duplicate.
 *
 * @param duplicateOf maps a regular file's descriptor to an earlier descriptor with the same open file
 *   description
 */
export function encodeDescriptors(
  inheritedFds: readonly ProcFd[],
  channels: readonly ChannelPlan[],
  duplicateOf: ReadonlyMap<number, number>,
): Result<LaunchDescriptor[]> {
  const descriptors: LaunchDescriptor[] = [];
  if (inheritedFds.length > MAX_DESCRIPTORS)
    return refuse('launch-too-many-descriptors', { count: inheritedFds.length, max: MAX_DESCRIPTORS });
  for (const fd of inheritedFds) {
    const earlier = duplicateOf.get(fd.fd);
    const channel = channels.find((candidate) => belongsToChannel(candidate, fd, earlier ?? fd.fd));
    if (channel !== undefined) descriptors.push({ fd: fd.fd, channel: channel.id, flags: fd.flags });
    else if (earlier !== undefined) descriptors.push({ fd: fd.fd, duplicateOf: earlier });
    else if (canOpenByPath(fd))
      descriptors.push({ fd: fd.fd, path: fd.link, flags: fd.flags, offset: isRegular(fd) ? fd.pos : 0 });
    else return refuse('launch-descriptor-without-path', { path: fd.link, fd: fd.fd });
  }
  return ok(descriptors);
}

/**
 * Plans channels for open files that the target cannot open, numbered after the existing channels. The
 * program reads or writes such a file as a pipe, as with a redirection around ssh.
 *
 * @param shared the descriptors, keyed by "pid:fd", whose open file description other processes share
 */
export function planFileStreams(
  inheritedFds: readonly ProcessFd[],
  channels: readonly ChannelPlan[],
  duplicateOf: ReadonlyMap<number, number>,
  shared: ReadonlyMap<string, string>,
): Result<ChannelPlan[]> {
  const files = inheritedFds.filter(({ fd }) => isRegular(fd) && !duplicateOf.has(fd.fd));
  const readWriteFile = files.find(({ fd }) => streamDirection(fd, duplicateOf) === 'io');
  if (readWriteFile !== undefined) return refuse('launch-read-write-file', { path: readWriteFile.fd.link });
  if (channels.length + files.length > MAX_CHANNELS)
    return refuse('launch-too-many-files', { count: files.length });
  const streams = files.map(({ pid, fd }, index): ChannelPlan => {
    const key = channelKey('file', fd);
    const isShared = shared.has(descriptorKey({ pid, fd }));
    const common = { kind: 'pipe', path: '', shared: isShared } as const;
    const direction = streamDirection(fd, duplicateOf);
    return { ...common, direction, id: channels.length + index, fd: fd.fd, pid, key, restoreKey: key };
  });
  return ok(streams);
}

// A regular file belongs to a channel only if the file is relayed as a stream. Otherwise the file is reopened
// by path. The shim recognizes a shared file by its channel's descriptor number.
function belongsToChannel(channel: ChannelPlan, fd: ProcFd, first: number): boolean {
  switch (channel.kind) {
    case 'pipe':
      if (isRegular(fd)) return channel.fd === first;
      return isPipe(fd) && channel.key === channelKey('pipe', fd) && channel.direction === directionOf(fd);
    case 'sock':
      return (isSocket(fd) || isPipe(fd)) && channel.key === channelKey(isPipe(fd) ? 'pipe' : 'sock', fd);
    case 'tty':
      return channel.path === fd.link;
    case 'file':
      return false;
  }
}

function canOpenByPath(fd: ProcFd): boolean {
  const type = fd.mode & constants.S_IFMT;
  return (
    fd.link.startsWith('/') &&
    !UNLINKED_PATTERN.test(fd.link) &&
    !fd.link.startsWith('/memfd:') &&
    (isRegular(fd) || type === constants.S_IFDIR || (type === constants.S_IFCHR && !fd.link.includes('ptmx')))
  );
}

/**
 * Groups regular-file descriptors by path, and omits groups of one. Only descriptors within a group can share
 * an open file description.
 */
export function groupPossibleDuplicates(inheritedFds: readonly ProcFd[]): ProcFd[][] {
  const groups = new Map<string, ProcFd[]>();
  for (const fd of inheritedFds.filter(isRegular)) groups.set(fd.link, [...(groups.get(fd.link) ?? []), fd]);
  return [...groups.values()].filter((group) => group.length > 1);
}
