// A job that was begun again and reads what nobody writes any more waits: for whom, its user has to know.
import { readFileSync } from 'node:fs';
import { attempt, readProcLink, readStat } from '../../platform/linux/proc/proc';
import type { AgentContext } from '../../context';
import { streamSocketPath } from './auto-restart';
import { existsSync } from 'node:fs';

const READ_SYSCALL_PATTERN = /^0 0x([\da-f]+) /; // /proc/PID/syscall: read(2), and from which descriptor

/** What it waits for; undefined: for no input, or it has the streams that it was started with. */
export function describeBlockedInput(
  { config, table }: Pick<AgentContext, 'config' | 'table'>,
  pid: number,
): string | undefined {
  const root = table.byPid(pid);
  if (root === undefined || !existsSync(streamSocketPath(config.paths.run, pid))) return undefined;
  const input = readProcLink(readStat(root.outerPid)?.ppid ?? 0, 'fd/0'); // krg-restart has the same
  const isBlocked = table.treeOf(root).some(({ outerPid }) => {
    const fd = READ_SYSCALL_PATTERN.exec(
      attempt(() => readFileSync(`/proc/${outerPid}/syscall`, 'latin1')) ?? '',
    )?.[1];
    return fd !== undefined && readProcLink(outerPid, `fd/${Number.parseInt(fd, 16)}`) === input;
  });
  const kind = input?.startsWith('/dev/') === true ? 'terminal' : 'pipe';
  return isBlocked ? `input ${kind} is gone; reconnect with krgadm attach ${pid}` : undefined;
}
