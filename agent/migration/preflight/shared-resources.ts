// What ties a unit to processes outside it so that it cannot go without them: memory and nameless files that
// both use, tracing.
import { textOf } from '../../../proto/byte-text';
import { refusal, type Refusal } from '../../../proto/errors';
import { descriptorKey, directionOf, fileKey, isRegular, writesAtEnd } from './plan-descriptors';
import { type ProcessFd } from '../../platform/native/channel';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { UserFiles } from '../../platform/native/user-files';
import { TimeSlice } from '../../platform/daemon/time-slice';
import {
  listTasks,
  parseMaps,
  readFdLinks,
  readTracer,
  type ProcFd,
  type ProcMap,
} from '../../platform/linux/proc/proc';

const PF_KTHREAD = 0x00200000; // PF_KTHREAD: has neither memory nor files
const MAPS_BATCH_SIZE = 200; // processes whose mappings are asked for
const MAX_MAPS_BYTES = 1 << 20; // of one
// cannot be opened again by path: it travels in the images, as a copy
const UNLINKED_PATTERN = /^\/memfd:|^\/.* \(deleted\)$/;
const MEMORY_FILE_PATTERN = /^\/(memfd:|dev\/zero )/;
const OUTPUT_FDS: ReadonlySet<number> = new Set([1, 2]); // standard output and error

/** What of a unit can tie it. */
export interface TreeResources {
  readonly processes: readonly NodeProcess[];
  readonly descriptors: readonly ProcessFd[];
  readonly maps: readonly ProcMap[];
}

/**
 * What all processes share and trace at one moment; read when first asked for, and once for a whole listing.
 */
export class SharedResources {
  private tracees: Promise<ReadonlyMap<number, NodeProcess>> | undefined;
  private shared: Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> | undefined;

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

  /** By the number of the thread that traces them. */
  traceesByTracer(): Promise<ReadonlyMap<number, NodeProcess>> {
    return (this.tracees ??= this.mapProcesses(({ outerPid }) => readTracer(outerPid)).then(
      (all) => new Map(all.filter(([, tracer]) => tracer !== 0).map(([tracee, tracer]) => [tracer, tracee])),
    ));
  }

  /** The mappings of each process that others may have too. */
  sharedMaps(): Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> {
    return (this.shared ??= this.readShared());
  }

  // Of one whose memory cannot be looked at: none.
  private async readShared(): Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> {
    const all = this.processes.filter(isScanned);
    const uncached = all.filter((other) => !sharedMapsCache.has(other));
    const timeSlice = new TimeSlice();
    for (let offset = 0; offset < uncached.length; offset += MAPS_BATCH_SIZE) {
      const batch = uncached.slice(offset, offset + MAPS_BATCH_SIZE);
      const texts = await this.files.quota.read('shared', batch, MAX_MAPS_BYTES);
      for (const [index, process] of batch.entries()) {
        sharedMapsCache.set(process, parseMaps(textOf(texts[index] ?? Buffer.alloc(0)), process.outerPid));
        await timeSlice.yieldIfExpired();
      }
    }
    return new Map(all.map((other) => [other, sharedMapsCache.get(other) ?? []]));
  }

  /** Nameless files that processes outside the unit have open; of one that cannot be looked at, none. */
  async unlinkedFilesOutside(treePids: ReadonlySet<number>): Promise<(readonly [NodeProcess, ProcFd])[]> {
    const holders = await this.mapProcesses(
      ({ outerPid }) =>
        !treePids.has(outerPid) && readFdLinks(outerPid).some(({ link }) => UNLINKED_PATTERN.test(link)),
    );
    const found: (readonly [NodeProcess, ProcFd])[] = [];
    for (const [holder] of holders.filter(([, holds]) => holds)) {
      const files = await this.files.descriptors([holder.outerPid]);
      const fds = 'open' in files ? files.open.flat() : [];
      found.push(...fds.filter(({ link }) => UNLINKED_PATTERN.test(link)).map((fd) => [holder, fd] as const));
    }
    return found;
  }
}

