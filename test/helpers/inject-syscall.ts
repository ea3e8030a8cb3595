// Makes a running process execute one system call, as an attacker in control of the process could.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { PYTHON } from './sandbox';

const FIXTURE = join(__dirname, '../fixtures/inject-syscall.py');
/** The numbers on x86-64. */
const SYSCALLS = {
  socket: 41,
  connect: 42,
  sendto: 44,
  listen: 50,
  uname: 63,
  openat: 257,
  symlinkat: 266,
} as const;

/** Returns the errno name, or "allowed". The process's main thread must be waiting in a system call. */
export function injectSyscall(
  pid: string,
  name: keyof typeof SYSCALLS,
  ...args: (number | string)[]
): string {
  const request = JSON.stringify([SYSCALLS[name], ...args]);
  return execFileSync(PYTHON, [FIXTURE, pid, request], { encoding: 'utf8' }).trim();
}
