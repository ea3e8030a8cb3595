// What /proc says of the machine as a whole; part of proc.ts.
import { readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { attempt } from './proc';
import { OpenProcFile, numberAfter, readProcFile } from './read-text';

const CAP_SYS_RESOURCE = 1n << 24n;

const lastPid = new OpenProcFile('/proc/sys/kernel/ns_last_pid');
const pressure = new OpenProcFile('/proc/pressure/memory');

export function readLastPid(): number {
  return Number(lastPid.read());
}

export function writeLastPid(pid: number): void {
  writeFileSync('/proc/sys/kernel/ns_last_pid', String(pid));
}

/** One more than the largest PID of this namespace, or of the machine before Linux 6.14. */
export function readPidMax(): number {
  return Number(readFileSync('/proc/sys/kernel/pid_max', 'latin1'));
}

export function writePidMax(limit: number): void {
  writeFileSync('/proc/sys/kernel/pid_max', String(limit));
}

/** Those that this kernel has, the first lowest. */
export function readAllCapabilities(): bigint {
  return (1n << BigInt(readFileSync('/proc/sys/kernel/cap_last_cap', 'latin1').trim())) * 2n - 1n;
}

export function readBootId(): string {
  return readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim();
}

/**
 * To be awaited before anybody is frozen whose locks are to be read: the first to read them after a while waits until
 * each CPU has taken note, 10 ms and more. For 20 ms from then on nobody does.
 */
export async function warmUpProcLocks(): Promise<void> {
  await readFile('/proc/locks').catch(() => undefined);
}

/** Who holds POSIX locks on files, by PID, and whether any is for writing. */
export function readPosixLocks(): Map<number, boolean> {
  const text = attempt(() => readFileSync('/proc/locks', 'latin1')) ?? '';
  const holders = new Map<number, boolean>();
  for (const [, type, holder] of text.matchAll(/^\d+: POSIX +\S+ +(\S+) +(\d+) /gm))
    holders.set(Number(holder), type === 'WRITE' || holders.get(Number(holder)) === true);
  return holders;
}

/** A POSIX lock on a single byte of a file, which is named as the kernel does: MAJOR:MINOR:INODE. */
export interface ByteLock {
  readonly pid: number;
  readonly file: string;
}

/** Who holds POSIX locks on this byte of files alone. */
export function readByteLocks(offset: number): ByteLock[] {
  const text = attempt(() => readFileSync('/proc/locks', 'latin1')) ?? '';
  const locks = text.matchAll(/^\d+: POSIX +\S+ +\S+ +(\d+) (\S+) (\d+) (\d+)$/gm);
  return [...locks].flatMap(([, pid, file = '', start, end]) =>
    Number(start) === offset && start === end ? [{ pid: Number(pid), file }] : [],
  );
}

/** Memory of the machine in bytes; the huge pages are those of the default size. */
export function readMemory(): {
  totalBytes: number;
  availableBytes: number;
  unusedBytes: number;
  freeHugePagesBytes: number;
} {
  // by its name: a container's own may be mounted over it at any time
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
 * Part of the last ten seconds in which some task waited for memory, in percent (PSI); undefined where the
 * kernel does not tell.
 */
export function readMemoryPressure(): number | undefined {
  const percent = Number(/^some avg10=([\d.]+)/m.exec(attempt(() => pressure.read()) ?? '')?.[1] ?? NaN);
  return Number.isNaN(percent) ? undefined : percent;
}

/** Tasks that run or wait for a CPU at this moment, the asker left out. */
export function readRunnable(): number {
  return Number.parseInt(readProcFile('/proc/loadavg').split(' ')[3] ?? '', 10) - 1;
}

/** The CPUs that this process may use, a bit each. */
export function readAllowedCpus(): bigint {
  return BigInt(
    `0x${/^Cpus_allowed:\s*(\S+)$/m.exec(readProcFile('/proc/self/status'))?.[1]?.replaceAll(',', '') ?? ''}`,
  );
}

/** How many descriptors a process that we begin can have at most, if it asks for them. */
export function readMaxDescriptors(): number {
  const effectiveCapabilities = /^CapEff:\s*(\S+)$/m.exec(readProcFile('/proc/self/status'))?.[1] ?? '0';
  if ((BigInt(`0x${effectiveCapabilities}`) & CAP_SYS_RESOURCE) !== 0n)
    return Number(readFileSync('/proc/sys/fs/nr_open', 'latin1'));
  return Number(/^Max open files\s+\S+\s+(\d+)/m.exec(readProcFile('/proc/self/limits'))?.[1] ?? Infinity);
}

/** CPU feature flags of the first CPU: a body needs at least those of the machine it was born on. */
export function readCpuFeatures(): string[] {
  return (/^flags\s*:\s*(.*)$/m.exec(readFileSync('/proc/cpuinfo', 'latin1'))?.[1] ?? '').split(' ');
}
