// Preflight checks for sockets whose queues CRIU cannot dump. The program or its peer usually empties such a
// queue soon, so a migration waits for that. No I/O.
import { refusal, type Refusal } from '../../../proto/errors';
import type { ProcFd } from '../../platform/linux/proc/proc';
import type { UnixSockets } from '../../platform/linux/sockets';
import type { ChannelPlan, ProcessFd } from '../../platform/native/channel';
import { channelKey, isSocket } from './plan-descriptors';

const UNDUMPABLE_CONTENTS: Readonly<Partial<Record<NonNullable<ProcFd['socketState']>, string>>> = {
  UNREAD_RESET: 'unread data of a connection that was reset',
  UNREAD_METADATA: 'unread data with credentials',
  UNREAD_MESSAGES: 'unread datagrams',
  UNREAD_URGENT: 'unread urgent data',
  PEEK_OFFSET: 'a peek offset (SO_PEEK_OFF)',
  // CRIU can dump these, but no check can see their locks, or their sharing with other processes.
  UNREAD_DESCRIPTORS: 'descriptors that the program has not received yet',
  UNREAD_NETLINK: 'unread netlink messages',
  UNREAD_ERROR: 'an error that the program has not read yet',
  CORKED: 'an unfinished UDP datagram',
};

/** Returns a refusal for the first of the tree's sockets whose queue CRIU could not dump or restore. */
export function socketQueueReason(descriptors: readonly ProcessFd[], unix: UnixSockets): Refusal | undefined {
  const sockets = descriptors.filter(({ fd }) => isSocket(fd));
  const contentsReason = queueContentsReason(sockets);
  if (contentsReason !== undefined) return contentsReason;
  const found = findUnaccepted([...new Map(sockets.map((item) => [item.fd.inode, item])).values()], unix);
  return found && refusal('connection-not-accepted', { pid: found.pid, fd: found.fd.fd });
}

/** Returns a refusal for the first socket whose queue holds more than plain data. A relay would drop the rest. */
export function queueContentsReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  for (const { pid, fd } of descriptors) {
    const contents = fd.socketState && UNDUMPABLE_CONTENTS[fd.socketState];
    if (contents !== undefined) return refusal('socket-queue-not-empty', { pid, fd: fd.fd, contents });
  }
  return undefined;
}

/**
 * Returns the connections whose error the program has not read yet. CRIU drops the error, so the program would
 * take a reset for the end of the data. A relayed socket stays on its node with its error.
 */
export function findBrokenConnections(
  descriptors: readonly ProcessFd[],
  channels: readonly Pick<ChannelPlan, 'key'>[],
): ProcessFd[] {
  return descriptors.filter(
    ({ fd }) => fd.socketState === 'BROKEN' && !channels.some(({ key }) => key === fd.link),
  );
}

/** Returns a refusal for the first of the connections from `findBrokenConnections`. */
export function brokenConnectionReason([broken]: readonly ProcessFd[]): Refusal | undefined {
  return broken && refusal('connection-error-unread', { pid: broken.pid, fd: broken.fd.fd });
}

// CRIU preserves an unaccepted Unix connection only if the client has sent nothing, and both the client and the
// listener are in the tree. The kernel names no peer for such a client, so the two sides can only be counted.
function findUnaccepted(sockets: readonly ProcessFd[], unix: UnixSockets): ProcessFd | undefined {
  const pendingOf = ({ fd }: ProcessFd): number => unix.get(fd.inode)?.pendingConnections ?? 0;
  const clients = sockets.filter(
    ({ fd }) => fd.socketState !== undefined && fd.socketState !== 'BROKEN' && unix.get(fd.inode)?.peer === 0,
  );
  const listeners = sockets.filter(
    (item) => unix.get(item.fd.inode)?.isListening === true && pendingOf(item) > 0,
  );
  const pending = listeners.reduce((sum, listener) => sum + pendingOf(listener), 0);
  if (pending !== clients.length) return pending > clients.length ? listeners[0] : clients[0];
  return clients.find(({ fd }) => fd.socketState === 'UNIX_SENDING');
}

const RELAY_UIDS: ReadonlySet<number | undefined> = new Set([65533, 65534]); // krg-netproxy and the shim

/**
 * Clears `foreignPeerUid` where a guest's peer is merely one of krg's relays.
 *
 * @param foreignChannels the keys of the guest's channels that lead to another user
 */
export function withoutRelayPeers(
  root: { readonly kind: string },
  descriptors: readonly ProcessFd[],
  foreignChannels: readonly string[] = [],
): readonly ProcessFd[] {
  if (root.kind === 'local') return descriptors;
  return descriptors.map(({ pid, fd }) => {
    const isRelay = RELAY_UIDS.has(fd.foreignPeerUid) && !foreignChannels.includes(channelKey('sock', fd));
    return { pid, fd: isRelay ? { ...fd, foreignPeerUid: undefined } : fd };
  });
}
