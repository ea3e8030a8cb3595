// Repairs the system calls that a freeze has cut short, on the source node, before the program can see their
// results. The calls then continue wherever the tree resumes. There are two kinds:
//
// - A blocked transfer returns a short count; see native/lib/short-transfers.h.
// - A guest's call that would use a named pipe, a Unix socket or a directory lock waits until the tree is
//   frozen for the recall, and then fails with EREMOTE; see native/homefs/remote/held-calls.h.
import { join } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import { execFile } from '../../platform/linux/child-process';
import { listTasks, readProcLink } from '../../platform/linux/proc/proc';
import { processRef, refSuffix, type ProcessRef } from '../../platform/linux/proc/process-ref';
import { readThreadSyscall, type ThreadSyscall } from '../../platform/linux/proc/threads';
import type { NodeProcess } from '../../platform/linux/process-table';
import { sandboxOf } from '../trees/tree-sandbox';

// open, connect, sendto, sendmsg, bind, flock, creat, openat, sendmmsg and openat2 on x86-64
const HELD_SYSCALLS: ReadonlySet<number> = new Set([2, 42, 44, 46, 49, 73, 85, 257, 307, 437]);
const SYSCALL = {
  read: 0,
  write: 1,
  writev: 20,
  sendto: 44,
  recvfrom: 45,
  sendmsg: 46,
  getrandom: 318,
} as const;
const MSG_WAITALL = 0x100n;
const PIPE_BUF = 4096n; // A write to a pipe is atomic up to this size.
const ENDLESS_DEVICE = /^\/dev\/(zero|u?random)$/;
const SOCKET_OR_TERMINAL = /^(socket:|\/dev\/(pts\/|ptmx|tty))/;
const TIMEOUT_MS = 3000; // for all processes together
const THREADS_PER_STEP = 128; // read without yielding to the event loop

/**
 * Makes the calls of a frozen tree continue. `processes` starts with the root. Never rejects: a call that cannot
 * be repaired keeps its short count or EREMOTE.
 */
export async function continueCutCalls(
  agent: Pick<AgentContext, 'cgroups' | 'guests' | 'nativeDirectory'>,
  processes: readonly NodeProcess[],
): Promise<{ readonly hasHeldCall: boolean }> {
  const sandbox = sandboxOf(agent, processes[0]);
  const deadlineMs = performance.now() + TIMEOUT_MS;
  const repair = async (ref: ProcessRef, option: string): Promise<string> => {
    const timeout = Math.floor(deadlineMs - performance.now());
    if (timeout <= 0) return '';
    const args = [`${ref.outerPid}${refSuffix(ref)}`, option];
    return execFile(join(agent.nativeDirectory, 'krg-resume-wait'), args, { timeout }).then(
      ({ stdout }) => stdout,
      () => '',
    );
  };
  let heldThreads = '';
  for (const [process, calls] of await readCalls(processes)) {
    const { outerPid, uid, stat } = process;
    if (sandbox?.hasFiles === true && calls.some(({ number }) => HELD_SYSCALLS.has(number)))
      heldThreads += await repair(processRef(process, sandbox.owner), '--held');
    if (calls.some((call) => mayBeShort(outerPid, call)))
      await repair({ outerPid, startTicks: stat.startTicks, uid }, '--short');
  }
  return { hasHeldCall: heldThreads !== '' };
}

async function readCalls(processes: readonly NodeProcess[]): Promise<Map<NodeProcess, ThreadSyscall[]>> {
  const found = new Map<NodeProcess, ThreadSyscall[]>();
  let count = 0;
  for (const process of processes) {
    const calls: ThreadSyscall[] = [];
    for (const tid of listTasks(process.outerPid)) {
      if (++count % THREADS_PER_STEP === 0) await yieldToEventLoop();
      const call = readThreadSyscall(process.outerPid, tid);
      if (call !== undefined) calls.push(call);
    }
    found.set(process, calls);
  }
  return found;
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
    case SYSCALL.writev:
    case SYSCALL.sendto:
    case SYSCALL.sendmsg:
    case SYSCALL.getrandom:
      return true;
    default:
      return false;
  }
}
