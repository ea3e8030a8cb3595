// Formats a socket as a command-line argument of the helper krg-user-files, for the handover of a migrating
// process's sockets. The real socket stays on the process's home node.
import type { NetworkSocket } from '../../platform/linux/proc/proc';
import { isServiceConnection } from '../../platform/linux/sockets';
import { NO_PROCESS, refSuffix, type ProcessRef } from '../../platform/linux/proc/process-ref';

interface Socket extends Pick<NetworkSocket, 'local' | 'remote'> {
  readonly fd: number;
}

/**
 * Returns `OUTER_PID:FD`, followed by `detail` and by the suffix that makes the helper verify the holder.
 *
 * @param holder undefined if the process has exited
 */
export function formatDescriptorArg(holder: ProcessRef | undefined, fd: number, detail = ''): string {
  const ref = holder ?? NO_PROCESS;
  return `${ref.outerPid}:${fd}${detail}${refSuffix(ref)}`;
}

/** Like `formatDescriptorArg`. The detail is `:REMOTE` for a connection to a Unix socket service. */
export function formatSocketArg(holder: ProcessRef | undefined, { fd, local, remote }: Socket): string {
  return formatDescriptorArg(holder, fd, isServiceConnection({ local }) ? `:${remote}` : '');
}
