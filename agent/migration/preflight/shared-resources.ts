// Preflight checks, on the source node, for resources that a process tree shares with outside processes and
// that prevent a migration: shared memory, unlinked files and ptrace.
import { basename } from 'node:path';
import { textOf } from '../../../proto/byte-text';
import { refusal, type Refusal } from '../../../proto/errors';
import { descriptorKey, directionOf, fileKey, isRegular, writesAtEnd } from './plan-descriptors';
import { liveThreadOf } from './process-limits';
import {
  assertMemoryForScan,
  assertNoDescriptorGaps,
  assertNoGaps,
  assertScanned,
  ScanCache,
  type ScanGaps,
} from './scan-cache';
import { type ProcessFd } from '../../platform/native/channel';
import { isHomefs, isWaitingJob, type NodeProcess } from '../../platform/linux/process-table';
import type { OpenFiles, UserFiles } from '../../platform/native/user-files';
import type { OwnedProcess } from '../../platform/native/proc-memory-reader';
import { TimeSlice } from '../../platform/daemon/time-slice';
import {
  deviceToDecimal,
  listTasks,
  parseMaps,
  readFdLinks,
  readMounts,
  readTracer,
  statDeviceToDecimal,
  type Mount,
  type ProcFd,
  type ProcMap,
} from '../../platform/linux/proc/proc';
import { listFds } from '../../platform/linux/proc/exec-locked-entries';
import { readPosixLockedFiles } from '../../platform/linux/proc/lock-table';
import { anyUserRef } from '../../platform/linux/proc/process-ref';
import { UserSet } from '../../platform/linux/subordinate-ids';

const PF_KTHREAD = 0x00200000; // a kernel thread has no memory map and no files
const MAPS_BATCH_SIZE = 200; // processes per request to krg-user-files
const MAX_MAPS_BYTES = 1 << 20; // per process
const MAX_LINKS_READ_HERE = 256; // per process
// Matches files that cannot be reopened by path. CRIU copies such files into its images.
const UNLINKED_PATTERN = /^\/memfd:|^\/.* \(deleted\)$/;
const MEMORY_FILE_PATTERN = /^\/(memfd:|dev\/zero )/;
// Matches the mappings of anonymous and System V shared memory, for which processes have no descriptors.
const ANONYMOUS_MEMORY_PATTERN = /^\/(dev\/zero|SYSV[0-9a-f]{8}) \(deleted\)$/;
const OUTPUT_FDS: ReadonlySet<number> = new Set([1, 2]); // standard output and error

/** The parts of a process tree that can be shared with outside processes. */
export interface TreeResources {
  readonly processes: readonly NodeProcess[];
  readonly descriptors: readonly ProcessFd[];
  readonly maps: readonly ProcMap[];
}

/**
 * A snapshot of the shared mappings and ptrace relationships of all processes on this node. The data is read
 * on first use and cached, so one instance can serve the checks of many trees.
 */
export class SharedResources {
  private readonly tracees = new Map<number, Promise<ReadonlyMap<number, NodeProcess>>>();
  private readonly tracers = new Map<NodeProcess, number>();
  private shared: Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> | undefined;
  private readonly omittedUsers = new UserSet();
  private readonly gaps: ScanGaps = new Map();

  constructor(
    private readonly processes: readonly NodeProcess[],
    private readonly files: UserFiles,
  ) {}

  private async mapProcesses<T>(read: (process: NodeProcess) => T): Promise<(readonly [NodeProcess, T])[]> {
    const found: (readonly [NodeProcess, T])[] = [];
    const timeSlice = new TimeSlice();
    for (const other of this.processes) {
      if (!isScanned(other)) continue;
      found.push([other, read(other)]);
      await timeSlice.yieldIfExpired();
    }
    return found;
  }

  /** Returns the traced processes that the tree of `root` could trace, by the ID of the tracing thread. */
  traceesByTracer(root: NodeProcess): Promise<ReadonlyMap<number, NodeProcess>> {
    const tracees = this.tracees.get(root.uid) ?? this.readTracees(root);
    this.tracees.set(root.uid, tracees);
    return tracees;
  }

