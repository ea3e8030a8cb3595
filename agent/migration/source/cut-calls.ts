// Repairs the system calls that a freeze has cut short, on the source node, before the program can see their
// results. The calls then continue wherever the tree resumes. There are three kinds:
//
// - A blocked transfer returns a short count; see native/migration/tracing/short-transfers.h.
// - A wait whose timeout is in memory fails with EINTR; see native/migration/tracing/timed-waits.h.
// - A guest's call that would use a named pipe, a Unix socket, a directory lock or a new mount namespace waits
//   until the tree is frozen for the recall, and then fails with EREMOTE; see native/sandbox/homefs/remote/held-calls.h.
import { join } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import { hasTimeoutInMemory } from '../../platform/criu/syscall-restart';
import { ProgramFailure } from '../../platform/linux/child-process';
import { listTasks, readProcLink } from '../../platform/linux/proc/proc';
import { processRef } from '../../platform/linux/proc/process-ref';
import {
  FrozenSyscallReader,
  readThreadSyscall,
  readVoluntarySwitches,
  type ThreadSyscall,
} from '../../platform/linux/proc/threads';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { CallRepairs, WaitedTime } from '../../platform/wire/control';
import { callHelper, encodeRequest } from '../../platform/linux/helper-calls';
import { sandboxOf, type TreeSandbox } from '../trees/tree-sandbox';

// open, connect, sendto, sendmsg, bind, clone, flock, creat, chroot, openat, unshare, sendmmsg and openat2 on x86-64
const HELD_SYSCALLS: ReadonlySet<number> = new Set([2, 42, 44, 46, 49, 56, 73, 85, 161, 257, 272, 307, 437]);
const SYSCALL = {
  read: 0,
  write: 1,
  writev: 20,
  sendfile: 40,
  sendto: 44,
  recvfrom: 45,
  sendmsg: 46,
  recvmsg: 47,
  getrandom: 318,
} as const;
// The arguments of these calls do not show whether the transfer can be short.
const ALWAYS_CHECKED_TRANSFERS: readonly number[] = [
  SYSCALL.writev,
  SYSCALL.sendfile,
  SYSCALL.sendto,
  SYSCALL.sendmsg,
  SYSCALL.getrandom,
];
const MSG_WAITALL = 0x100n;
const PIPE_BUF = 4096n; // A write to a pipe is atomic up to this size.
const ENDLESS_DEVICE = /^\/dev\/(zero|u?random)$/;
const SOCKET_OR_TERMINAL = /^(socket:|\/dev\/(pts\/|ptmx|tty))/;
const TIMEOUT_MS = 10_000; // for all processes together
const EXIT_TIMED_OUT = 124; // native/migration/resume-wait/main.c
const THREADS_PER_STEP = 128; // read without yielding to the event loop
const MAX_TIMED_WAITS = 256; // per process; further waits continue with their whole timeout

export const REPAIR_TIMEOUT_MESSAGE =
  'timed out continuing the system calls that a freeze has interrupted; such a call may return early';

interface BlockedThread extends ThreadSyscall {
  readonly tid: number;
}

export interface RepairedCalls {
  readonly hasHeldCall: boolean;
  /** True if the time ran out, so that some calls may keep their short count, EINTR or EREMOTE. */
  readonly hasTimedOut: boolean;
  /**
   * The `performance.now()` at which each thread of a repaired process began to wait, by thread ID. The helper
   * wakes all threads of the process, so `SleepTimes` no longer knows these times.
   */
  readonly sleepStartsMs: ReadonlyMap<number, number>;
}

/** Returns whether a process's main thread is blocked in a call that homefs may be holding for a recall. */
export function mayBeInHeldCall({ kind, outerPid }: NodeProcess): boolean {
  return kind === 'guest' && HELD_SYSCALLS.has(readThreadSyscall(outerPid, outerPid)?.number ?? -1);
}

/**
 * Makes the calls of a frozen tree continue. `processes` starts with the root. Never rejects: a call that cannot
 * be repaired keeps its short count, EINTR or EREMOTE. A timeout is reported in the journal.
 */
