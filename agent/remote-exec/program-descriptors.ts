// How the descriptors of a program that is born on another node are made there, in the words of PROGRAM
// (docs/native-protocol.md): as ends of channels, or opened by name. Pure.
import { constants } from 'node:fs';
import { ok, legacyRefuse, type Result } from '../../proto';
import { refused } from '../../proto/errors';
import {
  channelKey,
  descriptorName,
  directionOf,
  isPipe,
  isRegular,
  isSocket,
  MOST_CHANNELS,
  planDescriptors,
  type Outside,
} from '../preflight/plan-descriptors';
import type { ChannelPlan, Direction, HeldFd } from '../native/channel';
import type { ProcFd } from '../linux/proc/proc';

const GONE = / \(deleted\)$/;
const MOST_DESCRIPTORS = 1024; // native/shim/birth-state.h

export interface BirthPlan {
  readonly channels: readonly ChannelPlan[];
  /** What is opened where it begins, or joined to the outside. */
  readonly held: readonly ProcFd[];
  /** How its descriptors are made there; PROGRAM's lines. */
  readonly descriptors: readonly string[];
}

const LAST_STANDARD = 2;

// As jobs of GNU parallel have their output: whoever will read it has the file open.
function isNamelessStream(fd: ProcFd, sameAs: ReadonlyMap<number, number>): boolean {
  const first = sameAs.get(fd.fd) ?? fd.fd;
  return first <= LAST_STANDARD && GONE.test(fd.link) && directionOf(fd) !== 'in';
}

// A standard stream is used in one direction only, unless it is the same open file as the others.
function streamDirection(fd: ProcFd, sameAs: ReadonlyMap<number, number>): Direction {
  const direction = directionOf(fd);
  const isInput = fd.fd === 0;
  if (direction !== 'io' || fd.fd > LAST_STANDARD) return direction;
  if (isInput && (sameAs.get(1) === 0 || sameAs.get(2) === 0)) return direction;
  return isInput ? 'in' : 'out';
}

/**
 * How a program gets what it has open at home. `sameAs`: of a regular file, an earlier descriptor with the same open
 * file. `nodeFiles`: it does not see its home's files. What holds a lock on one that it does not see stays there.
 */
export function planBirth(
  open: readonly HeldFd[],
  outside: Outside,
  sameAs: ReadonlyMap<number, number>,
  nodeFiles: boolean,
): Result<BirthPlan> {
  const isUnseen = (one: HeldFd): boolean =>
    isRegular(one.fd) &&
    (nodeFiles || outside.closedFiles.has(descriptorName(one)) || isNamelessStream(one.fd, sameAs));
  const held = open.filter((one) => !isUnseen(one));
  const files = open.filter((one) => isUnseen(one) && one.fd.locks.length === 0);
  const plan = planDescriptors(held, outside);
  if (plan.reason !== undefined) return refused(plan.reason);
  const streams = fileStreams(files, plan.channels, sameAs, outside.sharedFiles);
  if (!streams.ok) return streams;
  const channels = [...plan.channels, ...streams.value];
  const made = [...held, ...files].map(({ fd }) => fd);
  const descriptors = birthDescriptors(made, channels, sameAs);
  return descriptors.ok
    ? ok({ channels, held: held.map(({ fd }) => fd), descriptors: descriptors.value })
    : descriptors;
}

/**
 * `sameAs`: of a regular file, an earlier descriptor with the same open file. `as=`, `open=` and `dup=` of
 * PROGRAM, in this order.
 */
export function birthDescriptors(
  held: readonly ProcFd[],
  channels: readonly ChannelPlan[],
  sameAs: ReadonlyMap<number, number>,
): Result<string[]> {
  const lines: string[] = [];
  if (held.length > MOST_DESCRIPTORS)
    return legacyRefuse('cannot-move', `it has ${held.length} open descriptors`);
  for (const fd of held) {
    const earlier = sameAs.get(fd.fd);
    const channel = channels.find((candidate) => isOf(candidate, fd, earlier ?? fd.fd));
    if (channel !== undefined) lines.push(`as=${fd.fd}:${channel.id}:${fd.flags.toString(8)}`);
    else if (earlier !== undefined) lines.push(`dup=${fd.fd}:${earlier}`);
    else if (hasName(fd)) {
      const flags = fd.flags | (isWrittenByOthers(fd, channels) ? constants.O_APPEND : 0);
      lines.push(`open=${fd.fd}:${flags.toString(8)}:${isRegular(fd) ? fd.pos : 0}:${fd.link}`);
    } else
      return legacyRefuse(
        'cannot-move',
        `it has ${fd.link} open, which cannot be opened by name (descriptor ${fd.fd})`,
      );
  }
  return ok(lines);
}

/**
 * Files of home that a program has open and will not find, as channels behind those that there are: it reads
 * and writes them as streams, as of ssh. `shared`: descriptors ("pid:fd") whose open file others have too.
 */
export function fileStreams(
  held: readonly HeldFd[],
  channels: readonly ChannelPlan[],
  sameAs: ReadonlyMap<number, number>,
  shared: ReadonlyMap<string, string>,
): Result<ChannelPlan[]> {
  const files = held.filter(({ fd }) => isRegular(fd) && !sameAs.has(fd.fd));
  const both = files.find(({ fd }) => streamDirection(fd, sameAs) === 'io');
  if (both !== undefined)
    return legacyRefuse(
      'cannot-move',
      `it has ${both.fd.link} open for reading and writing, which is at its home`,
    );
  if (channels.length + files.length > MOST_CHANNELS)
    return legacyRefuse('cannot-move', `it has ${files.length} files of its home open`);
  const streams = files.map(({ pid, fd }, index): ChannelPlan => {
    const key = channelKey('file', fd);
    const isShared = shared.has(descriptorName({ pid, fd }));
    const what = { kind: 'pipe', path: '', shared: isShared } as const;
    const direction = streamDirection(fd, sameAs);
    return { ...what, direction, id: channels.length + index, fd: fd.fd, pid, key, restoreKey: key };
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
function isOf(channel: ChannelPlan, fd: ProcFd, first: number): boolean {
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

function hasName(fd: ProcFd): boolean {
  const type = fd.mode & constants.S_IFMT;
  return (
    fd.link.startsWith('/') &&
    !GONE.test(fd.link) &&
    !fd.link.startsWith('/memfd:') &&
    (isRegular(fd) || type === constants.S_IFDIR || (type === constants.S_IFCHR && !fd.link.includes('ptmx')))
  );
}

/** Descriptors that may be one open file: each group has the same name. */
export function mayBeOne(held: readonly ProcFd[]): ProcFd[][] {
  const groups = new Map<string, ProcFd[]>();
  for (const fd of held.filter(isRegular)) groups.set(fd.link, [...(groups.get(fd.link) ?? []), fd]);
  return [...groups.values()].filter((group) => group.length > 1);
}