  private async readTracees(root: NodeProcess): Promise<ReadonlyMap<number, NodeProcess>> {
    const all = await this.mapProcesses((other) => {
      if (!couldTrace(root, other)) return 0;
      const tracer = this.tracers.get(other) ?? tracerOf(other);
      this.tracers.set(other, tracer);
      return tracer;
    });
    return new Map(all.filter(([, tracer]) => tracer !== 0).map(([tracee, tracer]) => [tracer, tracee]));
  }

  /** Returns the shared mappings of each process. Rejects if the scan is incomplete for the tree (scan-cache.ts). */
  async sharedMaps(treePids: ReadonlySet<number>): Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> {
    const shared = await (this.shared ??= this.readShared());
    assertScanned(this.omittedUsers, this.processes, treePids);
    assertNoGaps(this.gaps, this.processes, treePids);
    return shared;
  }

  // The list of a zombie or of an exited process is empty. Only a read that has failed or timed out has no list.
  private async readShared(): Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> {
    const all = this.processes.filter(isScanned);
    sharedMapsCache.keepOnly(all);
    const found = new Map(all.map((other) => [other, sharedMapsCache.get(other) ?? []]));
    const uncached = all.filter((other) => sharedMapsCache.get(other) === undefined);
    const timeSlice = new TimeSlice();
    for (let offset = 0; offset < uncached.length; offset += MAPS_BATCH_SIZE) {
      const batch = uncached
        .slice(offset, offset + MAPS_BATCH_SIZE)
        .filter(({ uid }) => !this.omittedUsers.has(uid));
      const threads: OwnedProcess[] = [];
      for (const other of batch) {
        threads.push({ outerPid: liveThreadOf(other), uid: other.uid });
        await timeSlice.yieldIfExpired();
      }
      const texts = await this.files.procMemory.read('shared', threads, MAX_MAPS_BYTES);
      for (const [index, process] of batch.entries()) {
        const text = texts[index];
        if (text === undefined) {
          this.gaps.set(process, refusal('other-process-unreadable', { pid: process.pid }));
          continue;
        }
        assertMemoryForScan();
        if (text.length > MAX_MAPS_BYTES) withTruncatedMaps.add(process);
        const lines = text.subarray(0, text.lastIndexOf('\n', MAX_MAPS_BYTES) + 1);
        const maps = parseMaps(textOf(lines), process.outerPid);
        if (sharedMapsCache.set(process, maps)) found.set(process, maps);
        else this.omittedUsers.add(process.uid);
        await timeSlice.yieldIfExpired();
      }
    }
    for (const other of all)
      if (withTruncatedMaps.has(other)) this.gaps.set(other, refusal('too-much-to-inspect'));
    return found;
  }

  /**
   * Yields the unlinked files that processes outside the tree have open, of which there can be any number.
   *
   * @param treePaths the paths of the tree's unlinked files. A file on a silent mount cannot be identified, and
   *   makes the scan incomplete only if its base name is among these. Otherwise the failure of one home node
   *   would keep the guests of other home nodes from leaving.
   * @throws {RefusalError} after the last file, if the scan is incomplete for the tree (scan-cache.ts)
   */
  async *unlinkedFilesOutside(
    treePids: ReadonlySet<number>,
    treePaths: readonly string[],
  ): AsyncGenerator<readonly [NodeProcess, ProcFd]> {
    // A file server holds the files of remote guests. Its worker process shares the parent's descriptor table.
    const servers = new Set(this.processes.filter(isHomefs).map(({ outerPid }) => outerPid));
    const isWorker = (other: NodeProcess): boolean => isHomefs(other) && servers.has(other.parentOuterPid);
    const holders = await this.mapProcesses(
      (other) =>
        !treePids.has(other.outerPid) && !isWorker(other) && mayHoldUnlinkedFile(liveThreadOf(other)),
    );
    const gaps: ScanGaps = new Map();
    const names = new Set(treePaths.map((path) => basename(path)));
    const users = new Set(
      this.processes.filter(({ outerPid }) => treePids.has(outerPid)).map(({ uid }) => uid),
    );
    for (const [holder] of holders.filter(([, holds]) => holds)) {
      const search = (): Promise<OpenFiles> =>
        this.files.descriptors([anyUserRef(holder)], { onlyUnlinked: true });
      let files = await search();
      // After a timeout, the helper skips the silent mount. Other users must not cause a second wait.
      if ('reason' in files && users.has(holder.uid)) files = await search();
      if ('open' in files) yield* files.open.flat().map((fd) => [holder, fd] as const);
      if ('reason' in files || files.silentLinks?.some((link) => names.has(basename(link))) === true)
        gaps.set(holder, refusal('other-process-unreadable', { pid: holder.pid }));
      else if (files.isTruncated === true) gaps.set(holder, refusal('too-much-to-inspect'));
    }
    assertNoDescriptorGaps(gaps, this.processes, treePids);
  }
}