export async function continueCutCalls(
  agent: Pick<AgentContext, 'cgroups' | 'guests' | 'journal' | 'nativeDirectory' | 'sleepTimes'>,
  processes: readonly NodeProcess[],
  timeoutMs = TIMEOUT_MS,
): Promise<RepairedCalls> {
  const { blocked, isComplete } = await readBlockedThreads(processes);
  const sandbox = sandboxIfHeld(agent, processes[0], blocked);
  const deadlineMs = performance.now() + timeoutMs;
  let hasTimedOut = !isComplete;
  // Returns whether the helper has restarted a held call.
  const repair = async (repairs: CallRepairs): Promise<boolean> => {
    const timeout = Math.floor(deadlineMs - performance.now());
    hasTimedOut ||= timeout <= 0;
    if (timeout <= 0) return false;
    return repairCalls(agent.nativeDirectory, repairs, timeout).catch((error: unknown) => {
      hasTimedOut ||= error instanceof ProgramFailure && (error.killed || error.code === EXIT_TIMED_OUT);
      return false;
    });
  };
  const sleepStartsMs = new Map<number, number>();
  let hasHeldCall = false;
  for (const [process, threads] of blocked) {
    const { outerPid, uid, stat } = process;
    const mayBeHeld = sandbox?.hasFiles === true && hasHeldSyscall(threads);
    const mayBeCut = threads.some((call) => hasTimeoutInMemory(call) || mayBeShort(outerPid, call));
    if (!mayBeHeld && !mayBeCut) continue;
    await recordSleepStarts(agent.sleepTimes, outerPid, threads, sleepStartsMs);
    if (mayBeHeld && (await repair({ process: processRef(process, sandbox.owner), restartsHeldCalls: true })))
      hasHeldCall = true;
    if (mayBeCut)
      await repair({
        process: { outerPid, startTicks: stat.startTicks, uid },
        continuesCutCalls: true,
        waitedTimes: waitedTimes(threads, sleepStartsMs),
      });
  }
  if (hasTimedOut) agent.journal.add('note', `${processes[0]?.pid}: ${REPAIR_TIMEOUT_MESSAGE}`);
  return { hasHeldCall, hasTimedOut, sleepStartsMs };
}

function hasHeldSyscall(threads: readonly BlockedThread[]): boolean {
  return threads.some(({ number }) => HELD_SYSCALLS.has(number));
}

// The lookup is part of the downtime, and matters only if homefs may be holding a call.
function sandboxIfHeld(
  agent: Pick<AgentContext, 'cgroups' | 'guests'>,
  root: NodeProcess | undefined,
  blocked: ReadonlyMap<NodeProcess, readonly BlockedThread[]>,
): TreeSandbox | undefined {
  return blocked.values().some(hasHeldSyscall) ? sandboxOf(agent, root) : undefined;
}

/**
 * Runs krg-resume-wait for one frozen process, and returns whether the helper has restarted a held call.
 *
 * @throws if the helper fails, or takes more than `timeout` milliseconds
 */
export async function repairCalls(
  nativeDirectory: string,
  repairs: CallRepairs,
  timeout: number,
): Promise<boolean> {
  const command = [join(nativeDirectory, 'krg-resume-wait')] as const;
  const request = encodeRequest('CallRepairs', repairs);
  return (await callHelper(command, request, 'CallRepairsDone', { timeout })).hadHeldCall;
}

async function readBlockedThreads(
  processes: readonly NodeProcess[],
): Promise<{ blocked: Map<NodeProcess, BlockedThread[]>; isComplete: boolean }> {
  let isComplete = true;
  const blocked = new Map<NodeProcess, BlockedThread[]>();
  const reader = new FrozenSyscallReader();
  for (const process of processes) {
    const threads: BlockedThread[] = [];
    for (const tid of listTasks(process.outerPid)) {
      try {
        const call = await reader.read(process.outerPid, tid);
        if (call !== undefined) threads.push({ ...call, tid });
      } catch {
        isComplete = false;
      }
    }
    blocked.set(process, threads);
  }
  return { blocked, isComplete };
}

async function recordSleepStarts(
  sleepTimes: AgentContext['sleepTimes'],
  outerPid: number,
  threads: readonly BlockedThread[],
  startsMs: Map<number, number>,
): Promise<void> {
  for (const { tid } of threads) {
    const nowMs = performance.now();
    startsMs.set(tid, nowMs - sleepTimes.asleepMs(tid, readVoluntarySwitches(outerPid, tid), nowMs));
    if (startsMs.size % THREADS_PER_STEP === 0) await yieldToEventLoop();
  }
}

function waitedTimes(threads: readonly BlockedThread[], startsMs: ReadonlyMap<number, number>): WaitedTime[] {
  const nowMs = performance.now();
  return threads
    .filter(hasTimeoutInMemory)
    .slice(0, MAX_TIMED_WAITS)
    .map(({ tid }) => ({ tid, waitedMs: Math.floor(nowMs - (startsMs.get(tid) ?? nowMs)) }));
}

// /proc does not show a call's result, so this filter only spares most processes the helper.
function mayBeShort(outerPid: number, { number, args }: ThreadSyscall): boolean {
  const [descriptor = 0n, , size = 0n, flags = 0n] = args;
  const link = (): string => readProcLink(outerPid, `fd/${BigInt.asIntN(32, descriptor)}`) ?? '';
  switch (number) {
    case SYSCALL.read:
      return ENDLESS_DEVICE.test(link());
    case SYSCALL.write:
      return size > PIPE_BUF || SOCKET_OR_TERMINAL.test(link());
    case SYSCALL.recvfrom:
      return (flags & MSG_WAITALL) !== 0n;
    case SYSCALL.recvmsg:
      return ((args[2] ?? 0n) & MSG_WAITALL) !== 0n;
    default:
      return ALWAYS_CHECKED_TRANSFERS.includes(number);
  }
}
