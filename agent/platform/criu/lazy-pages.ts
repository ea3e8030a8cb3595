// Selects the "lazy" memory ranges of a process tree: large private anonymous mappings. The preloaded library
// krg-skip.so hides these ranges from CRIU's dump, and krg-pages transfers them directly to the target node.
// See docs/design/memory-transfer.md.
import type { OwnedProcess, ProcMemoryReader } from '../native/proc-memory-reader';

/** A range of virtual addresses. User addresses are below 2^47, so a JavaScript number holds them exactly. */
export interface Range {
  readonly start: number;
  readonly end: number;
}

/**
 * Smaller mappings are cheaper to transfer in CRIU's images, because each lazy range costs bookkeeping and
 * page faults in CRIU and krg-pages.
 */
export const MIN_RANGE_BYTES = 1 << 20;

const MAX_MAPS_BYTES = 8 << 20; // per process
/** A fork copies up to 65,000 mappings at almost no cost. */
const MAX_TREE_MAPS_BYTES = 16 << 20;

const MAPPING = /^([0-9a-f]+)-([0-9a-f]+) (\S+) \S+ \S+ (\d+) *(.*)$/s;
const ANONYMOUS_NAMES = /^(\[heap\]|\[anon:.*\])?$/;
// VmFlags of huge pages, locked memory and device memory, which CRIU does not restore lazily.
const INELIGIBLE_FLAGS = new Set(['ht', 'lo', 'io', 'pf']);

/**
 * Selects the lazy ranges from the text of /proc/PID/maps or smaps. maps has no VmFlags, so pass maps only
 * for a process that is known to have no locked memory.
 */
export function pickLazyRanges(text: string): Range[] {
  const ranges: Range[] = [];
  let last: Range | undefined;
  for (const line of text.split('\n')) {
    const mapping = MAPPING.exec(line);
    if (mapping !== null) last = eligibleRange(mapping);
    if (mapping !== null && last !== undefined) ranges.push(last);
    if (
      line.startsWith('VmFlags:') &&
      last !== undefined &&
      line.split(' ').some((flag) => INELIGIBLE_FLAGS.has(flag))
    )
      ranges.pop();
  }
  return ranges;
}

function eligibleRange([, start = '', end = '', permissions = '', inode = '', name = '']: RegExpExecArray):
  Range | undefined {
  const range = { start: Number.parseInt(start, 16), end: Number.parseInt(end, 16) };
  const isPrivateAnonymous = permissions[3] === 'p' && inode === '0' && ANONYMOUS_NAMES.test(name);
  return isPrivateAnonymous && range.end - range.start >= MIN_RANGE_BYTES ? range : undefined;
}

/** The lazy ranges of one process. `pid` is the PID in CRIU's images. */
export interface LazyProcess {
  readonly pid: number;
  readonly ranges: readonly Range[];
}

/** Renders the file that krg-skip.so finds through KRG_SKIP, with one "PID START-END" line per range. */
export function renderSkipFile(processes: readonly LazyProcess[]): string {
  return rangesOf(processes)
    .map(([pid, range]) => `${pid} ${range}\n`)
    .join('');
}

function rangesOf(processes: readonly LazyProcess[]): [number, string][] {
  return processes.flatMap(({ pid, ranges }) =>
    ranges.map(({ start, end }): [number, string] => [pid, `${start.toString(16)}-${end.toString(16)}`]),
  );
}

/**
 * Returns the lazy ranges of each process of a frozen tree, omitting processes that have none. Reads smaps
 * only for the processes for which `hasLockedMemory` returns true, because the kernel walks every page to
 * produce smaps. The processes after the first MAX_TREE_MAPS_BYTES get no ranges, so CRIU dumps their memory.
 */
export async function readLazyProcesses(
  reader: Pick<ProcMemoryReader, 'read'>,
  processes: readonly (OwnedProcess & { readonly pid: number })[],
  hasLockedMemory: (outerPid: number) => boolean,
): Promise<LazyProcess[]> {
  const found: LazyProcess[] = [];
  let readBytes = 0;
  for (const process of processes) {
    if (readBytes >= MAX_TREE_MAPS_BYTES) break;
    const [text] = await reader.read(
      hasLockedMemory(process.outerPid) ? 'smaps' : 'all-maps',
      [process],
      MAX_MAPS_BYTES,
    );
    readBytes += text?.length ?? MAX_MAPS_BYTES;
    if (text === undefined || text.length >= MAX_MAPS_BYTES) continue;
    const ranges = pickLazyRanges(text.toString('latin1'));
    if (ranges.length > 0) found.push({ pid: process.pid, ranges });
  }
  return found;
}
