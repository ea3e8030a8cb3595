// How the descriptors of a program that is born on another node are made there, in the words of PROGRAM
// (docs/native-protocol.md): as ends of channels, or opened by name. Pure.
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
  MAX_CHANNELS,
  planDescriptors,
  type OutsideFacts,
} from '../../migration/preflight/plan-descriptors';
import type { ChannelPlan, Direction, ProcessFd } from '../../platform/native/channel';
import type { ProcFd } from '../../platform/linux/proc/proc';

const UNLINKED_PATTERN = / \(deleted\)$/;
const MAX_DESCRIPTORS = 1024; // native/shim/birth-state.h

export interface LaunchPlan {
  readonly channels: readonly ChannelPlan[];
  /** What is opened where it begins, or joined to the outside. */
  readonly inheritedFds: readonly ProcFd[];
  /** How its descriptors are made there; PROGRAM's lines. */
  readonly descriptors: readonly string[];
}

const LAST_STDIO_FD = 2;

// As jobs of GNU parallel have their output: whoever will read it has the file open.
function isUnlinkedStream(fd: ProcFd, duplicateOf: ReadonlyMap<number, number>): boolean {
  const first = duplicateOf.get(fd.fd) ?? fd.fd;
  return first <= LAST_STDIO_FD && UNLINKED_PATTERN.test(fd.link) && directionOf(fd) !== 'in';
}

// A standard stream is used in one direction only, unless it is the same open file as the others.
function streamDirection(fd: ProcFd, duplicateOf: ReadonlyMap<number, number>): Direction {
  const direction = directionOf(fd);
  const isInput = fd.fd === 0;
  if (direction !== 'io' || fd.fd > LAST_STDIO_FD) return direction;
  if (isInput && (duplicateOf.get(1) === 0 || duplicateOf.get(2) === 0)) return direction;
  return isInput ? 'in' : 'out';
}

/**
 * How a program gets what it has open at home. `sameAs`: of a regular file, an earlier descriptor with the same open
 * file. `nodeFiles`: it does not see its home's files. What holds a lock on one that it does not see stays there.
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
  const files = open.filter((item) => isUnreachable(item) && item.fd.locks.length === 0);
  const plan = planDescriptors(inheritedFds, outside);
  if (plan.reason !== undefined) return refused(plan.reason);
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
 * `sameAs`: of a regular file, an earlier descriptor with the same open file. `as=`, `open=` and `dup=` of
 * PROGRAM, in this order.
 */
export function encodeDescriptors(
  inheritedFds: readonly ProcFd[],
  channels: readonly ChannelPlan[],
  duplicateOf: ReadonlyMap<number, number>,
): Result<string[]> {
  const lines: string[] = [];
  if (inheritedFds.length > MAX_DESCRIPTORS)
    return refuse('launch-too-many-descriptors', { count: inheritedFds.length, max: MAX_DESCRIPTORS });
  for (const fd of inheritedFds) {
    const earlier = duplicateOf.get(fd.fd);
    const channel = channels.find((candidate) => belongsToChannel(candidate, fd, earlier ?? fd.fd));
    if (channel !== undefined) lines.push(`as=${fd.fd}:${channel.id}:${fd.flags.toString(8)}`);
    else if (earlier !== undefined) lines.push(`dup=${fd.fd}:${earlier}`);
    else if (canOpenByPath(fd)) {
      const flags = fd.flags | (isWrittenByOthers(fd, channels) ? constants.O_APPEND : 0);
      lines.push(`open=${fd.fd}:${flags.toString(8)}:${isRegular(fd) ? fd.pos : 0}:${fd.link}`);
    } else return refuse('launch-descriptor-without-path', { path: fd.link, fd: fd.fd });
  }
  return ok(lines);
}

/**
 * Files of home that a program has open and will not find, as channels behind those that there are: it reads
 * and writes them as streams, as of ssh. `shared`: descriptors ("pid:fd") whose open file others have too.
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

// Its home will have the others append, too, once the program is held.
function isWrittenByOthers(fd: ProcFd, channels: readonly ChannelPlan[]): boolean {
  return (
    isRegular(fd) &&
    channels.some(({ kind, shared, key }) => kind === 'file' && shared && key === channelKey('file', fd))
  );
}

// Regular files are opened by name even where others at home have the same open file, unless they are streams.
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

/** Descriptors that may be one open file: each group has the same name. */
export function groupPossibleDuplicates(inheritedFds: readonly ProcFd[]): ProcFd[][] {
  const groups = new Map<string, ProcFd[]>();
  for (const fd of inheritedFds.filter(isRegular)) groups.set(fd.link, [...(groups.get(fd.link) ?? []), fd]);
  return [...groups.values()].filter((group) => group.length > 1);
}