// The helper reads many links faster than the agent, which also lists only the first 4096 descriptors.
function mayHoldUnlinkedFile(outerPid: number): boolean {
  return (
    listFds(outerPid).length > MAX_LINKS_READ_HERE ||
    readFdLinks(outerPid).some(({ link }) => UNLINKED_PATTERN.test(link))
  );
}

// Shortens the scan, which is part of the downtime. An ordinary user cannot trace the helpers of other users.
function couldTrace({ uid }: NodeProcess, other: NodeProcess): boolean {
  return uid === 0 || other.kind !== 'krg' || other.uid === uid;
}

const tracersOfWaitingJobs = new WeakMap<NodeProcess, number>();

// Thousands of jobs may wait in the queue. A debugger that attaches wakes the job, which replaces its entry.
function tracerOf(other: NodeProcess): number {
  const tracer = tracersOfWaitingJobs.get(other) ?? readTracer(liveThreadOf(other));
  if (isWaitingJob(other)) tracersOfWaitingJobs.set(other, tracer);
  return tracer;
}

// Skips kernel threads and the agent. The agent has very many mappings, and none is shared.
function isScanned({ stat, outerPid }: NodeProcess): boolean {
  return (stat.flags & PF_KTHREAD) === 0 && outerPid !== process.pid;
}

const sharedMapsCache = new ScanCache<ProcMap>(({ path }) => path);
/** The processes for which `sharedMapsCache` has only the first mappings. */
const withTruncatedMaps = new WeakSet<NodeProcess>();

/** Returns a refusal if the tree shares a resource with an outside process, and undefined otherwise. */
export async function sharedResourceReason(
  tree: TreeResources,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  const outerPids = new Set(tree.processes.map((process) => process.outerPid));
  return (
    (await tracerReason(tree, outerPids, sharedResources)) ??
    (await sharedMemoryReason(tree.maps.filter(isShared), outerPids, sharedResources)) ??
    (await sharedUnlinkedFileReason(tree, outerPids, sharedResources))
  );
}

async function tracerReason(
  { processes: [root] }: TreeResources,
  treePids: ReadonlySet<number>,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  if (root === undefined) return undefined;
  const traceesByTracer = await sharedResources.traceesByTracer(root);
  if (traceesByTracer.size === 0) return undefined;
  const threads = new Set([...treePids].flatMap(listTasks));
  const tracee = [...traceesByTracer].find(
    ([tracer, process]) => threads.has(tracer) && !treePids.has(process.outerPid),
  )?.[1];
  return tracee === undefined
    ? undefined
    : refusal('traces-other-process', { other: tracee.pid, comm: tracee.stat.comm });
}

// A mapping that both sides only read is harmless, because the contents never change.
async function sharedMemoryReason(
  maps: readonly ProcMap[],
  treePids: ReadonlySet<number>,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  if (maps.length === 0) return undefined;
  const shared = new Map(maps.map((map) => [`${map.dev}:${map.inode}`, false]));
  for (const map of maps) if (map.perms[1] === 'w') shared.set(`${map.dev}:${map.inode}`, true);
  for (const [other, otherMaps] of await sharedResources.sharedMaps(treePids)) {
    if (treePids.has(other.outerPid)) continue;
    const common = otherMaps.find(
      (map) =>
        !isOwnershipMarker(other, map) &&
        isWritten(shared.get(`${map.dev}:${map.inode}`), map.perms[1] === 'w'),
    );
    if (common !== undefined)
      return refusal('shared-memory', {
        path: common.path || 'anonymous',
        other: other.pid,
        comm: other.stat.comm,
      });
  }
  return undefined;
}

