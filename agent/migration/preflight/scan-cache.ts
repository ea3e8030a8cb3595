// A cache for the scans of all processes on this node, such as the scan of their descriptors. A fork copies
// thousands of descriptors and mappings at almost no cost, so the cache limits the memory for each user.
import { refusal, RefusalError, type Refusal } from '../../../proto/errors';
import { isMemoryScarce } from '../../platform/daemon/heap-usage';
import type { NodeProcess } from '../../platform/linux/process-table';
import { chargedUidOf, type UserSet } from '../../platform/linux/subordinate-ids';

const MAX_USER_BYTES = 32 << 20;
const MAX_TOTAL_BYTES = 64 << 20;
const GUARANTEED_USER_BYTES = 2 << 20; // even above the total
const ITEM_OVERHEAD_BYTES = 256; // the objects that represent an item, here and in a scan's result
const BYTES_PER_CHARACTER = 2;

interface Entry<Item> {
  readonly items: readonly Item[];
  readonly user: number;
  readonly bytes: number;
}

/**
 * The items of each process. The process table replaces a NodeProcess object after the process has run, and
 * the items cannot change before then. An entry therefore stays valid for as long as its key is in use. The
 * paths in the items are an exception, because any process can rename or delete a file.
 */
export class ScanCache<Item> {
  private readonly entries = new Map<NodeProcess, Entry<Item>>();
  private readonly bytesByUser = new Map<number, number>();
  private totalBytes = 0;

  /** @param textOf returns the part of an item whose length the process chooses */
  constructor(private readonly textOf: (item: Item) => string) {}

  get(process: NodeProcess): readonly Item[] | undefined {
    return this.entries.get(process)?.items;
  }

  /** Returns false, and stores nothing, if the items exceed the user's share of the cache. */
  set(process: NodeProcess, items: readonly Item[]): boolean {
    this.delete(process);
    const user = chargedUidOf(process.uid);
    const bytes = items.reduce(
      (sum, item) => sum + ITEM_OVERHEAD_BYTES + BYTES_PER_CHARACTER * this.textOf(item).length,
      0,
    );
    const limit = this.totalBytes + bytes > MAX_TOTAL_BYTES ? GUARANTEED_USER_BYTES : MAX_USER_BYTES;
    if ((this.bytesByUser.get(user) ?? 0) + bytes > limit) return false;
    this.entries.set(process, { items, user, bytes });
    this.charge(user, bytes);
    return true;
  }

  /** Drops the entries of all other processes. */
  keepOnly(processes: readonly NodeProcess[]): void {
    const kept = new Set(processes);
    for (const process of this.entries.keys()) if (!kept.has(process)) this.delete(process);
  }

  private delete(process: NodeProcess): void {
    const entry = this.entries.get(process);
    this.entries.delete(process);
    if (entry !== undefined) this.charge(entry.user, -entry.bytes);
  }

  private charge(user: number, bytes: number): void {
    const sum = (this.bytesByUser.get(user) ?? 0) + bytes;
    if (sum > 0) this.bytesByUser.set(user, sum);
    else this.bytesByUser.delete(user);
    this.totalBytes += bytes;
  }
}

/**
 * Ends a scan if the agent is short of memory. Call before each step that keeps data. The cache's limits do not cover
 * the results of the scans, and each of a user's parallel requests keeps the result of its own scan.
 *
 * @throws {RefusalError} if memory is scarce
 */
export function assertMemoryForScan(): void {
  if (isMemoryScarce())
    throw new RefusalError(refusal('tree-too-large', { limit: "the agent's free memory" }));
}

/**
 * Checks that a scan has omitted no process of a tree's user. The omitted processes of other users count as
 * sharing nothing with the tree, so that one user cannot stop the migrations of another.
 *
 * @param omittedUsers the users of the processes that did not fit into the cache
 * @throws {RefusalError} if the scan is incomplete for the tree
 */
export function assertScanned(
  omittedUsers: UserSet,
  processes: readonly NodeProcess[],
  treePids: ReadonlySet<number>,
): void {
  if (omittedUsers.isEmpty) return;
  if (processes.some(({ outerPid, uid }) => treePids.has(outerPid) && omittedUsers.has(uid)))
    throw new RefusalError(refusal('too-much-to-inspect'));
}

/** The processes that a scan has not read completely, each with the refusal for the trees of its user. */
export type ScanGaps = Map<NodeProcess, Refusal>;

/**
 * Checks that a scan has completely read the processes that a tree's user has outside the tree. As in
 * `assertScanned`, the gaps of other users do not count.
 *
 * @throws {RefusalError} if the scan is incomplete for the tree
 */
export function assertNoGaps(
  gaps: ScanGaps,
  processes: readonly NodeProcess[],
  treePids: ReadonlySet<number>,
): void {
  if (gaps.size === 0) return;
  const users = new Set(processes.filter(({ outerPid }) => treePids.has(outerPid)).map(({ uid }) => uid));
  for (const [{ outerPid, uid }, reason] of gaps)
    if (users.has(uid) && !treePids.has(outerPid)) throw new RefusalError(reason);
}

/**
 * Like `assertNoGaps`, for a scan of descriptors. A guest inherits no descriptor from this node's own processes,
 * so their gaps must not keep the guest from leaving.
 */
export function assertNoDescriptorGaps(
  gaps: ScanGaps,
  processes: readonly NodeProcess[],
  treePids: ReadonlySet<number>,
): void {
  if (gaps.size === 0) return;
  const isGuest = processes.some(({ outerPid, kind }) => kind === 'guest' && treePids.has(outerPid));
  assertNoGaps(new Map([...gaps].filter(([{ kind }]) => !isGuest || kind !== 'local')), processes, treePids);
}
