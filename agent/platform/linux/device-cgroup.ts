// Detects device restrictions on a hybrid system, where the controller `devices` is on cgroup v1. systemd's
// `DeviceAllow=` and Slurm's `ConstrainDevices` use that controller there, instead of a BPF program. A process that
// the agent starts or restores is in the agent's own v1 cgroups, and would lose the restriction.
import { randomUUID } from 'node:crypto';
import { mkdir, readFile, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { findV1Mount } from './idle-priority';
import { readMountTable, readProcFile } from './proc/read-text';

const RESULT_TTL_MS = 5000;

const recentResults = new Map<string, Promise<boolean>>();

/**
 * Returns a function that tells whether a process's v1 cgroup denies devices that the agent's cgroup permits. The
 * result may be a few seconds old. The function rejects if the cgroup cannot be examined, or if the process's main
 * thread is exiting or gone. The function caches a list of
 * processes, so create a new function for any process that starts later.
 */
export function createDeviceCheck(): (outerPid: number) => Promise<boolean> {
  const agentPath = readDevicesPath(process.pid);
  let rootMembers: Promise<ReadonlySet<number> | undefined> | undefined;
  return async (outerPid) => {
    if (agentPath === undefined) return false;
    const path = readDevicesPath(outerPid) ?? '/';
    // The kernel shows the root cgroup for every exiting thread. An exiting main thread says nothing about the
    // process, which lives on if another thread calls execve(2).
    if (path === '/' && (await (rootMembers ??= listRootMembers(agentPath)))?.has(outerPid) === false)
      throw new Error('its main thread has exited');
    return path !== agentPath && isStricterCached(path, agentPath);
  };
}

// Returns undefined if the root of the agent's cgroup namespace is not mounted, as in some containers.
async function listRootMembers(agentPath: string): Promise<ReadonlySet<number> | undefined> {
  const mount = findV1Mount(readMountTable().text, 'devices');
  if (mount === undefined) return undefined;
  const members = new Set((await readFile(join(mount, 'cgroup.procs'), 'latin1')).split('\n').map(Number));
  return agentPath === '/' && !members.has(process.pid) ? undefined : members;
}

function isStricterCached(path: string, agentPath: string): Promise<boolean> {
  const recent = recentResults.get(path);
  if (recent !== undefined) return recent;
  const result = isStricter(path, agentPath);
  recentResults.set(path, result);
  setTimeout(() => recentResults.delete(path), RESULT_TTL_MS).unref();
  return result;
}

// Throws if the process has exited. A very long cgroup path makes the read fail too.
function readDevicesPath(pid: number): string | undefined {
  return devicesPathIn(readProcFile(`/proc/${pid}/cgroup`, 'utf8'));
}

/** Returns the v1 cgroup of `devices` in the text of /proc/PID/cgroup. A name can contain any line separator but "\n". */
export function devicesPathIn(text: string): string | undefined {
  return /(?:^|\n)\d+:(?:[^:\n]*,)?devices(?:,[^:\n]*)?:([^\n]*)/.exec(text)?.[1];
}

async function isStricter(path: string, agentPath: string): Promise<boolean> {
  const mount = findV1Mount(readMountTable().text, 'devices');
  if (mount === undefined || path.startsWith('/..')) throw new Error('its device cgroup is not visible');
  if (await permitsAllDevices(join(mount, path))) return false;
  if (await permitsAllDevices(join(mount, agentPath))) return true;
  // The agent is restricted too, as in a container.
  const readList = (cgroup: string): Promise<string> => readFile(join(mount, cgroup, 'devices.list'), 'utf8');
  return (await readList(path)) !== (await readList(agentPath));
}

// `devices.list` does not show single denied devices. But the kernel lets a child cgroup permit all devices only if
// the parent does.
async function permitsAllDevices(cgroup: string): Promise<boolean> {
  const child = join(cgroup, `krg-probe-${randomUUID()}`);
  await mkdir(child);
  try {
    await writeFile(join(child, 'devices.deny'), 'a');
    for (const type of ['c', 'b']) await writeFile(join(child, 'devices.allow'), `${type} *:* rwm`);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EPERM') return false;
    throw error;
  } finally {
    await rmdir(child);
  }
}
