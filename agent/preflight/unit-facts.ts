// Everything in /proc that decides whether and how a unit can move, and why not: the preflight on the source,
// run before the freeze and once more after it.
import type { Terminals, UserRights__Output } from '../../proto';
import type { CapabilityRecord } from '../../proto/capability-cgroup';
import { textOf } from '../../proto/byte-text';
import { refusal, withContext, type Refusal } from '../../proto/errors';
import {
  channelKey,
  descriptorName,
  fileName,
  isPipe,
  isIdleSocket,
  isSocket,
  isRegular,
  planDescriptors,
  type Outside,
} from './plan-descriptors';
import { type ChannelPlan, type HeldFd } from '../native/channel';
import type { FoundFile, UserFiles } from '../native/user-files';
import { noteLinks, type DescriptorIndex } from './descriptor-index';
import { listenersOf, ownListeners } from './own-sockets';
import { ipcReason } from './sysv-ipc';
import { hasHome, type NodeProcess, type ProcessTable } from '../linux/process-table';
import {
  fixedUnixText,
  isLogSocket,
  isRoomsService,
  SERVICE,
  isScreen,
  NETLINK,
  type UnixSockets,
} from '../linux/sockets';
import {
  holdsLocks,
  parseMaps,
  readMounts,
  readProcLink,
  readStat,
  readStatus,
  readStatusText,
  readWatched,
  readWorkingDirectory,
  rootOf,
  type NetworkSocket,
  type ProcFd,
  type ProcMap,
} from '../linux/proc/proc';
import { unitUser, type FileUser } from '../linux/proc/user-rights';
import { closedFiles, renamedStreams } from './closed-files';
import { terminalsReason, unitTerminals } from './unit-terminals';
import { outputFiles, tiesReason, type Unit } from './outside-ties';
import { overlayReason } from './overlays';
import { removedReason } from './removed-files';
import { uncarriedReason } from './unsupported';
import { namelessReason, unitFiles, type UnitFile } from './unit-files';

const KERNEL_THREAD = 0x00200000; // PF_KTHREAD
const EXITING = 0x00000004; // PF_EXITING
const MOST_MAPS_BYTES = 16 << 20; // of one member: the kernel allows some 65,000 mappings
const NAMESPACES = ['mnt', 'net', 'uts', 'user', 'pid', 'cgroup'] as const;

export interface UnitFacts {
  readonly members: readonly NodeProcess[];
  readonly channels: readonly ChannelPlan[];
  readonly files: readonly UnitFile[];
  readonly maps: readonly ProcMap[];
  /** Descriptors with locks, which stay at home, and with those that go along. */
  readonly locked: readonly HeldFd[];
  readonly going: readonly HeldFd[];
  /** Of the latter, all descriptors of files on which their process has POSIX locks. */
  readonly ownLocked: readonly HeldFd[];
  /** Paths of the Unix sockets on which it listens for its members. */
  readonly listening: readonly string[];
  /** Connections and ports that its home keeps for it. */
  readonly sockets: readonly HomeSocket[];
  /** All its sockets of TCP, UDP and ping, once each. */
  readonly internetSockets: readonly HeldFd[];
  /** Descriptors by which it writes to the system's log. */
  readonly logging: readonly HeldFd[];
  /** What has gone over its connections. */
  readonly socketBytes: number;
  /** It shows something on a screen. */
  readonly hasWindow: boolean;
  /** Paths of files that were opened in another mount namespace and are there in this one, by CRIU's names of them. */
  readonly elsewhere: ReadonlyMap<string, string>;
  readonly terminals: Terminals | null;
  /** Of its open descriptors. */
  readonly highestDescriptor: number;
  /** Whose rights all members have; null: root's. */
  readonly user: UserRights__Output | null;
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
  /** It is at home, and krg-network does not stand for whom it leads to. */
  readonly isOwn: boolean;
}

/** Which locks on files, by kind and path, need not keep a unit. */
export type IgnoredLocks = (kind: string, path: string) => boolean;

