// Reconnects the sockets of a restored process tree on the target node. CRIU restores connections as
// unconnected sockets. This module connects them again inside the tree's sandbox, and the network proxy on
// the home node joins them to the original connections. See docs/design/network-proxy.md.
import type { TreeDescription__Output } from '../../../proto';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { isServiceConnection } from '../../platform/linux/sockets';
import type { AgentContext } from '../../context';
import type { RestoredSocket } from '../../platform/wire/control';
import { expectedDescriptor, handedSocket } from '../common/handed-sockets';
import { findNewHolder, holderRef } from '../sandbox/holder';
import type { ProcessRef } from '../../platform/linux/proc/process-ref';

const KINDS_BY_STATE = new Map<string, RestoredSocket['kind']>([
  ['closed', 'WRITE_CLOSED_CONNECTION'],
  ['ping', 'PING_SOCKET'],
  ['lost', 'LOST_CONNECTION'],
]);

/**
 * Reconnects the tree's network sockets and its connections to Unix socket services.
 *
 * @param holders the restored processes by cluster-wide PID
 * @throws if a socket cannot be reconnected
 */
export async function connectSockets(
  agent: Pick<AgentContext, 'files' | 'sandboxes' | 'table'>,
  sandbox: SandboxRecord,
  { sockets, tree }: Pick<TreeDescription__Output, 'sockets' | 'tree'>,
  holders: ReadonlyMap<number, ProcessRef>,
): Promise<void> {
  const services = sockets.filter(isServiceConnection);
  if (services.length > 0)
    await agent.sandboxes.attachSockets(
      sandbox,
      tree?.pid ?? 0,
      services.map((socket) => handedSocket(holders.get(socket.pid), socket)),
    );
  const restored = sockets
    .filter(
      ({ local, remote, state }) => (remote !== '' || state === 'ping') && !isServiceConnection({ local }),
    )
    .map(({ pid, fd, local, remote, state }): RestoredSocket => ({
      descriptor: expectedDescriptor(holders.get(pid), fd),
      kind: KINDS_BY_STATE.get(state) ?? 'OPEN_CONNECTION',
      local,
      remote,
    }));
  if (restored.length === 0) return;
  const sandboxHolder = holderRef(sandbox, findNewHolder(agent.table, sandbox) ?? 0);
  await agent.files.run('connect', { sandboxHolder, sockets: restored });
}
