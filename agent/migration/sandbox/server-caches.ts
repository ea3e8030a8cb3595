// Bounds the kernel's caches that untrusted nodes fill through this node's restricted file servers.
//
// Each lookup of an absent name leaves a negative directory entry, which the kernel keeps while any memory is
// free. To watch a directory, the kernel visits all of the directory's entries without preemption, so an
// unbounded number of entries could occupy a CPU for many seconds. The servers therefore share a memory cgroup,
// which the agent empties whenever the cgroup's kernel memory exceeds a threshold. A limit on the cgroup would not
// work, because the cgroup is also charged for the files on a tmpfs, which cannot be reclaimed.
import { mkdirSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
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

let isChecking = false;

/**
 * Creates the memory cgroup for restricted file servers, and checks the cgroup until the agent exits. The cgroup
 * is never removed, because the cached entries outlive a server.
 *
 * @returns the cgroup's directory, or undefined if the agent has no memory controller, as in some containers
 */
export function prepareServerCgroup(): string | undefined {
  const cgroup = findMemoryCgroup();
  if (cgroup === undefined) return undefined;
  try {
    mkdirSync(cgroup.path, { recursive: true });
  } catch {
    return undefined; // the hierarchy is read-only
  }
  if (!isChecking) void keepReclaiming(cgroup);
  isChecking = true;
  return cgroup.path;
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

async function keepReclaiming(cgroup: MemoryCgroup): Promise<never> {
  for (;;) {
    await pause(CHECK_INTERVAL_MS, undefined, { ref: false });
    // The write to memory.reclaim fails with EAGAIN whenever some memory remains.
    await reclaimIfLarge(cgroup).catch(() => undefined);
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