/** What the source knows and /proc does not tell. */
export interface Surroundings {
  readonly table: ProcessTable;
  readonly index: DescriptorIndex;
  readonly files: UserFiles;
  /** A process whose namespaces the unit must share: the agent or the guest init. */
  readonly reference: number | 'self';
  /** The capability record of a member, also while it is frozen in another cgroup. */
  readonly record: (member: NodeProcess) => CapabilityRecord | undefined;
  /** None, if it is missing. */
  readonly ignoresLock?: IgnoredLocks | undefined;
  /** Files that its user may not open himself are none that he finds where the unit goes. Undefined: it may go anywhere. */
  readonly isServed?: boolean;
  /** It has its home's network where it goes. */
  readonly keepsNetwork?: boolean;
  /** It is saved where it is: a lock, which keeps it there, does not matter. */
  readonly staysHere?: boolean;
  readonly isAtHome?: boolean;
  /** Its network is a room's. */
  readonly isInRoom?: boolean;
  /** Where the body of this deputy runs. */
  readonly nodeName: (pid: number) => string;
}

/** What processes outside the unit have to do with its files and sockets. */
type Sharing = Pick<
  Outside,
  'sharedFiles' | 'keptLocks' | 'appended' | 'ownListeners' | 'closedFiles' | 'outputFiles'
>;
/** Of that, what is about files that have a name. */
type NamedSharing = Omit<Sharing, 'ownListeners' | 'closedFiles' | 'outputFiles'>;

/** Facts of a unit that is where it was born. */
export function gatherNative(root: NodeProcess, around: Surroundings): Promise<UnitFacts> {
  return gather(root, around, async ({ members, held, maps }, user, sockets) => ({
    ...(await sharingOfNative(members, held, around.index)),
    outputFiles: await outputFiles({ members, held, maps }, around.index.outsideTies),
    closedFiles:
      around.isServed === true ? await closedFiles(around.files, user, held) : renamedStreams(held),
    ownListeners: await ownListeners(around.files, root, held, sockets),
  }));
}

/** Facts of a body; `channelKeys`: CRIU's names of the channels that it has to its home. */
export function gatherBody(
  root: NodeProcess,
  around: Surroundings,
  channelKeys: ReadonlySet<string>,
): Promise<UnitFacts> {
  const sharingOf = ({ held }: Unit, _: unknown, sockets: UnixSockets): Sharing => ({
    ...sharingOfBody(held, channelKeys),
    ownListeners: listenersOf(held, sockets),
    closedFiles: new Set(),
    outputFiles: new Set(),
  });
  return gather(root, around, sharingOf, channelKeys);
}

/** What processes have mapped. `isWhole`: each of them could be looked at. */
export async function readMaps(
  files: Pick<UserFiles, 'memory'>,
  members: readonly NodeProcess[],
): Promise<{ readonly maps: readonly ProcMap[]; readonly isWhole: boolean }> {
  const texts = await files.memory.read('maps', members, MOST_MAPS_BYTES);
  return {
    maps: members.flatMap(({ hostPid }, at) => parseMaps(textOf(texts[at] ?? Buffer.alloc(0)), hostPid)),
    isWhole: !texts.includes(undefined),
  };
}

