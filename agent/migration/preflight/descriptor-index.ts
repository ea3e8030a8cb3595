// An index of the open file descriptors of all processes on this node. The preflight, the read-only check
// that a process tree can migrate, uses the index to find the pipes, sockets and open files that a tree
// shares with outside processes.
import { hash } from 'node:crypto';
import type { ProcessFd } from '../../platform/native/channel';
import { compareOpenFiles, type DescriptorRef } from '../../platform/native/open-files';
import {
  readFdAccess,
  readFdLinks,
  readProcLink,
  readStat,
  type ProcFd,
} from '../../platform/linux/proc/proc';
import { MAX_NAMES } from '../../platform/linux/proc/exec-locked-entries';
import { anyUserRef } from '../../platform/linux/proc/process-ref';
import { isHidden, isHomefs, type NodeProcess, type ProcessTable } from '../../platform/linux/process-table';
import { readOtherSockets, type OtherSockets, type UnixSockets } from '../../platform/linux/sockets';
import { terminalIndex } from '../../platform/linux/terminal';
import { TimeSlice } from '../../platform/daemon/time-slice';
import type { UserFiles } from '../../platform/native/user-files';
import { LongDescriptorLists } from './long-descriptor-lists';
import {
  assertMemoryForScan,
  assertNoDescriptorGaps,
  assertScanned,
  ScanCache,
  type ScanGaps,
} from './scan-cache';
import { SharedResources } from './shared-resources';
import { descriptorKey, isSocket } from './plan-descriptors';
import { liveThreadOf } from './process-limits';
import { describeUnnamedObject } from './unnamed-objects';
import { UserSet } from '../../platform/linux/subordinate-ids';

