// Produces this node's part of the cluster-wide /proc, on demand: one encoded row per process
// (row-format.ts), and single files of a process. The callers are cluster-view.ts on this node and, through
// the Peer service, on other nodes. "Kinds" are the optional items, mostly file names, that a reader
// requests. A "series" is the sequence of snapshots that one delta encoder (row-deltas.ts) produces for a set
// of kinds.
import { setImmediate as breathe } from 'node:timers/promises';
import {
  parseAlias,
  type ProcFileReply,
  type ProcFileRequest,
  type ProcViewReply,
  type ProcViewRequest__Output,
} from '../../../proto';
import { detachedPrefix } from '../../../proto/detach';
import type { RootAgentContext } from '../../root-context';
import { processRelationsOf } from '../../migration/trees/process-relations';
import { argumentBytesLimit, type MemoryFile } from '../../platform/native/proc-memory-reader';
import type { ProcessListing } from '../processes/listing';
import { enclosingGuestOf } from '../../migration/trees/nested-trees';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import {
  listOtherThreads,
  MACHINE_FILES,
  EXTRA_MACHINE_FILES,
  PRIVATE_FILES,
  readMachineText,
  readOwnerStamp,
  readViewOwner,
  readViewText,
  VIEW_LINKS,
} from '../../platform/linux/proc/view-files';
import { RowDeltaEncoder } from './row-deltas';
import { hasSingleOwner, includesPrivateFiles, isPrivateKind, RESTRICTED_KIND } from './access';
import { encodeRow, partNumberOf, type ViewRow } from './row-format';
import { ownerOf, rewriteStatus, splitStat, type Relations } from './rewrite';
import { homeGidOf, homeUidOf, isMappedId } from '../../platform/linux/mapped-users';

type Dependencies = Pick<
  RootAgentContext,
  'cgroups' | 'config' | 'epoch' | 'files' | 'guests' | 'peers' | 'table' | 'tasks'
>;

const BATCH_SIZE = 200; // processes per event loop iteration: about 10 ms
// Limits the staleness of the values that others can change while a process sleeps, such as its CPU affinity
// and pending signals.
const MAX_CACHE_AGE_MS = 2000;
const CACHE_IDLE_TIMEOUT_MS = 30_000; // the caches are freed after this long without a reader
const MAX_FILE_BYTES = 65_536;
const MAX_FD_LIST_BYTES = 960 << 10; // fits in one frame
const THREAD_SEARCH_TIMEOUT_MS = 2000;
const threadSearches = new KeyedMutex(); // by user
const MAX_ENVIRONMENT_BYTES = 8 << 20; // the kernel accepts no larger environment
const MAX_TOTAL_FILE_BYTES = 8 << 20; // for one file name, summed over all processes
/**
 * The files in VIEW_FILES whose read can block, because the kernel waits for access to the process's memory,
 * or for the end of its execve(2).
 */
const MEMORY_FILES = ['environ', 'io', 'wchan'] as const;
/** The other files whose length a user chooses, up to a path of 4 KiB. */
const PATH_FILES: ReadonlySet<string> = new Set([...VIEW_LINKS, 'cgroup', 'cpuset']);
const MAX_ACTIVE_SERIES = 8; // different sets of kinds with a delta encoder
// A series ID is the agent's epoch plus a fraction: the series counter divided by this value.
const MAX_SERIES_PER_RUN = 2 ** 20;
const NO_FILES: ReadonlyMap<string, string> = new Map();
const ENOENT = 2;
const ESRCH = 3;
const EINVAL = 22;
const EFBIG = 27;
const ETIMEDOUT = 110;

/** The /proc data of a process, which is reused while `isCacheFresh` holds. */
interface CachedProcess {
  readonly schedstat: string;
  readonly startTicks: number;
  readonly readMs: number;
  readonly status: string;
  readonly cmdline: string;
  readonly uid: number;
  readonly gid: number;
  /** The status file rewritten with cluster-wide IDs, and the IDs and state that the rewrite inserted. */
  rewritten?: { readonly relations: Relations; readonly status: string };
}

/**
 * File contents by file name and then by outer PID (the PID in the agent's namespace). The text is undefined
 * if the read would have blocked.
 */
type MemoryFileTexts = Map<string, ReadonlyMap<number, string | undefined>>;

/**
 * The files to read for each process. `restricted` also requests the private files that only root may read.
 */