async function gather(
  root: NodeProcess,
  around: Surroundings,
  sharingOf: (unit: Unit, user: FileUser | null, sockets: UnixSockets) => Sharing | Promise<Sharing>,
  channelKeys?: ReadonlySet<string>,
): Promise<UnitFacts> {
  const { table, index, reference } = around;
  const members = table.unitOf(root);
  const whose = unitUser(members.flatMap((member) => readStatusText(member.hostPid) ?? []));
  const { user } = whose;
  const stays = (reason: Refusal): UnitFacts => ({
    members,
    channels: [],
    files: [],
    maps: [],
    locked: [],
    going: [],
    ownLocked: [],
    listening: [],
    sockets: [],
    internetSockets: [],
    logging: [],
    socketBytes: 0,
    hasWindow: false,
    elsewhere: new Map(),
    terminals: null,
    highestDescriptor: 0,
    user,
    reason,
  });
  const early = membersReason(members, around) ?? whose.reason;
  if (early !== undefined) return stays(early);
  const found = await around.files.descriptors(members.map(({ hostPid }) => hostPid));
  if ('reason' in found) return stays(found.reason);
  const all = heldBy(members, found.open);
  const elsewhere = await findElsewhere(all, around);
  const held = all.map((one) => withoutLocks(asOpenedHere(one, elsewhere), around.ignoresLock));
  const { maps, isWhole } = await readMaps(around.files, members);
  const sockets = await index.unixSockets(root.hostPid, held);
  const sharing = await sharingOf({ members, held, maps }, user, sockets);
  const services = serviceSockets(held, around, sockets, channelKeys);
  const kept = keptSockets(members, held, around, services);
  const outside = { ...(await outsideOf(members, held, index, reference, kept.inodes)), ...sharing };
  const plan = planDescriptors(held, outside);
  const renamed = renamedStreams(held);
  const isKept = (one: HeldFd): boolean =>
    sharing.outputFiles.has(descriptorName(one)) ||
    (renamed.has(descriptorName(one)) &&
      (around.isServed !== false || sharing.closedFiles.has(descriptorName(one))));
  const taken = held.filter((one) => !isKept(one)); // by the unit, wherever it goes
  const reason =
    plan.reason ??
    (isWhole ? undefined : refusal('memory-maps-unreadable', { pid: root.pid })) ??
    kernelObjectsReason(members, held) ??
    namelessReason(taken) ??
    (await mappedReason(around, root.pid, maps, channelKeys !== undefined)) ??
    ipcReason({ members, maps, user }, table, reference) ??
    (await tiesReason({ members, held: taken, maps }, index.outsideTies)) ??
    (await removedReason(around.files, user, taken, maps));
  const workingDirectories = members.flatMap((member) => readWorkingDirectory(member.hostPid) ?? []);
  const going = all.filter(({ fd }, at) => fd.locks.length > (held[at]?.fd.locks.length ?? 0));
  return {
    members,
    channels: plan.channels,
    files: unitFiles(held, maps, workingDirectories),
    maps,
    locked: held.filter(({ fd }) => fd.locks.length > 0),
    going,
    ownLocked: ownLocked(all, going),
    listening: [...sharing.ownListeners.values()],
    sockets: kept.sockets,
    internetSockets: internetSockets(root, held, index),
    logging: held.filter(({ fd }) => outside.logSockets.has(fd.inode)),
    socketBytes: kept.bytes,
    hasWindow: hasWindow(held, kept, sockets),
    elsewhere: new Map([...elsewhere].map(([key, { path }]) => [key, path])),
    terminals: unitTerminals(members, held, plan.channels),
    highestDescriptor: held.reduce((highest, { fd }) => Math.max(highest, fd.fd), 0),
    user,
    reason,
    isLocked: plan.isLock === true,
  };
}

async function mappedReason(
  { files, reference }: Surroundings,
  pid: number,
  maps: readonly ProcMap[],
  isBody: boolean,
): Promise<Refusal | undefined> {
  return mapsReason(pid, maps) ?? (isBody ? undefined : await overlayReason(files, reference, maps));
}

function heldBy(members: readonly NodeProcess[], open: readonly (readonly ProcFd[])[]): HeldFd[] {
  for (const [at, member] of members.entries()) noteLinks(member, open[at] ?? []);
  return members.flatMap(({ pid }, at) => open[at]?.map((fd): HeldFd => ({ pid, fd })) ?? []);
}

// Closing any descriptor of such a file would cost the process its locks.
function ownLocked(all: readonly HeldFd[], going: readonly HeldFd[]): HeldFd[] {
  const nameOf = ({ pid, fd }: HeldFd): string => `${pid} ${fileName(fd)}`;
  const files = new Set(going.filter(({ fd }) => fd.locks.includes('POSIX')).map(nameOf));
  return all.filter((held) => files.has(nameOf(held)));
}

function hasWindow(held: readonly HeldFd[], { sockets }: KeptSockets, unix: UnixSockets): boolean {
  const peers = held.map(({ fd }) => (isSocket(fd) ? unix.get(unix.get(fd.inode)?.peer ?? 0)?.path : ''));
  return [...sockets.map(({ remote }) => remote), ...peers].some((peer) => isScreen(peer ?? ''));
}

interface KeptSockets {
  readonly inodes: ReadonlySet<number>;
  readonly sockets: readonly HomeSocket[];
  /** What has gone over them. */
  readonly bytes: number;
}

// Those that the unit has wherever it goes, once each: whoever has one besides is one of the unit. Netlink sockets ask
// the kernel about the network, which is the same everywhere.
function keptSockets(
  [root]: readonly NodeProcess[],
  held: readonly HeldFd[],
  { index, keepsNetwork, isInRoom }: Surroundings,
  services: readonly HomeSocket[],
): KeptSockets {
  const open = held.filter(({ fd }) => isSocket(fd));
  if (root === undefined || keepsNetwork !== true || open.length === 0)
    return { inodes: new Set(), sockets: [], bytes: 0 };
  const { pings, texts } = index.otherSockets(root.hostPid);
  const own = new Map(open.map((one) => [one.fd.inode, one]));
  const found = [...own.values()].flatMap(({ pid, fd }) => {
    const socket = fd.internet ?? pings.get(fd.inode);
    if (socket === undefined) return [];
    const { local, remote, state } = socket;
    return [
      { local, remote, state, pid, fd: fd.fd, inode: fd.inode, isOwn: isInRoom !== true, bytes: fd.pos },
    ];
  });
  const netlink = [...own.keys()].filter((inode) => texts.get(inode) === NETLINK);
  return {
    inodes: new Set([...[...found, ...services].map(({ inode }) => inode), ...netlink]),
    sockets: [...found, ...services],
    bytes: found.reduce((sum, { bytes }) => sum + bytes, 0),
  };
}

