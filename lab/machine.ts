// Probes the machine that runs a lab of virtual nodes: privileges, usable CPUs, the cgroup v2 mount, and
// how the kernel limits PIDs.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { release } from 'node:os';
import { refusal } from '../proto/errors';
import { pidMax } from '../proto/pid';
import { treeFile } from './layout';
import { LabRefusal } from './refusal';

/**
 * Throws a refusal unless the caller is root. A lab needs root to create namespaces and cgroups and to set
 * the CPU affinity of other processes.
 */
export function requireRoot(): void {
  if (process.getuid?.() !== 0) throw new LabRefusal(refusal('lab-needs-root'));
}

/**
 * Returns the first prerequisite of a lab that is missing, as a phrase from scripts/prerequisites, or
 * undefined.
 *
 * @param scope `machine` checks the kernel and the privileges; `checkout` also checks CRIU and the native
 *   build
 */
export function missingPrerequisite(scope: 'machine' | 'checkout'): string | undefined {
  const { status, stdout } = spawnSync(
    treeFile('scripts/prerequisites'),
    scope === 'machine' ? ['--machine'] : [],
    {
      encoding: 'utf8',
    },
  );
  return status === 1 ? stdout.trim() : undefined;
}

/** Returns the CPUs that this process may use, in ascending order. */
export function usableCpus(): number[] {
  const list = /^Cpus_allowed_list:\s*(\S+)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? '0';
  return expandCpus(list);
}

/** Expands a CPU list such as `0-2,5`. Throws a `lab-invalid-cpu-list` refusal for an invalid list. */
export function expandCpus(list: string): number[] {
  const cpus = list.split(',').flatMap((item) => {
    const [, low, high] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(item) ?? [];
    const first = Number(low);
    const last = Number(high ?? low);
    if (low === undefined || last < first) {
      throw new LabRefusal(refusal('lab-invalid-cpu-list', { list }));
    }
    return Array.from({ length: last - first + 1 }, (_, index) => first + index);
  });
  return [...new Set(cpus)];
}

/**
 * Returns the mount point of cgroup v2, in either the unified layout or the hybrid layout beside cgroup v1.
 */
export function cgroup2Mount(): string {
  for (const line of readFileSync('/proc/self/mountinfo', 'utf8').split('\n')) {
    const [mount, kind] = line.split(' - ');
    if (kind?.startsWith('cgroup2 ') === true) return mount?.split(' ')[4] ?? '';
  }
  throw new LabRefusal(refusal('lab-cgroup2-missing'));
}

/** Returns whether kernel.pid_max is per PID namespace (Linux 6.14 and later) instead of global. */
export function hasPidMaxPerNamespace(version: string = release()): boolean {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major > 6 || (major === 6 && minor >= 14);
}

/**
 * Returns whether kernel.pid_max lets each node allocate PIDs from the range that krg assigns to the node's
 * ID. The lab never changes the machine's global limit.
 */
export function canAssignPidRanges(): boolean {
  return hasPidMaxPerNamespace() || Number(readFileSync('/proc/sys/kernel/pid_max', 'utf8')) >= pidMax();
}
