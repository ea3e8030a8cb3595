// How krg-user-files is told of a socket that its home keeps.
import type { NetworkSocket } from '../../platform/linux/proc/proc';
import { isServiceConnection } from '../../platform/linux/sockets';

interface Socket extends Pick<NetworkSocket, 'local' | 'remote'> {
  readonly fd: number;
}

/** `hostPid`: of the member that has it; undefined: that has ended. */
export function formatSocketArg(outerPid: number | undefined, { fd, local, remote }: Socket): string {
  const arg = `${outerPid ?? 0}:${fd}`;
  return isServiceConnection({ local }) ? `${arg}:${remote}` : arg;
}