interface RequestedFiles {
  readonly names: readonly string[];
  readonly restricted: boolean;
  /** Each row's share of `MAX_TOTAL_FILE_BYTES`. A longer path is omitted, and a longer list of groups is cut. */
  readonly maxBytes: number;
}

/** One node's processes, uptime and machine-wide files such as meminfo. */
export interface NodeView {
  readonly rows: readonly Buffer[];
  readonly uptimeMs: number;
  readonly machine: ReadonlyMap<string, string>;
}

export class ViewSource {
  private cache = new Map<number, CachedProcess>();
  private readonly seriesByKinds = new Map<string, RowDeltaEncoder>();
  private seriesCount = 0;
  private expiryTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly agent: Dependencies,
    private readonly listing: ProcessListing,
  ) {}

  /**
   * Reads all visible processes of this node. Takes about 40 microseconds per process, or 20 for a sleeping
   * process.
   *
   * @param kinds the names of the files to read for each process, `threads` to add a row per thread, and
   *   `machine` to add further machine-wide files
   */
  async snapshot(kinds: readonly string[]): Promise<NodeView> {
    this.agent.table.refreshChanged();
    this.scheduleCacheExpiry();
    const withThreads = kinds.includes('threads');
    const visible = this.listing.visibleProcesses();
    const rowCount = visible.reduce((sum, { stat }) => sum + (withThreads ? stat.threads : 1), 0);
    const requested: RequestedFiles = {
      // Each name costs a read per process, and the caller may have repeated a name.
      names: [...new Set(kinds)].filter((kind) => partNumberOf(kind) !== undefined),
      restricted: kinds.includes(RESTRICTED_KIND),
      maxBytes: MAX_TOTAL_FILE_BYTES / rowCount,
    };
    const previousCache = this.cache;
    this.cache = new Map();
    const rows: ViewRow[] = [];
    const uptimeMs = readUptimeMs();
    const timeSlice = new TimeSlice();
    for (let index = 0; index < visible.length; index += BATCH_SIZE) {
      const batch = visible.slice(index, index + BATCH_SIZE);
      const stamps = includesPrivateFiles(requested.names)
        ? new Map(batch.map(({ outerPid }) => [outerPid, readOwnerStamp(outerPid)]))
        : undefined;
      const texts = await this.readMemory(batch, requested, previousCache, visible.length);
      await breathe(); // let the event loop serve other requests
      for (const process of batch) {
        const processRow = this.buildRow(
          process,
          requested,
          previousCache.get(process.outerPid),
          uptimeMs,
          texts,
        );
        if (processRow === undefined) continue;
        rows.push(withoutStaleFiles(processRow, process.outerPid, stamps?.get(process.outerPid)));
        if (withThreads && process.stat.threads > 1)
          await this.addThreadRows(rows, process, processRow, requested, timeSlice);
      }
    }
    const files = kinds.includes('machine') ? [...MACHINE_FILES, ...EXTRA_MACHINE_FILES] : MACHINE_FILES;
    return {
      rows: rows.map((row) => encodeRow(this.withHomeOwner(row))),
      uptimeMs,
      machine: new Map(files.map((name) => [name, readMachineText(name)])),
    };
  }

  // Shows a mapped user's process under the user's own IDs. These IDs denote somebody else here, who must not
  // get the private files.
  private withHomeOwner(row: ViewRow): ViewRow {
    if (!isMappedId(row.uid)) return row;
    const { config } = this.agent;
    const status = row.status.replace(/^(?:Uid|Gid|Groups):.*/gm, (line) =>
      line.replace(/\d+/g, (id) =>
        String((line.startsWith('Uid') ? homeUidOf : homeGidOf)(config, Number(id))),
      ),
    );
    return {
      ...withoutPrivateFiles(row),
      uid: homeUidOf(config, row.uid),
      gid: homeGidOf(config, row.gid),
      status,
    };
  }

  // Reads the requested files that the kernel takes from process memory. `cmdline` is read only for processes
  // without a fresh cache entry.
  private async readMemory(
    processes: readonly NodeProcess[],
    { names }: RequestedFiles,
    previousCache: ReadonlyMap<number, CachedProcess>,
    count: number,
  ): Promise<MemoryFileTexts> {
    const { procMemory } = this.agent.files;
    const texts: MemoryFileTexts = new Map();
    const read = async (name: MemoryFile, batch: readonly NodeProcess[], maxBytes: number): Promise<void> => {
      const found = batch.length === 0 ? [] : await procMemory.read(name, batch, maxBytes);
      texts.set(
        name,
        new Map(batch.map(({ outerPid }, index) => [outerPid, found[index]?.toString('latin1')])),
      );
    };
    const uncached = processes.filter(
      (process) => !isCacheFresh(process, previousCache.get(process.outerPid)),
    );
    await read('cmdline', uncached, argumentBytesLimit(count));
    for (const name of MEMORY_FILES)
      if (names.includes(name))
        await read(name, processes, Math.min(MAX_FILE_BYTES, MAX_TOTAL_FILE_BYTES / count));
    return texts;
  }

  /**
   * Takes a snapshot for another node, and returns only the rows that changed since the `series` and
   * `generation` (a snapshot's number within its series) that the other node last received.
   */
  async snapshotDelta({ kinds, series, generation }: ProcViewRequest__Output): Promise<ProcViewReply> {
    const name = [...new Set(kinds)].sort().join(',');
    const { rows, uptimeMs, machine } = await this.snapshot(kinds);
    if (this.seriesByKinds.size >= MAX_ACTIVE_SERIES && !this.seriesByKinds.has(name))
      this.seriesByKinds.clear();
    const sender =
      this.seriesByKinds.get(name) ??
      new RowDeltaEncoder(this.agent.epoch + ++this.seriesCount / MAX_SERIES_PER_RUN);
    this.seriesByKinds.set(name, sender);
    const changes = sender.encode(rows, { series, generation });
    return {
      ...changes,
      rows: Buffer.concat(changes.rows),
      uptimeMs,
      machine: [...machine].map(([file, text]) => ({ name: file, text: Buffer.from(text, 'latin1') })),
    };
  }

  /**
   * Reads one /proc file of one process without checking permissions. The reader's node checks the
   * permissions against the owner in the reply.
   */
  async readFile({ pid, tid, name }: Required<ProcFileRequest>): Promise<ProcFileReply> {
    const emptyFile = { uid: 0, gid: 0, text: Buffer.alloc(0) };
    if (name !== 'fd' && partNumberOf(name) === undefined) return { error: EINVAL, ...emptyFile };
    const process = this.findProcess(pid);
    if (process === undefined) return { error: ESRCH, ...emptyFile };
    const stamp = readOwnerStamp(process.outerPid);
    const outerTid = [0, pid].includes(tid) ? process.outerPid : await this.outerThreadId(process, tid);
    if (outerTid === undefined) return { error: ETIMEDOUT, ...emptyFile };
    const text = await this.readText(process, outerTid, name);
    if (text === null) return { error: ETIMEDOUT, ...emptyFile };
    const owner = readOwnerForAccess(process.outerPid, outerTid, name);
    if (owner === undefined || text === undefined || stamp !== readOwnerStamp(process.outerPid))
      return { error: ENOENT, ...emptyFile };
    return name === 'fd' && text.length > MAX_FD_LIST_BYTES
      ? { error: EFBIG, ...emptyFile }
      : { error: 0, uid: owner.uid, gid: owner.gid, text: Buffer.from(text, 'latin1') };
  }

  // Resolves with undefined if the file does not exist, and with null if a read has timed out.
  private async readText(
    process: NodeProcess,
    outerTid: number,
    name: string,
  ): Promise<string | undefined | null> {
    const memoryFile = name === 'fd' ? name : MEMORY_FILES.find((file) => file === name);
    if (memoryFile === undefined) return readViewText(process.outerPid, name, outerTid);
    const thread = { outerPid: outerTid, uid: process.uid };
    const maxBytes = name === 'fd' ? MAX_FD_LIST_BYTES : MAX_ENVIRONMENT_BYTES;
    const [bytes] = await this.agent.files.procMemory.read(memoryFile, [thread], maxBytes);
    return bytes?.toString('latin1') ?? null;
  }

  private findProcess(pid: number): NodeProcess | undefined {
    this.agent.table.refreshChanged();
    const parsedAlias = parseAlias(pid);
    if (parsedAlias !== undefined)
      return parsedAlias.node === this.agent.peers.self.id
        ? this.agent.table.byOuterPid(parsedAlias.pid)
        : undefined;
    const found = this.agent.table.byPid(pid);
    return found !== undefined && this.listing.visibleProcesses().includes(found) ? found : undefined;
  }

  // Resolves with -1 if the process has no such thread, and with undefined after a timeout. A guest can have tens of
  // thousands of threads, so each user's searches take turns.
  private outerThreadId(process: NodeProcess, tid: number): Promise<number | undefined> {
    const deadlineMs = performance.now() + THREAD_SEARCH_TIMEOUT_MS;
    return threadSearches.runExclusive(chargedUidOf(process.uid), async () => {
      await new Promise(setImmediate);
      const timeSlice = new TimeSlice();
      if (performance.now() > deadlineMs) return undefined;
      for (const outerTid of listOtherThreads(process.outerPid)) {
        await timeSlice.yieldIfExpired();
        if (performance.now() > deadlineMs) return undefined;
        const status = process.kind === 'guest' ? readViewText(process.outerPid, 'status', outerTid) : '';
        if (this.clusterThreadId(process, outerTid, status ?? '') === tid) return outerTid;
      }
      return -1;
    });
  }

  private buildRow(
    process: NodeProcess,
    requested: RequestedFiles,
    previous: CachedProcess | undefined,
    uptimeMs: number,
    texts: MemoryFileTexts,
  ): ViewRow | undefined {
    const { outerPid } = process;
    const stat = readViewText(outerPid, 'stat');
    const cached = stat === undefined ? undefined : this.readCachedTexts(process, requested, previous, texts);
    if (stat === undefined || cached === undefined) return undefined;
    const relations = this.relationsOf(process, uptimeMs);
    const { uid, gid } = cached;
    const names = permittedFileNames(outerPid, requested, cached.status);
    const files =
      names.length === 0
        ? NO_FILES
        : new Map(
            names
              .map((name) => [
                name,
                texts.has(name) ? texts.get(name)?.get(outerPid) : readWithinShare(outerPid, name, requested),
              ])
              .filter((entry): entry is [string, string] => entry[1] !== undefined),
          );
    return {
      pid: relations.pid,
      tgid: relations.pid,
      uid,
      gid,
      ...splitStat(stat, relations),
      status: clusterStatus(cached, relations),
      cmdline: cached.cmdline,
      files,
    };
  }

  private readCachedTexts(
    { outerPid, schedstat, stat }: NodeProcess,
    requested: RequestedFiles,
    previous: CachedProcess | undefined,
    texts: MemoryFileTexts,
  ): CachedProcess | undefined {
    const cmdlines = texts.get('cmdline');
    const isCacheValid = previous !== undefined && cmdlines?.has(outerPid) !== true;
    const status = isCacheValid ? previous.status : readWithinShare(outerPid, 'status', requested);
    if (status === undefined) return undefined;
    const cached = isCacheValid
      ? previous
      : {
          schedstat,
          startTicks: stat.startTicks,
          readMs: performance.now(),
          status,
          cmdline: cmdlines?.get(outerPid) ?? '',
          ...ownerOf(status),
        };
    this.cache.set(outerPid, cached);
    return cached;
  }

  private async addThreadRows(
    rows: ViewRow[],
    process: NodeProcess,
    leader: ViewRow,
    requested: RequestedFiles,
    timeSlice: TimeSlice,
  ): Promise<void> {
    const processRelations = this.relationsOf(process, readUptimeMs());
    for (const outerPid of listOtherThreads(process.outerPid)) {
      await timeSlice.yieldIfExpired();
      const stat = readViewText(process.outerPid, 'stat', outerPid);
      const status = readWithinShare(process.outerPid, 'status', requested, outerPid);
      if (stat === undefined || status === undefined) continue;
      const relations = {
        ...processRelations,
        pid: this.clusterThreadId(process, outerPid, status),
        priorCpuTicks: 0,
      };
      rows.push({
        ...leader,
        pid: relations.pid,
        ...splitStat(stat, relations),
        status: rewriteStatus(status, relations),
        cmdline: leader.cmdline.slice(0, requested.maxBytes),
        files: new Map(),
      });
    }
  }

  private clusterThreadId(process: NodeProcess, outerPid: number, status: string): number {
    const innerTid = Number(/^NSpid:.*?(\d+)$/m.exec(status)?.[1] ?? outerPid);
    return this.listing.clusterPid({ pid: process.kind === 'guest' ? innerTid : outerPid, outerPid });
  }

  private relationsOf(process: NodeProcess, uptimeMs: number): Relations {
    const guest = process.kind === 'guest' ? enclosingGuestOf(this.agent, process) : undefined;
    const pid = this.listing.clusterPid(process);
    const isRoot = guest?.record.pid === process.pid;
    const taskMs = this.agent.tasks.cpuMsOf(pid); // defined if this process is a task's krgrun
    const { group, session, ttyNr, foreground } = processRelationsOf(this.agent, process, guest);
    return {
      pid,
      tgid: pid,
      ppid: this.listing.parentPid(process, guest),
      pgrp: group,
      session,
      ttyNr,
      tpgid: foreground,
      state: this.listing.waitReasonOf(process) === undefined ? taskState(taskMs) : 'F',
      priorCpuTicks: Math.round((isRoot ? guest.record.cpuMsBefore : (taskMs ?? 0)) / TICK_MS),
      startTicks: isRoot
        ? Math.round((uptimeMs - (Date.now() - guest.record.startTimeMs)) / TICK_MS)
        : undefined,
    };
  }

  private scheduleCacheExpiry(): void {
    clearTimeout(this.expiryTimer);
    this.expiryTimer = setTimeout(() => {
      this.cache.clear();
      this.seriesByKinds.clear();
    }, CACHE_IDLE_TIMEOUT_MS);
    this.expiryTimer.unref();
  }
}

