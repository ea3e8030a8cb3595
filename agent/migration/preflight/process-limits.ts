// Preflight checks for kinds of processes that CRIU or the deputy cannot handle, and that would otherwise fail
// only after the freeze: 32-bit programs, exited main threads, enormous address spaces, exhausted resource
// limits, long lists of groups, too many pipes and a pending SIGTRAP.
import { constants } from 'node:os';
import { refusal, type Refusal } from '../../../proto/errors';
import { attempt, readStackStart, readStatusText } from '../../platform/linux/proc/proc';
import { readProcFile } from '../../platform/linux/proc/read-text';
import { findLiveThread } from '../../platform/linux/proc/threads';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import type { ProcessFd } from '../../platform/native/channel';
import { directionOf, isPipe } from './plan-descriptors';

const ADDRESS_LIMIT_32_BIT = 2 ** 32;
const TIB = 2 ** 40;
// The shadow memory of AddressSanitizer, the smallest among the sanitizers, takes 14 TiB.
const MAX_WRITABLE_TIB = 8;
// CRIU makes each process map the code that dumps the process, and open a socket and a pipe.
const DUMP_BYTES = 1 << 20;
const DUMP_DESCRIPTORS = 3;
// CRIU 4.2 reads each line of /proc/PID/status into one page (bfd.c), and collects the credentials of a thread in
// another page (PARASITE_MAX_GROUPS).
const MAX_STATUS_LINE_BYTES = 4096;
const MAX_GROUPS = 973;
// CRIU 4.2 records every readable pipe, even an empty pipe, in a table of this size (NR_PIPES_WITH_DATA). Named
// pipes have a second table.
const MAX_PIPES = 1024;
const SIGTRAP_MASK = 1n << BigInt(constants.signals.SIGTRAP - 1);

/**
 * Refuses a process with more supplementary groups than CRIU can dump.
 *
 * @param statuses the text of /proc/PID/status for each thread
 */
export function groupListReason(pid: number, statuses: readonly string[]): Refusal | undefined {
  for (const status of statuses) {
    const line = /^Groups:.*\n/m.exec(status)?.[0] ?? '';
    const count = line.match(/\d+/g)?.length ?? 0;
    if (count > MAX_GROUPS || line.length > MAX_STATUS_LINE_BYTES)
      return refusal('too-many-groups', { pid, count, limit: MAX_GROUPS });
  }
  return undefined;
}

/** Whether a program that this process launches on another node would have too many groups to leave that node. */
export function hasTooManyGroups({ pid, outerPid }: NodeProcess): boolean {
  return groupListReason(pid, [readStatusText(outerPid) ?? '']) !== undefined;
}

/**
 * Refuses a process with a SIGTRAP that is pending for the process or for any thread. CRIU unblocks SIGTRAP for
 * the breakpoints in its parasite code, and so rejects such a process (compel_wait_task). The refusal is
 * transient (`isAwaitingSafePoint`), because the process may be about to handle the signal.
 *
 * @param statuses the text of /proc/PID/status for each thread
 */
export function pendingTrapReason(pid: number, statuses: readonly string[]): Refusal | undefined {
  const isPending = statuses.some((status) => {
    const [, thread = '0', shared = '0'] = /\nSigPnd:\t(\w+)\nShdPnd:\t(\w+)/.exec(status) ?? [];
    return ((BigInt(`0x${thread}`) | BigInt(`0x${shared}`)) & SIGTRAP_MASK) !== 0n;
  });
  return isPending ? refusal('sigtrap-pending', { pid }) : undefined;
}

/** Refuses a tree that has more pipes open for reading than CRIU can dump. Pipes that krg relays count too. */
export function pipeCountReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  const named = new Set<number>();
  const unnamed = new Set<number>();
  for (const { fd } of descriptors)
    if (isPipe(fd) && directionOf(fd) !== 'out') (fd.link.startsWith('/') ? named : unnamed).add(fd.inode);
  const count = Math.max(named.size, unnamed.size);
  return count > MAX_PIPES ? refusal('too-many-pipes', { count, limit: MAX_PIPES }) : undefined;
}

