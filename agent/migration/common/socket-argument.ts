// Formats a socket as a command-line argument of the helper krg-user-files, for the handover of a migrating
// process's sockets. The real socket stays on the process's home node.
import type { NetworkSocket } from '../../platform/linux/proc/proc';
import { isServiceConnection } from '../../platform/linux/sockets';

interface Socket extends Pick<NetworkSocket, 'local' | 'remote'> {
  readonly fd: number;
}

/**
 * Returns `OUTER_PID:FD`, followed by `:REMOTE` for a connection to a Unix socket service.
 *
 * @param outerPid the owning process's PID in the agent's namespace; undefined (formatted as 0) if the
 *   process has exited
 */
export function formatSocketArg(outerPid: number | undefined, { fd, local, remote }: Socket): string {
  const arg = `${outerPid ?? 0}:${fd}`;
  return isServiceConnection({ local }) ? `${arg}:${remote}` : arg;
}
