// Reads and writes the system-wide files of /proc for the agent: PID settings, memory, load and CPU features.
// Also reads the agent's own CPU affinity and descriptor limit. proc.ts covers other processes.
import { readFileSync, writeFileSync } from 'node:fs';
import { attempt } from './proc';
import { OpenProcFile, numberAfter, readProcFile } from './read-text';

const CAP_SYS_RESOURCE = 1n << 24n;

const lastPid = new OpenProcFile('/proc/sys/kernel/ns_last_pid');
const pressure = new OpenProcFile('/proc/pressure/memory');

/** Returns the PID that the kernel last assigned in the agent's PID namespace. */
export function readLastPid(): number {
  return Number(lastPid.read());
}

/** Makes the kernel continue assigning PIDs after `pid` in the agent's PID namespace. */
export function writeLastPid(pid: number): void {
  writeFileSync('/proc/sys/kernel/ns_last_pid', String(pid));
}

/**
 * Returns pid_max, which is one more than the largest PID. The value is per PID namespace from Linux 6.14,
 * and global before.
 */
export function readPidMax(): number {
  return Number(readFileSync('/proc/sys/kernel/pid_max', 'latin1'));
}

export function writePidMax(limit: number): void {
  writeFileSync('/proc/sys/kernel/pid_max', String(limit));
}

/** Returns a mask of all Linux capabilities that this kernel supports, with capability 0 as bit 0. */
export function readAllCapabilities(): bigint {
  return (1n << BigInt(readFileSync('/proc/sys/kernel/cap_last_cap', 'latin1').trim())) * 2n - 1n;
}

export function readBootId(): string {
  return readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim();
}

/** Returns the machine's memory statistics in bytes. Only huge pages of the default size are counted. */
export function readMemory(): {
  totalBytes: number;
  availableBytes: number;
  unusedBytes: number;
  freeHugePagesBytes: number;
} {
  // Reopen the file each time, because a container's own meminfo can be mounted over the path at any time.
  const text = readProcFile('/proc/meminfo');
  const value = (name: string): number => numberAfter(text, name);
  return {
    totalBytes: 1024 * value('MemTotal'),
    availableBytes: 1024 * value('MemAvailable'),
    unusedBytes: 1024 * value('MemFree'),
    freeHugePagesBytes: 1024 * value('Hugepagesize') * value('HugePages_Free'),
  };
}

/**
 * Returns the percentage of the last ten seconds in which some thread was stalled on memory (PSI), or
 * undefined if the kernel lacks PSI.
 */
export function readMemoryPressure(): number | undefined {
  const percent = Number(/^some avg10=([\d.]+)/m.exec(attempt(() => pressure.read()) ?? '')?.[1] ?? NaN);
  return Number.isNaN(percent) ? undefined : percent;
}

/** Returns the number of processes that the OOM killer has killed since the boot, in any cgroup. */
export function readOomKills(): number {
  return Number(/^oom_kill (\d+)/m.exec(attempt(() => readProcFile('/proc/vmstat')) ?? '')?.[1] ?? 0);
}

/** Returns the number of threads that are running or waiting for a CPU, excluding the caller. */
export function readRunnable(): number {
  return Number.parseInt(readProcFile('/proc/loadavg').split(' ')[3] ?? '', 10) - 1;
}

/** Returns the CPU affinity of this process as a bit mask. */
export function readAllowedCpus(): bigint {
  return BigInt(
    `0x${/^Cpus_allowed:\s*(\S+)$/m.exec(readProcFile('/proc/self/status'))?.[1]?.replaceAll(',', '') ?? ''}`,
  );
}

/** Returns the highest descriptor limit that a child of the agent can set for itself. */
export function readMaxDescriptors(): number {
  const effectiveCapabilities = /^CapEff:\s*(\S+)$/m.exec(readProcFile('/proc/self/status'))?.[1] ?? '0';
  if ((BigInt(`0x${effectiveCapabilities}`) & CAP_SYS_RESOURCE) !== 0n)
    return Number(readFileSync('/proc/sys/fs/nr_open', 'latin1'));
  return Number(/^Max open files\s+\S+\s+(\d+)/m.exec(readProcFile('/proc/self/limits'))?.[1] ?? Infinity);
}

/**
 * Returns the feature flags of the first CPU. A migrated process needs at least the features of the machine
 * where it started.
 */
export function readCpuFeatures(): string[] {
  return (/^flags\s*:\s*(.*)$/m.exec(readFileSync('/proc/cpuinfo', 'latin1'))?.[1] ?? '').split(' ');
}