// Returns true if the cache entry is recent, and the process is single-threaded and has not run since then.
// The values that only the process itself can change are then still valid.
function isCacheFresh({ schedstat, stat }: NodeProcess, previous: CachedProcess | undefined): boolean {
  return (
    previous !== undefined &&
    schedstat !== '' &&
    previous.schedstat === schedstat &&
    previous.startTicks === stat.startTicks &&
    stat.threads === 1 &&
    stat.state !== 'R' &&
    performance.now() - previous.readMs < MAX_CACHE_AGE_MS
  );
}

// A snapshot keeps the texts of all processes and threads on the heap, and a fork copies long paths and lists of
// groups at no cost.
function readWithinShare(
  pid: number,
  name: string,
  { maxBytes }: RequestedFiles,
  tid = pid,
): string | undefined {
  const text = readViewText(pid, name, tid);
  if (text === undefined || text.length <= maxBytes) return text;
  if (PATH_FILES.has(name)) return undefined;
  const [groups = ''] = name === 'status' ? (/^Groups:.*/m.exec(text) ?? []) : [];
  if (groups.length <= maxBytes) return text;
  return detachedPrefix(
    text.replace(groups, groups.slice(0, groups.lastIndexOf(' ', maxBytes) + 1)),
    text.length,
  );
}