function internetSockets(
  { hostPid }: NodeProcess,
  held: readonly HeldFd[],
  index: DescriptorIndex,
): readonly HeldFd[] {
  const open = new Map(held.filter(({ fd }) => isSocket(fd)).map((one) => [one.fd.inode, one]));
  const pings = open.size === 0 ? open : index.otherSockets(hostPid).pings;
  return [...open.values()].filter(
    ({ fd }) => isIdleSocket(fd) || fd.internet !== undefined || pings.has(fd.inode),
  );
}

// Connections that a body has made itself by Unix sockets: with krg-network, which stands for services of its home, or at
// home with whomever it likes.
function serviceSockets(
  held: readonly HeldFd[],
  { isAtHome, isInRoom }: Surroundings,
  sockets: UnixSockets,
  channelKeys: ReadonlySet<string> | undefined,
): HomeSocket[] {
  if (channelKeys === undefined) return []; // at its birthplace they are channels
  const inside = new Set(held.map(({ fd }) => fd.inode));
  const own = new Map(held.filter(({ fd }) => isSocket(fd)).map((one) => [one.fd.inode, one]));
  return [...own.values()].flatMap(({ pid, fd: { fd, inode } }) => {
    const { peer = 0, packets } = sockets.get(inode) ?? {};
    if (peer === 0 || packets !== undefined || inside.has(peer) || channelKeys.has(`unix[${inode}]`))
      return [];
    const isOwn = isInRoom !== true || !isRoomsService(sockets.get(peer)?.path ?? '');
    return isOwn && isAtHome !== true
      ? []
      : [{ local: '', remote: String(peer), state: '', pid, fd, inode, isOwn }];
  });
}

// Terminals; and epoll descriptors that whoever started a member has left it without what they watch, of which CRIU
// does not know what that was.
function kernelObjectsReason(members: readonly NodeProcess[], held: readonly HeldFd[]): Refusal | undefined {
  const terminals = terminalsReason(held, members);
  if (terminals !== undefined) return terminals;
  const hostPids = new Map(members.map(({ pid, hostPid }) => [pid, hostPid]));
  const left = held.find(({ pid, fd }) => {
    if (fd.link !== 'anon_inode:[eventpoll]') return false;
    const own = held.filter((other) => other.pid === pid);
    return readWatched(hostPids.get(pid) ?? 0, fd.fd).some(
      (watched) => !own.some((other) => other.fd.fd === watched.fd || other.fd.inode === watched.inode),
    );
  });
  return left === undefined ? undefined : refusal('inherited-epoll', { pid: left.pid, fd: left.fd.fd });
}

// What came home with its lock was opened by the home's server, with mounts of its own.
async function findElsewhere(
  held: readonly HeldFd[],
  { files, reference }: Surroundings,
): Promise<Map<string, FoundFile>> {
  const mounts = readMounts(reference);
  const strange = held.filter(
    ({ fd }) => isRegular(fd) && fd.link.startsWith('/') && fd.mountId >= 0 && !mounts.has(fd.mountId),
  );
  const paths = strange.map(({ fd }) => fd.link);
  const found = await files.find(null, rootOf(reference), paths);
  return new Map(
    strange.flatMap(({ fd }, at): [string, FoundFile][] => {
      const there = found[at];
      const isSame = there?.dev === fd.dev && there.inode === fd.inode && there.path === fd.link;
      return isSame ? [[channelKey('file', fd), there]] : [];
    }),
  );
}

function asOpenedHere(held: HeldFd, elsewhere: ReadonlyMap<string, FoundFile>): HeldFd {
  const { pid, fd } = held;
  if (elsewhere.size === 0) return held;
  const mountId = elsewhere.get(channelKey('file', fd))?.mountId ?? fd.mountId;
  return { pid, fd: { ...fd, mountId } };
}

