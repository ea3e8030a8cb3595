// Describes a socket for the helper krg-user-files, for the handover of a migrating process's sockets. The real
// socket stays on the process's home node.
import type { NetworkSocket } from '../../platform/linux/proc/proc';
import { isServiceConnection } from '../../platform/linux/sockets';
import { NO_PROCESS, type ProcessRef } from '../../platform/linux/proc/process-ref';
import type { ExpectedDescriptor, HandedSocket } from '../../platform/wire/control';

interface Socket extends Pick<NetworkSocket, 'local' | 'remote'> {
  readonly fd: number;
}

/**
 * Names a descriptor whose holder the helper verifies.
 *
 * @param holder undefined if the process has exited
 */
export function expectedDescriptor(holder: ProcessRef | undefined, fd: number): ExpectedDescriptor {
  return { process: holder ?? NO_PROCESS, fd };
}

/** Like `expectedDescriptor`, but also names the peer of a connection to a Unix socket service. */
export function handedSocket(holder: ProcessRef | undefined, { fd, local, remote }: Socket): HandedSocket {
  const descriptor = expectedDescriptor(holder, fd);
  return isServiceConnection({ local }) ? { descriptor, peerInode: Number(remote) } : { descriptor };
}
