// Restarts the system calls that homefs has held for a recall, on the source node. A guest's call that would
// use a named pipe or a Unix socket waits until the tree is frozen, and then fails with EREMOTE; see
// native/homefs/remote/held-calls.h. This module replaces the error with a restart before the program can see
// the error. The call then starts again wherever the tree resumes.
import { join } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import { execFile } from '../../platform/linux/child-process';
import { listTasks } from '../../platform/linux/proc/proc';
import { processRef, refSuffix } from '../../platform/linux/proc/process-ref';
import { readThreadSyscall } from '../../platform/linux/proc/threads';
import type { NodeProcess } from '../../platform/linux/process-table';
import { sandboxOf } from '../trees/tree-sandbox';

// open, connect, sendto, sendmsg, bind, creat, openat, sendmmsg and openat2 on x86-64
const HELD_SYSCALLS: ReadonlySet<number> = new Set([2, 42, 44, 46, 49, 85, 257, 307, 437]);
const TIMEOUT_MS = 3000; // for all processes together
const THREADS_PER_STEP = 128; // read without yielding to the event loop

/**
 * Makes the held calls of a frozen tree restart. `processes` starts with the root. Never rejects: a call that
 * cannot be restarted fails with EREMOTE.
 */
export async function restartHeldCalls(
  agent: Pick<AgentContext, 'cgroups' | 'guests' | 'nativeDirectory'>,
  processes: readonly NodeProcess[],
): Promise<void> {
  const sandbox = sandboxOf(agent, processes[0]);
  if (sandbox?.hasFiles !== true) return;
  const deadlineMs = performance.now() + TIMEOUT_MS;
  for (const process of await findCandidates(processes)) {
    const timeout = Math.floor(deadlineMs - performance.now());
    if (timeout <= 0) return;
    const ref = `${process.outerPid}${refSuffix(processRef(process, sandbox.owner))}`;
    await execFile(join(agent.nativeDirectory, 'krg-resume-wait'), [ref, '--held'], { timeout }).catch(
      () => undefined,
    );
  }
}

// Returns the processes with a thread in one of the calls that homefs holds.
async function findCandidates(processes: readonly NodeProcess[]): Promise<Set<NodeProcess>> {
  const found = new Set<NodeProcess>();
  let count = 0;
  for (const process of processes)
    for (const tid of listTasks(process.outerPid)) {
      if (++count % THREADS_PER_STEP === 0) await yieldToEventLoop();
      if (HELD_SYSCALLS.has(readThreadSyscall(process.outerPid, tid)?.number ?? -1)) found.add(process);
    }
  return found;
}