// A file server maps the files that its sandbox owns (native/sandbox/homefs/home/mapped-files.h), and still does so
// for a moment after the tree that used the file has returned home.
function isOwnershipMarker({ stat }: NodeProcess, { perms }: ProcMap): boolean {
  return perms === '-w-s' && stat.comm === 'krg-homefs';
}

/** Returns one shared writable mapping for each file that other processes could open by name. */
export function sharedWritableMaps(maps: readonly ProcMap[]): ProcMap[] {
  const writable = maps.filter(
    (map) => isShared(map) && map.perms[1] === 'w' && !UNLINKED_PATTERN.test(map.path),
  );
  return [...new Map(writable.map((map) => [`${map.dev}:${map.inode}`, map])).values()];
}

/**
 * Returns a refusal if both the tree and another local process have POSIX locks on a file that the tree has
 * mapped. After a migration, the tree could not use the mapping until the other process releases its locks.
 *
 * @param mapped the result of `sharedWritableMaps`
 */
export async function mappedFileLockerReason(
  processes: readonly NodeProcess[],
  mapped: readonly Pick<ProcMap, 'inode' | 'path'>[],
): Promise<Refusal | undefined> {
  if (mapped.length === 0) return undefined;
  const locks = await readPosixLockedFiles();
  const treePids = new Set(processes.map(({ outerPid }) => outerPid));
  const mappedByInode = new Map(mapped.map((item) => [`#${item.inode}`, item])); // see proto/number-set.ts
  const treeFiles = new Set(locks.filter(({ pid }) => treePids.has(pid)).map(({ file }) => file));
  for (const { pid, file, inode } of locks) {
    const map = treeFiles.has(file) && !treePids.has(pid) ? mappedByInode.get(`#${inode}`) : undefined;
    if (map !== undefined) return refusal('shared-mapped-file', { path: map.path, other: pid });
  }
  return undefined;
}

function isShared(map: ProcMap): boolean {
  return map.perms[3] === 's' && map.inode !== 0;
}

function isWritten(writtenByTree: boolean | undefined, writtenByOther: boolean): boolean {
  return writtenByTree !== undefined && (writtenByTree || writtenByOther);
}

/**
 * Returns the descriptors ("pid:fd") of unlinked files through which the tree passes output to outside
 * processes, as jobs of GNU parallel do. Such a file is a standard output or standard error, is written only
 * at the end, and is not read or mapped by any process of the tree.
 */
export async function findOutputFiles(
  { processes, descriptors, maps }: TreeResources,
  sharedResources: SharedResources,
): Promise<ReadonlySet<string>> {
  const unlinked = descriptors.filter(({ fd }) => isUnlinked(fd) && !MEMORY_FILE_PATTERN.test(fd.link));
  const mapped = new Set(maps.map(({ path }) => path));
  const isNotPureOutput = ({ fd }: ProcessFd): boolean => !writesAtEnd(fd) || mapped.has(fd.link);
  const nonOutputFiles = new Set(unlinked.filter(isNotPureOutput).map(({ fd }) => fileKey(fd)));
  const outputs = unlinked.filter(({ fd }) => OUTPUT_FDS.has(fd.fd) && !nonOutputFiles.has(fileKey(fd)));
  if (outputs.length === 0) return new Set();
  const outputFiles = new Set(outputs.map(({ fd }) => fileKey(fd)));
  const treePids = new Set(processes.map(({ outerPid }) => outerPid));
  const files = new Set<string>();
  const paths = outputs.map(({ fd }) => fd.link);
  for await (const [, fd] of sharedResources.unlinkedFilesOutside(treePids, paths)) {
    if (outputFiles.has(fileKey(fd))) files.add(fileKey(fd));
    if (files.size === outputFiles.size) break;
  }
  return new Set(unlinked.filter(({ fd }) => files.has(fileKey(fd))).map(descriptorKey));
}

/** How a tree uses an unlinked file, through all of its descriptors and shared mappings. */
interface UnlinkedFileUse {
  readonly path: string;
  readonly isWritten: boolean;
  /** Undefined if the tree has only mapped the file. */
  readonly descriptor?: ProcessFd;
}

/** The keys are those of `mappingKey` and `descriptorFileKeys`. */
type UnlinkedFileUses = ReadonlyMap<string, UnlinkedFileUse>;

