// Hands over the connections and ports of a frozen process tree, on the source node. The real sockets stay on
// the tree's home node, whose network proxy relays them to the node that runs the tree next. See
// docs/design/network-proxy.md.
import { homeNode, type TreeRef } from '../../../proto';
import { refusal, RefusalError, withContext } from '../../../proto/errors';
import { refusalOfResult } from '../../cluster/rpc/peer-client';
import type { NodeProcess } from '../../platform/linux/process-table';
import { isServiceConnection } from '../../platform/linux/sockets';
import type { HomeSocket, TreeFacts } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';
import type { HandedSocket } from '../../platform/wire/control';
import { expectedDescriptor, handedSocket } from '../common/handed-sockets';
import { toOwner } from '../../platform/linux/proc/credentials';
import { processRefs } from '../../platform/linux/proc/process-ref';
import { guestRootedAt } from '../trees/nested-trees';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'homeSockets' | 'peers' | 'sandboxes'>;

const HANDOVER_TIMEOUT_MS = 12_000;
// A reset needs no addresses, but an empty remote address would denote a port.
const FAILED_CONNECTION = { local: '0.0.0.0:0', remote: '0.0.0.0:0', state: 'lost', isDirect: true } as const;

/**
 * Disconnects a frozen tree's syslog sockets, whose connections CRIU cannot migrate. Syslog clients reconnect
 * after a "not connected" error, because they must also survive a restart of the log daemon.
 */
export async function disconnectSyslog(
  { files }: Pick<AgentContext, 'files'>,
  { processes, user, syslogSockets }: Pick<TreeFacts, 'processes' | 'user' | 'syslogSockets'>,
): Promise<void> {
  const holders = processRefs(processes, toOwner(user));
  const descriptors = syslogSockets.map(({ pid, fd }) => expectedDescriptor(holders.get(pid), fd.fd));
  if (descriptors.length > 0) await files.run('disconnect', { descriptors });
}

/**
 * Passes the tree's sockets to the home node's network proxy, and resolves when the target can use them.
 *
 * @throws {RefusalError} if the handover fails
 */
export async function handOverSockets(
  agent: Dependencies,
  root: NodeProcess,
  facts: TreeFacts,
  tree: TreeRef,
): Promise<void> {
  const { processes, user } = facts;
  const sockets = facts.sockets.filter(({ state }) => state !== 'ping');
  if (sockets.length === 0) return;
  const holders = processRefs(processes, toOwner(user));
  const select = (isOwn: boolean): HandedSocket[] =>
    sockets
      .filter((socket) => socket.isDirect === isOwn)
      .map((socket) => handedSocket(holders.get(socket.pid), socket));
  const directSockets = select(true);
  const proxiedSockets = select(false);
  const sandbox = guestRootedAt(agent, root)?.record.sandbox;
  const handOver = async (): Promise<void> => {
    if (directSockets.length > 0) await agent.homeSockets.takeFromLocal(root.pid, directSockets);
    if (sandbox !== undefined && proxiedSockets.length > 0)
      await agent.sandboxes.detachSockets(sandbox, root.pid, proxiedSockets);
  };
  await handOver().catch((error: unknown) => {
    const reason = error instanceof Error ? error.message : String(error);
    throw new RefusalError(
      withContext(
        `${root.pid} (${root.stat.comm}) cannot migrate`,
        refusal('socket-transfer-failed', { error: reason }),
      ),
    );
  });
  if (proxiedSockets.length === 0) return;
  const home = homeNode(root.pid) ?? 0;
  const rejection = refusalOfResult(
    await agent.peers.call(home, 'TransferSockets', tree, HANDOVER_TIMEOUT_MS),
  );
  if (rejection !== undefined) throw new RefusalError(rejection);
}

/**
 * Describes the sockets as they will be after a restart: ports listen again, and connections are reset. An
 * already failed TCP connection is reset again, because CRIU drops the unread error.
 */
export function socketsAfterRestart({
  sockets,
  internetSockets,
}: Pick<TreeFacts, 'sockets' | 'internetSockets'>): HomeSocket[] {
  const failed = internetSockets
    .filter(({ fd }) => fd.socketState === 'BROKEN')
    .map(({ pid, fd: { fd, inode } }): HomeSocket => ({ ...FAILED_CONNECTION, pid, fd, inode }));
  const open = sockets
    .filter((socket) => !isServiceConnection(socket))
    .map((socket): HomeSocket =>
      socket.remote === '' || socket.state === 'ping' ? socket : { ...socket, state: 'lost' },
    );
  return [...open, ...failed];
}
