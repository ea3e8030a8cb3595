// Which memory of a unit need not be in CRIU's images, because krg-pages carries it: the large private
// mappings that no file backs.
import { readMapsText } from '../linux/proc/proc';

/** A range of addresses. They stay below 2^47, so that numbers hold them exactly. */
export interface Range {
  readonly start: number;
  readonly end: number;
}

/** Smaller ones are cheaper in the images: each costs CRIU and krg-pages bookkeeping and faults. */
export const MIN_RANGE_BYTES = 1 << 20;

const MAPPING = /^([0-9a-f]+)-([0-9a-f]+) (\S+) \S+ \S+ (\d+) *(.*)$/;
const ANONYMOUS_NAMES = /^(\[heap\]|\[anon:.*\])?$/;
// huge pages, locked, devices: CRIU does not restore those lazily
const INELIGIBLE_FLAGS = new Set(['ht', 'lo', 'io', 'pf']);

/** The ranges of a maps or smaps file; of the first the caller knows that nothing is locked. */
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

/** The ranges of one process, by its PID in the images. */
export interface LazyProcess {
  readonly pid: number;
  readonly ranges: readonly Range[];
}

/** KRG_SKIP of krg-skip.so: a line a range. */
export function renderSkipFile(processes: readonly LazyProcess[]): string {
  return rangesOf(processes)
    .map(([pid, range]) => `${pid} ${range}\n`)
    .join('');
}

/** `range=` of EXPECT. */
export function expectedRanges(processes: readonly LazyProcess[]): string[] {
  return rangesOf(processes).map(([pid, range]) => `range=${pid}:${range}`);
}

function rangesOf(processes: readonly LazyProcess[]): [number, string][] {
  return processes.flatMap(({ pid, ranges }) =>
    ranges.map(({ start, end }): [number, string] => [pid, `${start.toString(16)}-${end.toString(16)}`]),
  );
}

/**
 * The members of a frozen unit that have such ranges. `hasLocked`: only then the kernel has to count every
 * page for the flags.
 */
export function readLazyProcesses(
  processes: readonly { readonly pid: number; readonly outerPid: number }[],
  hasLockedMemory: (outerPid: number) => boolean,
): LazyProcess[] {
  return processes
    .map(({ pid, outerPid }) => ({
      pid,
      ranges: pickLazyRanges(readMapsText(outerPid, hasLockedMemory(outerPid))),
    }))
    .filter(({ ranges }) => ranges.length > 0);
}