// The agent has a great many mappings, none of them in common.
function isScanned({ stat, outerPid }: NodeProcess): boolean {
  return (stat.flags & PF_KTHREAD) === 0 && outerPid !== process.pid;
}

// A process that has not run since has the same mappings as then.
const sharedMapsCache = new WeakMap<NodeProcess, readonly ProcMap[]>();

/** Why the unit cannot leave the processes outside it; undefined when nothing ties it to them. */
export async function sharedResourceReason(
  tree: TreeResources,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  const outerPids = new Set(tree.processes.map((process) => process.outerPid));
  return (
    (await tracerReason(outerPids, sharedResources)) ??
    (await sharedMemoryReason(tree.maps.filter(isShared), outerPids, sharedResources)) ??
    (await sharedUnlinkedFileReason(tree.descriptors, outerPids, sharedResources))
  );
}

async function tracerReason(
  treePids: ReadonlySet<number>,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  const traceesByTracer = await sharedResources.traceesByTracer();
  if (traceesByTracer.size === 0) return undefined;
  const threads = new Set([...treePids].flatMap(listTasks));
  const tracee = [...traceesByTracer].find(
    ([tracer, process]) => threads.has(tracer) && !treePids.has(process.outerPid),
  )?.[1];
  return tracee === undefined
    ? undefined
    : refusal('traces-other-process', { other: tracee.pid, comm: tracee.stat.comm });
}

// Both only reading is harmless: each has the same bytes for ever.
async function sharedMemoryReason(
  maps: readonly ProcMap[],
  treePids: ReadonlySet<number>,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  if (maps.length === 0) return undefined;
  const shared = new Map(maps.map((map) => [`${map.dev}:${map.inode}`, false]));
  for (const map of maps) if (map.perms[1] === 'w') shared.set(`${map.dev}:${map.inode}`, true);
  for (const [other, otherMaps] of await sharedResources.sharedMaps()) {
    if (treePids.has(other.outerPid)) continue;
    const common = otherMaps.find((map) =>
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

function isShared(map: ProcMap): boolean {
  return map.perms[3] === 's' && map.inode !== 0;
}

function isWritten(writtenByTree: boolean | undefined, writtenByOther: boolean): boolean {
  return writtenByTree !== undefined && (writtenByTree || writtenByOther);
}

/**
 * Descriptors ("pid:fd") of files without a name through which a unit tells processes outside what it has to say, as jobs of
 * GNU parallel do: its standard output or error, written at the end only, and read and mapped by no member.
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
  const outside = await sharedResources.unlinkedFilesOutside(
    new Set(processes.map(({ outerPid }) => outerPid)),
  );
  const outsideFiles = new Set(outside.map(([, fd]) => fileKey(fd)));
  const files = new Set(outputs.map(({ fd }) => fileKey(fd)).filter((name) => outsideFiles.has(name)));
  return new Set(unlinked.filter(({ fd }) => files.has(fileKey(fd))).map(descriptorKey));
}

async function sharedUnlinkedFileReason(
  descriptors: readonly ProcessFd[],
  treePids: ReadonlySet<number>,
  sharedResources: SharedResources,
): Promise<Refusal | undefined> {
  const unlinked = new Map(
    descriptors.filter(({ fd }) => isUnlinked(fd)).map((entry) => [fileKey(entry.fd), entry]),
  );
  if (unlinked.size === 0) return undefined;
  for (const [other, otherFd] of await sharedResources.unlinkedFilesOutside(treePids)) {
    const treeFd = unlinked.get(fileKey(otherFd));
    if (treeFd === undefined || (directionOf(treeFd.fd) === 'in' && directionOf(otherFd) === 'in')) continue;
    return refusal('shared-unlinked-file', {
      pid: treeFd.pid,
      fd: treeFd.fd.fd,
      path: treeFd.fd.link,
      other: other.pid,
      comm: other.stat.comm,
    });
  }
  return undefined;
}

function isUnlinked(fd: ProcFd): boolean {
  return UNLINKED_PATTERN.test(fd.link) && isRegular(fd);
}
