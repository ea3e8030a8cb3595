// Detects that an automatically restarted job is blocked reading its standard input, whose original writer
// disappeared when the job's home node rebooted (see auto-restart.ts). `krgadm jobs` shows the blocked input,
// so that the user knows to attach new input.
import { readLockedFile } from '../../platform/linux/proc/exec-locked-entries';
import { readProcLink, readStat } from '../../platform/linux/proc/proc';
import type { AgentContext } from '../../context';
import { existsSync } from 'node:fs';

const READ_SYSCALL_PATTERN = /^0 0x([\da-f]+) /; // /proc/PID/syscall: read(2) and its descriptor

/**
 * Returns a message if the job is blocked on its input. Returns undefined if the job is not blocked, or still
 * has its original streams.
 *
 * @param socket the path of the job's stream socket
 */
export function describeBlockedInput(
  table: AgentContext['table'],
  pid: number,
  socket: string,
): string | undefined {
  const root = table.byPid(pid);
  if (root === undefined || !existsSync(socket)) return undefined;
  // The job's parent, krg-restart, has the same standard input as the job had at the restart.
  const input = readProcLink(readStat(root.outerPid)?.ppid ?? 0, 'fd/0');
  const isBlocked = table.treeOf(root).some(({ outerPid }) => {
    const fd = READ_SYSCALL_PATTERN.exec(readLockedFile(outerPid, 'syscall') ?? '')?.[1];
    return fd !== undefined && readProcLink(outerPid, `fd/${Number.parseInt(fd, 16)}`) === input;
  });
  const kind = input?.startsWith('/dev/') === true ? 'terminal' : 'pipe';
  return isBlocked ? `input ${kind} is gone; reconnect with krgadm attach ${pid}` : undefined;
}