function withoutLocks(held: HeldFd, isIgnored: IgnoredLocks | undefined): HeldFd {
  const { pid, fd } = held;
  if (isIgnored === undefined || fd.locks.length === 0) return held;
  return { pid, fd: { ...fd, locks: fd.locks.filter((kind) => !isIgnored(kind, fd.link)) } };
}

/** What of the world around it decides about the descriptors of a single process that was born here. */
export async function outsideOfNative(
  process: NodeProcess,
  held: readonly HeldFd[],
  index: DescriptorIndex,
): Promise<Outside> {
  return {
    ...(await outsideOf([process], held, index, 'self', new Set())),
    ...(await sharingOfNative([process], held, index)),
    ownListeners: new Map(),
    closedFiles: new Set(),
    outputFiles: new Set(),
  };
}

async function outsideOf(
  members: readonly NodeProcess[],
  held: readonly HeldFd[],
  index: DescriptorIndex,
  reference: number | 'self',
  homeSockets: ReadonlySet<number>,
): Promise<Omit<Outside, keyof Sharing>> {
  const [root] = members;
  const hostPids = new Set(members.map((member) => member.hostPid));
  const links = new Set(held.map((entry) => entry.fd.link));
  const pipes = new Set(held.filter((entry) => isPipe(entry.fd)).map((entry) => entry.fd.link));
  const sockets = held.filter(({ fd }) => isSocket(fd));
  const unix = await index.unixSockets(root?.hostPid ?? 0, sockets);
  const own = sockets.flatMap(({ fd }) => unix.get(fd.inode) ?? []);
  const isGuest = root?.place === 'guest';
  const others = root === undefined || sockets.length === 0 ? [] : index.otherSockets(root.hostPid).texts;
  return {
    // the agent may itself live in a namespace of a larger machine, the guests are all its own
    allSeen: isGuest,
    links: await index.heldOutside(links, hostPids),
    ends: await index.endsOutside(pipes, hostPids),
    homeSockets,
    unixPeers: new Map(own.map(({ inode, peer }) => [inode, peer])),
    logSockets: new Set(own.filter((one) => isLogSocket(one, unix, isGuest)).map(({ inode }) => inode)),
    fixedSockets: new Map([
      ...others,
      ...sockets.flatMap(({ fd }): [number, string][] =>
        fd.internet === undefined ? [] : [[fd.inode, fd.internet.text]],
      ),
      ...own.flatMap((one): [number, string][] => {
        const text = fixedUnixText(one) ?? (homeSockets.has(one.inode) ? SERVICE : undefined);
        return text === undefined ? [] : [[one.inode, text]];
      }),
    ]),
    packetSockets: new Map(
      own.flatMap(({ inode, packets }) =>
        packets === undefined ? [] : [[inode, `a Unix ${packets} socket`]],
      ),
    ),
    mounts: new Set(readMounts(reference).keys()),
  };
}

// A body's parent is its shim; which files it shares with home was found out there. Its locks are of its node.
function sharingOfBody(held: readonly HeldFd[], channelKeys: ReadonlySet<string>): NamedSharing {
  const shared = held.filter(({ fd }) => isRegular(fd) && channelKeys.has(channelKey('file', fd)));
  return {
    sharedFiles: new Map(shared.map((entry) => [descriptorName(entry), channelKey('file', entry.fd)])),
    keptLocks: new Set(),
    appended: new Set(shared.map(({ fd }) => fileName(fd))),
  };
}

async function sharingOfNative(
  members: readonly NodeProcess[],
  held: readonly HeldFd[],
  index: DescriptorIndex,
): Promise<NamedSharing> {
  const hostPids = new Map(members.map((member) => [member.pid, member.hostPid]));
  const unit = new Set(hostPids.values());
  const sharedOpenFile = await index.sharedOpenFiles(
    held.filter(({ fd }) => isRegular(fd) || fd.locks.length > 0).map(({ fd }) => fd.link),
    unit,
  );
  const openFileOf = ({ pid, fd: { fd, link } }: HeldFd): string | undefined =>
    sharedOpenFile({ hostPid: hostPids.get(pid) ?? 0, fd }, link);
  const shared = held
    .filter(({ fd }) => isRegular(fd))
    .flatMap((entry): [string, string][] => {
      const name = openFileOf(entry);
      return name === undefined ? [] : [[descriptorName(entry), name]];
    });
  const kept = held.filter(
    (entry) =>
      entry.fd.locks.length > 0 &&
      // one that is not frozen yet may have ended or closed the file since, so that nobody else was found to have it
      (openFileOf(entry) !== undefined || !holdsLocks(hostPids.get(entry.pid) ?? 0, entry.fd.fd)),
  );
  const appended = held.filter(({ fd }) => isRegular(fd) && index.isAppended(channelKey('file', fd)));
  return {
    sharedFiles: new Map(shared),
    keptLocks: new Set(kept.map(descriptorName)),
    appended: new Set(appended.map(({ fd }) => fileName(fd))),
  };
}

