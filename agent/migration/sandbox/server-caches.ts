// Bounds the kernel's caches that untrusted nodes fill through this node's restricted file servers.
//
// Each lookup of an absent name leaves a negative directory entry, which the kernel keeps while any memory is
// free. To watch a directory, the kernel visits all of the directory's entries without preemption, so an
// unbounded number of entries could occupy a CPU for many seconds. The servers therefore share a memory cgroup,
// which the agent empties whenever the cgroup's kernel memory exceeds a threshold. A limit on the cgroup would not
// work, because the cgroup is also charged for the files on a tmpfs, which cannot be reclaimed.
import { accessSync, constants, existsSync, mkdirSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Logger } from '../../platform/daemon/log';
import { readCgroupFile } from '../../platform/linux/cgroup-files';
import { findV1Mount } from '../../platform/linux/idle-priority';
import { attempt, findCgroup2Mount } from '../../platform/linux/proc/proc';
import { readMountTable } from '../../platform/linux/proc/read-text';

const CGROUP_NAME = 'krg-restricted';
const MAX_KERNEL_BYTES = 256 * 2 ** 20; // about 1.4 million directory entries
const CHECK_INTERVAL_MS = 3000;

interface MemoryCgroup {
  readonly path: string;
  readonly version: 1 | 2;
}

/** Why the agent cannot bound the caches, and what the administrator can do. */
export interface CacheProblem {
  readonly cause: string;
  readonly remedy: string;
}

type Log = Pick<Logger, 'warn'>;

const NO_CONTROLLER: CacheProblem = {
  cause: 'the memory controller is not available',
  remedy: 'Enable the memory controller in cgroup.subtree_control of the top-level cgroup',
};

let isChecking = false;
const loggedSteps = new Set<string>();

/**
 * Creates the memory cgroup for restricted file servers, and checks the cgroup until the agent exits. The cgroup
 * is never removed, because the cached entries outlive a server. Logs the first failure of the setup, and the
 * first failure of a reclaim.
 *
 * @returns the cgroup's directory, or undefined if the agent has no usable memory controller, as in some containers
 */
export function prepareServerCgroup(log: Log): string | undefined {
  const cgroup = findMemoryCgroup();
  const problem = cgroup === undefined ? NO_CONTROLLER : (problemOf(cgroup) ?? create(cgroup));
  if (problem !== undefined) warnOnce(log, 'setup', problem);
  if (problem !== undefined || cgroup === undefined) return undefined;
  if (!isChecking) void keepReclaiming(cgroup, log);
  isChecking = true;
  return cgroup.path;
}

/** Returns why root cannot bound the caches on this machine, or undefined if root can. Changes nothing. */
export function findCacheProblem(): CacheProblem | undefined {
  const cgroup = findMemoryCgroup();
  return cgroup === undefined ? NO_CONTROLLER : problemOf(cgroup);
}

/** Returns the warning about a problem, for the agent's log and for `krgadm doctor`. */
export function describeCacheProblem({ cause, remedy }: CacheProblem): { message: string; fix: string } {
  return {
    message: `an untrusted node can fill this node's directory cache and stall a CPU, because ${cause}`,
    fix: `${remedy}, or set untrusted.mode to "off".`,
  };
}

function warnOnce(log: Log, step: 'setup' | 'reclaim', problem: CacheProblem): void {
  if (loggedSteps.has(step)) return;
  loggedSteps.add(step);
  const { message, fix } = describeCacheProblem(problem);
  log.warn(`${message}. ${fix}`);
}

function problemOf({ path, version }: MemoryCgroup): CacheProblem | undefined {
  const mount = dirname(path);
  if (version === 2 && !existsSync(join(mount, 'memory.reclaim')))
    return { cause: 'cgroup v2 has no memory.reclaim', remedy: 'Boot Linux 5.19 or later' };
  try {
    accessSync(mount, constants.W_OK);
    return undefined;
  } catch {
    return { cause: `the memory controller at ${mount} is read-only`, remedy: `Make ${mount} writable` };
  }
}

function create({ path }: MemoryCgroup): CacheProblem | undefined {
  try {
    mkdirSync(path, { recursive: true });
    return undefined;
  } catch (error) {
    return { cause: `the cgroup ${path} cannot be created (${String(error)})`, remedy: 'Correct that error' };
  }
}

function findMemoryCgroup(): MemoryCgroup | undefined {
  const v2Mount = findCgroup2Mount();
  if (
    v2Mount !== undefined &&
    attempt(() => readCgroupFile(v2Mount, 'cgroup.subtree_control'))?.includes('memory')
  )
    return { path: join(v2Mount, CGROUP_NAME), version: 2 };
  // A mount from outside the agent's cgroup namespace has a root such as "/../..". A cgroup in that mount would
  // escape the limits of the agent's container.
  const ownMounts = readMountTable()
    .text.split('\n')
    .filter((line) => line.split(' ')[3]?.startsWith('/..') === false);
  const v1Mount = findV1Mount(ownMounts.join('\n'), 'memory');
  return v1Mount === undefined ? undefined : { path: join(v1Mount, CGROUP_NAME), version: 1 };
}

async function keepReclaiming(cgroup: MemoryCgroup, log: Log): Promise<never> {
  for (;;) {
    await pause(CHECK_INTERVAL_MS, undefined, { ref: false });
    await reclaimIfLarge(cgroup).catch((error: unknown) => {
      // The write to memory.reclaim fails with EAGAIN whenever some memory remains.
      if ((error as NodeJS.ErrnoException).code === 'EAGAIN') return;
      warnOnce(log, 'reclaim', {
        cause: `a reclaim of ${cgroup.path} failed (${String(error)})`,
        remedy: 'Check that the cgroup exists and has the memory controller',
      });
    });
  }
}

async function reclaimIfLarge({ path, version }: MemoryCgroup): Promise<void> {
  const read = (name: string): Promise<string> => readFile(join(path, name), 'latin1');
  const kernelBytes =
    version === 1
      ? await read('memory.kmem.usage_in_bytes')
      : /^slab_reclaimable (\d+)$/m.exec(await read('memory.stat'))?.[1];
  if (Number(kernelBytes ?? 0) <= MAX_KERNEL_BYTES) return;
  if (version === 1) await writeFile(join(path, 'memory.force_empty'), '1');
  else await writeFile(join(path, 'memory.reclaim'), await read('memory.current')); // since Linux 5.19
}