/**
 * Refuses a 32-bit process, which cannot be made to execute the deputy. Applies only to a tree that has not
 * migrated yet.
 */
export function wordSizeReason(processes: readonly NodeProcess[]): Refusal | undefined {
  const found = processes.find(({ outerPid }) => {
    const address = readStackStart(outerPid);
    return address > 0 && address < ADDRESS_LIMIT_32_BIT;
  });
  return found && refusal('program-is-32-bit', { pid: found.pid, comm: found.stat.comm });
}

/** Refuses a process with more private writable address space than CRIU can map during a restore. */
export function addressSpaceReason(processes: readonly NodeProcess[]): Refusal | undefined {
  for (const { pid, outerPid } of processes) {
    const [, kib = '0'] = /^VmData:\s+(\d+)/m.exec(readStatusText(outerPid) ?? '') ?? [];
    const tib = Math.floor((Number(kib) * 1024) / TIB);
    if (tib >= MAX_WRITABLE_TIB) return refusal('address-space-too-large', { pid, tib });
  }
  return undefined;
}

/** Refuses a process whose soft resource limits are too low for the dump. */
export function exhaustedLimitReason(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
): Refusal | undefined {
  const numbers = new Map(processes.map(({ pid }): [number, number[]] => [pid, []]));
  for (const { pid, fd } of descriptors) numbers.get(pid)?.push(fd.fd);
  for (const { pid, outerPid } of processes) {
    const limits = attempt(() => readProcFile(`/proc/${outerPid}/limits`)) ?? '';
    const maxFiles = softLimit(limits, 'open files');
    const maxBytes = softLimit(limits, 'address space');
    const used = numbers.get(pid)?.filter((fd) => fd < maxFiles).length ?? 0;
    if (used + DUMP_DESCRIPTORS > maxFiles)
      return refusal('resource-limit-reached', { pid, limit: 'open files (ulimit -n)' });
    if (maxBytes !== Infinity && mappedBytes(outerPid) + DUMP_BYTES > maxBytes)
      return refusal('resource-limit-reached', { pid, limit: 'address space (ulimit -v)' });
  }
  return undefined;
}

function softLimit(limits: string, name: string): number {
  return Number(new RegExp(`^Max ${name} +(\\d+)`, 'm').exec(limits)?.[1] ?? Infinity);
}

function mappedBytes(outerPid: number): number {
  return Number(/^VmSize:\s+(\d+)/m.exec(readStatusText(outerPid) ?? '')?.[1] ?? 0) * 1024;
}

/**
 * Refuses a tree in which a process has outlived its main thread. Such a process looks like a zombie, and so is
 * not among `processes` unless it is the root.
 */
export function mainThreadReason(
  processes: readonly NodeProcess[],
  table: Pick<ProcessTable, 'all'>,
): Refusal | undefined {
  const members = new Set(processes.map(({ outerPid }) => outerPid));
  const found = table
    .all()
    .find(
      ({ outerPid, parentOuterPid, stat }) =>
        stat.state === 'Z' &&
        (members.has(outerPid) || members.has(parentOuterPid)) &&
        findOtherLiveThread(outerPid) !== undefined,
    );
  return found && refusal('main-thread-exited', { pid: found.pid, comm: found.stat.comm });
}

/**
 * Returns the ID through which a scan can read a process's descriptors, mappings, namespaces and tracer. /proc
 * shows none of these for a main thread that has exited, so the result is then the ID of a live thread. Finding
 * that thread reads /proc, so a loop over all processes needs a `TimeSlice`.
 */
export function liveThreadOf({ stat, outerPid }: NodeProcess): number {
  const tid = stat.state === 'Z' && stat.threads > 1 ? findOtherLiveThread(outerPid) : undefined;
  return tid ?? outerPid;
}

function findOtherLiveThread(outerPid: number): number | undefined {
  const tid = findLiveThread(outerPid);
  return tid === outerPid ? undefined : tid;
}