/** Why these processes cannot move, whatever they have open. */
export function membersReason(members: readonly NodeProcess[], around: Surroundings): Refusal | undefined {
  for (const member of members) {
    const reason = memberReason(member, around);
    // what was read of it means nothing
    if (reason !== undefined && member !== members[0] && hasEnded(member)) continue;
    if (reason !== undefined)
      return member === members[0]
        ? reason
        : withContext(`blocked by child ${member.pid} (${member.stat.comm})`, reason);
  }
  const remote = around.table.deputiesBelow(members)[0];
  if (remote === undefined) return undefined;
  // its deputy cannot move, and is there also when it has come home
  return refusal('child-is-remote', {
    pid: remote.pid,
    comm: remote.stat.comm,
    node: around.nodeName(remote.pid),
  });
}

/**
 * Whether it has ended since the table was read, or is about to: every link of such a process reads as missing. Closing
 * its files in a room takes a while.
 */
export function hasEnded(member: NodeProcess): boolean {
  const stat = readStat(member.hostPid);
  if (stat === undefined || stat.startTicks !== member.stat.startTicks) return true;
  return stat.state === 'Z' || (stat.flags & EXITING) !== 0;
}

function memberReason(
  member: NodeProcess,
  { table, reference, record, staysHere = false }: Surroundings,
): Refusal | undefined {
  const { pid } = member;
  if ((member.stat.flags & KERNEL_THREAD) !== 0) return refusal('kernel-thread', { pid });
  if (!hasHome(member)) return refusal('started-before-krg', { pid });
  if (member.hostPid === process.pid) return refusal('process-is-agent', { pid });
  if (member.stat.state === 'Z') return refusal('zombie-process', { pid });
  const known = record(member);
  if (known?.locked === true && !staysHere) return lockReason(member.pid);
  return statusReason(member, table, known?.filtered ?? false) ?? placeReason(member, reference);
}

/** Why a process that its user wants to stay does, and how to let it go. */
export function lockReason(pid: number): Refusal {
  return refusal('locked-by-user', { pid });
}

// The filter of krgrun lets the deputy live; any other might kill it at its first system call. Filters cannot
// be taken off again, so where krgrun left one and there is one, it is that.
function statusReason(member: NodeProcess, table: ProcessTable, filtered: boolean): Refusal | undefined {
  const status = readStatus(member.hostPid);
  if (status === undefined) return refusal('exited-during-preflight', { pid: member.pid });
  const tracer = table.byHostPid(status.tracerPid);
  if (status.tracerPid !== 0)
    return refusal('being-traced', {
      pid: member.pid,
      tracer: tracer?.pid ?? status.tracerPid,
      comm: tracer?.stat.comm ?? 'in another PID namespace',
    });
  if (status.seccomp.strict) return refusal('seccomp-strict', { pid: member.pid });
  return status.seccomp.filters > (filtered ? 1 : 0)
    ? refusal('seccomp-filter', { pid: member.pid })
    : undefined;
}

function placeReason(member: NodeProcess, reference: number | 'self'): Refusal | undefined {
  if (readProcLink(member.hostPid, 'root') !== '/') return refusal('uses-chroot', { pid: member.pid });
  const foreign = NAMESPACES.find(
    (name) => readProcLink(member.hostPid, `ns/${name}`) !== readProcLink(reference, `ns/${name}`),
  );
  return foreign === undefined
    ? undefined
    : refusal('private-namespace', { pid: member.pid, namespace: foreign });
}

function mapsReason(pid: number, maps: readonly ProcMap[]): Refusal | undefined {
  for (const { path } of maps) {
    if (path.startsWith('anon_inode:')) return uncarriedReason(path, { pid });
    if (/^\/dev\/(?!zero|shm\/)/.test(path)) return refusal('device-mapped', { path });
    if (path.startsWith('/sys/')) return refusal('device-mapped', { path });
  }
  return undefined;
}