// The tree would get a private copy of the file, which is harmless only if neither side writes.
async function sharedUnlinkedFileReason(
  tree: TreeResources,
  treePids: ReadonlySet<number>,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  const descriptors = tree.descriptors.filter(({ fd }) => isUnlinked(fd));
  const maps = tree.maps.filter(
    (map) => isShared(map) && UNLINKED_PATTERN.test(map.path) && !ANONYMOUS_MEMORY_PATTERN.test(map.path),
  );
  if (descriptors.length === 0 && maps.length === 0) return undefined;
  const mounts = readMounts('self');
  const uses = combineUses(descriptors, maps, mounts);
  const paths = [...descriptors.map(({ fd }) => fd.link), ...maps.map(({ path }) => path)];
  for await (const [other, fd] of sharedResources.unlinkedFilesOutside(treePids, paths))
    for (const use of descriptorFileKeys(fd, mounts).flatMap((key) => uses.get(key) ?? [])) {
      if (use.descriptor === undefined && isKrgProcess(other)) continue;
      if (use.isWritten || directionOf(fd) !== 'in') return unlinkedFileRefusal(use, other);
    }
  // `sharedMemoryReason` has already compared the mappings of both sides.
  return descriptors.length === 0 ? undefined : mappedOutsideReason(uses, treePids, sharedResources);
}

function combineUses(
  descriptors: readonly ProcessFd[],
  maps: readonly ProcMap[],
  mounts: ReadonlyMap<number, Mount>,
): UnlinkedFileUses {
  const uses = new Map<string, UnlinkedFileUse>();
  const addUse = (key: string, use: UnlinkedFileUse): void =>
    void uses.set(key, { ...use, isWritten: use.isWritten || uses.get(key)?.isWritten === true });
  for (const map of maps) addUse(mappingKey(map), { path: map.path, isWritten: map.perms[1] === 'w' });
  for (const descriptor of descriptors) {
    const use = { path: descriptor.fd.link, isWritten: directionOf(descriptor.fd) !== 'in', descriptor };
    for (const key of descriptorFileKeys(descriptor.fd, mounts)) addUse(key, use);
  }
  return uses;
}

// The paths of outside mappings may date from before the deletion (scan-cache.ts), so only the keys count.
async function mappedOutsideReason(
  uses: UnlinkedFileUses,
  treePids: ReadonlySet<number>,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  for (const [other, otherMaps] of await sharedResources.sharedMaps(treePids)) {
    if (treePids.has(other.outerPid) || isKrgProcess(other)) continue;
    for (const map of otherMaps) {
      // A System V segment has the device of a memfd, and its ID as the inode number.
      const use = ANONYMOUS_MEMORY_PATTERN.test(map.path) ? undefined : uses.get(mappingKey(map));
      if (use !== undefined && (use.isWritten || map.perms[1] === 'w'))
        return unlinkedFileRefusal(use, other);
    }
  }
  return undefined;
}

// krg's processes map and open a tree's files only to transfer memory, to hold locks or to serve the files.
function isKrgProcess({ kind }: NodeProcess): boolean {
  return kind === 'krg' || kind === 'deputy';
}

function unlinkedFileRefusal({ path, descriptor }: UnlinkedFileUse, other: NodeProcess): Refusal {
  const values = { path, other: other.pid, comm: other.stat.comm };
  return descriptor === undefined
    ? refusal('shared-memory', values)
    : refusal('shared-unlinked-file', { ...values, pid: descriptor.pid, fd: descriptor.fd.fd });
}

function mappingKey({ dev, inode }: ProcMap): string {
  return `${deviceToDecimal(dev)}:${inode}`;
}

// Returns the keys of an open file in the format of `mappingKey`. A mapping shows the device of the mount, which
// on btrfs differs from the device that stat(2) reports. The mount of a memfd is in no table.
function descriptorFileKeys({ dev, inode, mountId }: ProcFd, mounts: ReadonlyMap<number, Mount>): string[] {
  const device = statDeviceToDecimal(dev);
  return [device, mounts.get(mountId)?.device ?? device].map((name) => `${name}:${inode}`);
}

function isUnlinked(fd: ProcFd): boolean {
  return UNLINKED_PATTERN.test(fd.link) && isRegular(fd);
}