// Matches the /proc/PID/fd links that identify a shareable object: pipes, sockets, and paths outside /proc and
// /dev (but including /dev/shm). The index also tracks terminals, and the links in unnamed-objects.ts.
const SHAREABLE_LINK_PATTERN = /^(pipe:\[|socket:\[|\/(?!dev\/(?!shm\/)|proc\/))/;
const TERMINAL_LINK_PATTERN = /^\/dev\/(pts\/\d+|tty)$/;
const MAX_KEY_LENGTH = 64; // see `keyOfLink`
const DESCRIPTORS_PER_MEMORY_CHECK = 256;
const LOOKUP_BATCH_SIZE = 256; // paths per request to krg-user-files

interface NetworkSockets {
  unix?: Promise<UnixSockets>;
  others?: OtherSockets;
}

/** The PIDs of the processes that hold each end of a pipe. */
interface PipeEnds {
  readonly readers: readonly number[];
  readonly writers: readonly number[];
}

interface Dependencies {
  readonly table: ProcessTable;
  readonly files: UserFiles;
}

type Holders = ReadonlyMap<string, readonly DescriptorRef[]>;

interface Scan {
  /** By `keyOfLink`. */
  readonly holders: Map<string, DescriptorRef[]>;
  /**
   * The cached descriptors of named files, which are not in `holders` yet. Renaming or deleting a file changes
   * the link without running the holder, so these links must be read again before a query about a path.
   * The same holds for the paths from `LongDescriptorLists`, which are not exact.
   */
  readonly unverified: DescriptorRef[];
  /** The ID under which each process appears in `holders`, from `liveThreadOf`. */
  readonly liveThreads: Map<NodeProcess, number>;
  descriptorCount: number;
}

/**
 * A snapshot of which process holds which descriptor. The data is read on first use and cached, so one index
 * can serve the checks of many trees, as in a process listing.
 *
 * A "link" is the text of a /proc/PID/fd symlink, such as `pipe:[1]`. All PIDs are outer PIDs, which are PIDs
 * in the agent's PID namespace. A query rejects if the scan is incomplete for the tree's user (scan-cache.ts).
 */
export class DescriptorIndex {
  private scan: Promise<Scan> | undefined;
  private verifiedHolders: Promise<Holders> | undefined;
  private readonly omittedUsers = new UserSet();
  private readonly gaps: ScanGaps = new Map();
  private openFileClasses: Promise<ReadonlyMap<string, string>> | undefined;
  /**
   * Cache of pipe ends, by link. Thousands of processes may share a pipe, and the cache inspects each holder
   * once instead of once for every other holder.
   */
  private readonly ends = new Map<string, Promise<PipeEnds>>();
  /** Cache of `groupByObject`, by "uid link". */
  private readonly objectHolders = new Map<string, Promise<Holders>>();
  /** Socket tables by network namespace. A guest's sandbox may have its own namespace. */
  private readonly networks = new Map<string, NetworkSockets>();

  // The process list is copied at construction. Otherwise a child that the tree forks during the check would
  // look like a process outside the tree.
  private readonly processes: readonly NodeProcess[];
  readonly sharedResources: SharedResources;

  constructor(private readonly agent: Dependencies) {
    this.processes = agent.table.all();
    linkCache.keepOnly(this.processes);
    this.sharedResources = new SharedResources(this.processes, agent.files);
  }

  // The holders of paths are incomplete without `withPaths`.
  private async allHolders(withPaths: boolean): Promise<Holders> {
    const scan = await (this.scan ??= scanDescriptors(
      this.processes,
      this.agent.files,
      this.omittedUsers,
      this.gaps,
    ));
    return withPaths ? (this.verifiedHolders ??= verifyPaths(scan)) : scan.holders;
  }

  // Scans all processes only if some link is shareable. Most daemons hold nothing shareable.
  private async holdersOf(links: Iterable<string>, treePids: ReadonlySet<number>): Promise<Holders> {
    const wanted = [...links].filter((link) => SHAREABLE_LINK_PATTERN.test(link));
    if (wanted.length === 0) return new Map();
    const holders = await this.allHolders(wanted.some(isPath));
    assertScanned(this.omittedUsers, this.processes, treePids);
    assertNoDescriptorGaps(this.gaps, this.processes, treePids);
    return new Map(wanted.map((link) => [link, holders.get(keyOfLink(link)) ?? []]));
  }

  async linksHeldOutside(links: Iterable<string>, treePids: ReadonlySet<number>): Promise<Set<string>> {
    const holders = await this.holdersOf(links, treePids);
    return new Set(
      [...holders]
        .filter(([, holdersOfLink]) => holdersOfLink.some(({ outerPid }) => !treePids.has(outerPid)))
        .map(([link]) => link),
    );
  }

  /**
   * Returns the ends of the given pipes that processes outside the tree hold, as "pipe:[1] in" for a read end
   * and "pipe:[1] out" for a write end.
   */
  async pipeEndsOutside(links: Iterable<string>, treePids: ReadonlySet<number>): Promise<Set<string>> {
    const isOutside = (outerPid: number): boolean => !treePids.has(outerPid);
    const found = new Set<string>();
    for (const [link, holdersOfLink] of await this.holdersOf(links, treePids)) {
      if (!holdersOfLink.some(({ outerPid }) => isOutside(outerPid))) continue;
      const ends = this.ends.get(link) ?? readPipeEnds(holdersOfLink);
      this.ends.set(link, ends);
      const { readers, writers } = await ends;
      if (readers.some(isOutside)) found.add(`${link} in`);
      if (writers.some(isOutside)) found.add(`${link} out`);
    }
    return found;
  }

  /**
   * Returns a lookup function for descriptors with the given links. If a process outside the tree shares the
   * descriptor's open file description, the function returns an identifier of that description. Otherwise the
   * function returns undefined.
   */
  async sharedOpenFiles(
    links: Iterable<string>,
    treePids: ReadonlySet<number>,
  ): Promise<(holder: DescriptorRef) => string | undefined> {
    const holders = await this.holdersOf(links, treePids);
    const isShared = [...holders.values()].some((holdersOfLink) =>
      holdersOfLink.some(({ outerPid }) => !treePids.has(outerPid)),
    );
    const openFileClasses = isShared
      ? await (this.openFileClasses ??= this.classifyOpenFiles())
      : new Map<string, string>();
    const heldOutside = new Set<string | undefined>();
    for (const holdersOfLink of holders.values())
      for (const other of holdersOfLink)
        if (!treePids.has(other.outerPid)) heldOutside.add(openFileClasses.get(keyOf(other)));
    return (holder) => {
      const openFileClass = openFileClasses.get(keyOf(holder));
      return heldOutside.has(openFileClass) ? openFileClass : undefined;
    };
  }

  // Maps each descriptor to an identifier of its open file description. Descriptors of one description have
  // the same link in every process, so only links that several processes hold need comparing.
  private async classifyOpenFiles(): Promise<Map<string, string>> {
    const holders = await this.allHolders(true);
    assertMemoryForScan();
    const groups = [...holders]
      .filter(
        ([link, holdersOfLink]) =>
          isPath(link) && holdersOfLink.some((holder) => holder.outerPid !== holdersOfLink[0]?.outerPid),
      )
      .map(([, holdersOfLink]) => holdersOfLink);
    const found = await compareOpenFiles(this.agent.files, groups);
    assertMemoryForScan();
    return new Map(
      groups.flatMap((group, index) =>
        group.map((holder, at): [string, string] => [
          keyOf(holder),
          keyOf(group[found[index]?.[at] ?? at] ?? holder),
        ]),
      ),
    );
  }

  /**
   * Returns the first descriptor of an unnamed object (unnamed-objects.ts) that a process outside the tree also
   * holds. Does no work for a tree without such objects.
   */
  async findSharedObject(
    processes: readonly NodeProcess[],
    descriptors: readonly ProcessFd[],
  ): Promise<ProcessFd | undefined> {
    const candidates = descriptors.filter(({ fd }) => describeUnnamedObject(fd.link) !== undefined);
    if (candidates.length === 0) return undefined;
    const byPid = new Map(processes.map((process) => [process.pid, process]));
    const treePids = new Set(processes.map(({ outerPid }) => outerPid));
    const holders = await this.allHolders(false);
    assertScanned(this.omittedUsers, this.processes, treePids);
    const checked = new Set<readonly DescriptorRef[]>();
    for (const candidate of candidates) {
      const { outerPid = 0, uid = 0 } = byPid.get(candidate.pid) ?? {};
      const { fd, link } = candidate.fd;
      const key = `${uid} ${link}`;
      const groups =
        this.objectHolders.get(key) ?? this.groupByObject(holders.get(keyOfLink(link)) ?? [], uid);
      this.objectHolders.set(key, groups);
      const group = (await groups).get(keyOf({ outerPid, fd })) ?? [];
      if (!checked.has(group) && group.some((other) => !treePids.has(other.outerPid))) return candidate;
      checked.add(group);
    }
    return undefined;
  }

  /**
   * Finds a process outside the tree that would get a hangup if one of the tree's pty masters were closed. Such a
   * process has the slave open, or leads the slave's session. Does no work for a tree without a master.
   *
   * @param processes a tree in the agent's mount namespace
   */
  async findSlaveUser(
    processes: readonly NodeProcess[],
    descriptors: readonly ProcessFd[],
  ): Promise<{ master: ProcessFd; user: NodeProcess } | undefined> {
    const masters = new Map(descriptors.map((descriptor) => [descriptor.fd.ttyIndex, descriptor]));
    masters.delete(-1);
    if (masters.size === 0) return undefined;
    const holders = await this.allHolders(false);
    const outsiders = await this.comparedProcesses(processes[0]?.uid ?? 0);
    for (const { outerPid } of processes) outsiders.delete(outerPid);
    const ttyHolders = new Set(holders.get('/dev/tty')?.map(({ outerPid }) => outerPid));
    const inSessions = [...outsiders].filter(
      ([tid, { stat, outerPid }]) => stat.ttyNr !== 0 && (stat.session === outerPid || ttyHolders.has(tid)),
    );
    for (const [index, master] of masters) {
      const slave = `/dev/pts/${index}`;
      const user =
        inSessions.find(
          ([tid, { stat }]) => terminalIndex(stat.ttyNr) === index && isControlledBy(tid, index),
        )?.[1] ?? (await findHolderOf(this.agent.files, slave, holders.get(slave) ?? [], outsiders));
      if (user !== undefined) return { master, user };
    }
    return undefined;
  }

  // Returns the processes of the user and of root, by their IDs in `Scan.holders`. Other users must not add to the
  // downtime. Omits krg's helpers, which copy a tree's descriptors to inspect them.
  private async comparedProcesses(uid: number): Promise<Map<number, NodeProcess>> {
    const liveThreads = (await this.scan)?.liveThreads;
    return new Map(
      this.processes
        .filter((process) => (process.uid === uid || process.uid === 0) && !isHidden(process))
        .map((process) => [liveThreads?.get(process) ?? process.outerPid, process]),
    );
  }

  // Maps each descriptor to all descriptors of the same object, with O(n log n) calls of kcmp(2).
  private async groupByObject(holdersOfLink: readonly DescriptorRef[], uid: number): Promise<Holders> {
    const pids = await this.comparedProcesses(uid);
    const compared = holdersOfLink.filter(({ outerPid }) => pids.has(outerPid));
    if (compared.every(({ outerPid }) => outerPid === compared[0]?.outerPid)) return new Map();
    const [firstMatches = []] = await compareOpenFiles(this.agent.files, [compared]);
    const groups = compared.map((): DescriptorRef[] => []);
    return new Map(
      compared.map((holder, at) => {
        const group = groups[firstMatches[at] ?? at] ?? [];
        group.push(holder);
        return [keyOf(holder), group];
      }),
    );
  }

  /** Lists the descriptors of `processes` again, and returns those of `descriptors` that hold no lock now. */
  async withoutLocks(
    processes: readonly NodeProcess[],
    descriptors: readonly ProcessFd[],
  ): Promise<ProcessFd[]> {
    if (descriptors.length === 0) return [];
    const pids = new Set(descriptors.map(({ pid }) => pid));
    const holders = processes.filter(({ pid }) => pids.has(pid));
    const found = await this.agent.files.descriptors(holders.map(anyUserRef));
    if ('reason' in found) return [];
    const current = holders.flatMap(({ pid }, at) => (found.open[at] ?? []).map((fd) => ({ pid, fd })));
    const locked = new Set(current.filter(({ fd }) => fd.locks.length > 0).map(descriptorKey));
    return descriptors.filter((descriptor) => !locked.has(descriptorKey(descriptor)));
  }

  /**
   * Returns the Unix sockets in the network namespace of `process`, or an empty map if `descriptors` contains no
   * socket. Each namespace's table is read at most once.
   */
  async unixSockets(
    process: NodeProcess | undefined,
    descriptors: readonly ProcessFd[],
  ): Promise<UnixSockets> {
    if (process === undefined || !descriptors.some(({ fd }) => isSocket(fd))) return new Map();
    return (this.networkOf(process.outerPid).unix ??= this.agent.files.unixSockets(anyUserRef(process)));
  }

  otherSockets(pid: number): OtherSockets {
    return (this.networkOf(pid).others ??= readOtherSockets(pid));
  }

  private networkOf(pid: number): NetworkSockets {
    const name = readProcLink(pid, 'ns/net') ?? '';
    const network = this.networks.get(name) ?? {};
    this.networks.set(name, network);
    return network;
  }
}

const linkCache = new ScanCache<Pick<ProcFd, 'fd' | 'link'>>(({ link }) => link);
/** The processes for which `linkCache` has only the first descriptors. Each scan tries to read the rest. */
const partlyListed = new WeakSet<NodeProcess>();

/** Caches a freshly read list of a process's open descriptors. Returns false if the cache is full. */
export function cacheLinks(process: NodeProcess, open: readonly Pick<ProcFd, 'fd' | 'link'>[]): boolean {
  partlyListed.delete(process);
  return linkCache.set(
    process,
    open
      .filter(({ link }) => SHAREABLE_LINK_PATTERN.test(link) || hasFixedLink(link))
      .map(({ fd, link }) => ({ fd, link })),
  );
}

// Caches the descriptors that the agent can list itself. Returns false if the cache is full.
function cacheFirstLinks(process: NodeProcess, tid: number): boolean {
  const first = readFdLinks(tid);
  const isCached = cacheLinks(process, first);
  if (isCached && first.length >= MAX_NAMES) partlyListed.add(process);
  return isCached;
}

// Adds to `omittedUsers` the users whose processes are not all in the result. Omits homefs, whose thousands of
// descriptors would add to the downtime of every migration. homefs uses none of a tree's pipes, sockets or offsets.
async function scanDescriptors(
  processes: readonly NodeProcess[],
  files: UserFiles,
  omittedUsers: UserSet,
  gaps: ScanGaps,
): Promise<Scan> {
  const longLists = new LongDescriptorLists(files);
  const cacheAllLinks = async (process: NodeProcess, tid: number): Promise<void> => {
    const all = await longLists.read({ ...process, outerPid: tid });
    if (!Array.isArray(all)) gaps.set(process, all);
    else if (!cacheLinks(process, all)) omittedUsers.add(process.uid);
  };
  const scan: Scan = { holders: new Map(), unverified: [], liveThreads: new Map(), descriptorCount: 0 };
  const timeSlice = new TimeSlice();
  for (const process of processes.filter((other) => !isHomefs(other))) {
    await timeSlice.yieldIfExpired();
    const tid = liveThreadOf(process);
    scan.liveThreads.set(process, tid);
    const wasCached = linkCache.get(process) !== undefined;
    const needsRead = !wasCached && !omittedUsers.has(process.uid);
    if (needsRead && !cacheFirstLinks(process, tid)) omittedUsers.add(process.uid);
    const isLong = partlyListed.has(process) && !omittedUsers.has(process.uid);
    if (isLong) await cacheAllLinks(process, tid);
    addCachedLinks(scan, process, tid, wasCached || isLong);
  }
  return scan;
}

function addCachedLinks(scan: Scan, process: NodeProcess, tid: number, mustVerifyPaths: boolean): void {
  for (const { link, fd } of linkCache.get(process) ?? []) {
    if (++scan.descriptorCount % DESCRIPTORS_PER_MEMORY_CHECK === 0) assertMemoryForScan();
    const holder = { outerPid: tid, fd };
    if (mustVerifyPaths && isPath(link)) scan.unverified.push(holder);
    else addHolder(scan, link, holder);
  }
}

async function verifyPaths(scan: Scan): Promise<Holders> {
  const timeSlice = new TimeSlice();
  for (const [index, holder] of scan.unverified.splice(0).entries()) {
    await timeSlice.yieldIfExpired();
    if (index % DESCRIPTORS_PER_MEMORY_CHECK === 0) assertMemoryForScan();
    const link = readProcLink(holder.outerPid, `fd/${holder.fd}`) ?? '';
    if (isPath(link)) addHolder(scan, link, holder);
  }
  return scan.holders;
}

function addHolder({ holders }: Scan, link: string, holder: DescriptorRef): void {
  const key = keyOfLink(link);
  const others = holders.get(key);
  if (others === undefined) holders.set(key, [holder]);
  else others.push(holder);
}

// Replaces a long path with its digest, which is a path to `isPath` but equals no link. The cache has charged each path
// by its former length, and one rename can make all of a user's paths 4 KiB long.
function keyOfLink(link: string): string {
  if (link.length <= MAX_KEY_LENGTH || !isPath(link)) return link;
  // UTF-8 would merge the lone surrogates that stand for invalid bytes (byte-text.ts).
  return `/\0${hash('sha256', Buffer.from(link, 'utf16le'), 'base64')}`;
}

function isPath(link: string): boolean {
  return link.startsWith('/') && !hasFixedLink(link);
}

// Whether `link` is that of a terminal or of an unnamed object, which nobody can rename.
function hasFixedLink(link: string): boolean {
  return TERMINAL_LINK_PATTERN.test(link) || describeUnnamedObject(link) !== undefined;
}

// Reads the terminal again, because a hangup changes it without running the process. /proc reports only the
// number, which in another mount namespace may be that of a container's own pty.
function isControlledBy(tid: number, ptyIndex: number): boolean {
  return (
    terminalIndex(readStat(tid)?.ttyNr ?? 0) === ptyIndex &&
    readProcLink(tid, 'ns/mnt') === readProcLink('self', 'ns/mnt')
  );
}

// Returns the first of `processes` that has this node's pty `slave` open. A container's pty can have the same path.
async function findHolderOf(
  files: UserFiles,
  slave: string,
  holdersOfLink: readonly DescriptorRef[],
  processes: ReadonlyMap<number, NodeProcess>,
): Promise<NodeProcess | undefined> {
  const candidates = holdersOfLink.filter(({ outerPid }) => processes.has(outerPid));
  for (let start = 0; start < candidates.length; start += LOOKUP_BATCH_SIZE) {
    const batch = candidates.slice(start, start + LOOKUP_BATCH_SIZE);
    const found = await files.follow([
      ...batch.map(({ outerPid, fd }) => `/proc/${outerPid}/fd/${fd}`),
      slave,
    ]);
    const own = found.at(-1);
    const holder = own && batch.find((_, at) => found[at]?.dev === own.dev && found[at].inode === own.inode);
    if (holder !== undefined) return processes.get(holder.outerPid);
  }
  return undefined;
}

async function readPipeEnds(holdersOfLink: readonly DescriptorRef[]): Promise<PipeEnds> {
  const [readers, writers]: [number[], number[]] = [[], []];
  const timeSlice = new TimeSlice();
  for (const { outerPid, fd } of holdersOfLink) {
    await timeSlice.yieldIfExpired();
    const access = readFdAccess(outerPid, fd);
    if (access.reads) readers.push(outerPid);
    if (access.writes) writers.push(outerPid);
  }
  return { readers, writers };
}

function keyOf(holder: DescriptorRef): string {
  return `${holder.outerPid}:${holder.fd}`;
}