const taskState = (taskMs: number | undefined): string => (taskMs === undefined ? '' : 'R');

// Drops the private files (PRIVATE_FILES, such as `environ`) of a process that does not belong to a single
// user, such as a setuid program, unless root requested them with RESTRICTED_KIND. Only root may read those
// files, whatever the process's current UID is.
function permittedFileNames(
  outerPid: number,
  { names, restricted }: RequestedFiles,
  status: string,
): readonly string[] {
  if (
    restricted ||
    !includesPrivateFiles(names) ||
    hasSingleOwner(status, readViewOwner(outerPid, 'environ')?.uid)
  )
    return names;
  return names.filter((name) => !PRIVATE_FILES.includes(name));
}

// Drops the private files from a row if the process or its owner has changed since `stamp` was read.
function withoutStaleFiles(row: ViewRow, outerPid: number, stamp: string | undefined): ViewRow {
  return stamp === undefined || stamp === readOwnerStamp(outerPid) ? row : withoutPrivateFiles(row);
}

function withoutPrivateFiles(row: ViewRow): ViewRow {
  return { ...row, files: new Map([...row.files].filter(([name]) => !PRIVATE_FILES.includes(name))) };
}

// Rewrites the status file for the cluster. For a sleeping process, the previous result is reused unless its
// PID, parent, group, session or state has changed.
function clusterStatus(cached: CachedProcess, relations: Relations): string {
  const previous = cached.rewritten?.relations;
  const isSame =
    previous !== undefined &&
    previous.pid === relations.pid &&
    previous.ppid === relations.ppid &&
    previous.pgrp === relations.pgrp &&
    previous.session === relations.session &&
    previous.state === relations.state;
  if (!isSame) cached.rewritten = { relations, status: rewriteStatus(cached.status, relations) };
  return cached.rewritten?.status ?? '';
}

// Returns the owner against which the reader's node checks access. The kernel denies a private file even to the
// file's owner if the thread has further IDs or capabilities, so such a file counts as root's.
function readOwnerForAccess(pid: number, tid: number, name: string): ReturnType<typeof readViewOwner> {
  const owner = readViewOwner(pid, name);
  if (owner === undefined || !isPrivateKind(name)) return owner;
  const isOwners = [pid, tid].every((id) => hasSingleOwner(readViewText(pid, 'status', id) ?? '', owner.uid));
  return isOwners ? owner : { uid: 0, gid: 0 };
}
