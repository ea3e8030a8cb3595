// Reconnects the sockets of a restored process tree on the target node. CRIU restores connections as
// unconnected sockets. This module connects them again inside the tree's sandbox, and the network proxy on
// the home node joins them to the original connections. See docs/design/network-proxy.md.
import type { TreeDescription__Output } from '../../../proto';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { isServiceConnection } from '../../platform/linux/sockets';
import type { AgentContext } from '../../context';
import { formatDescriptorArg, formatSocketArg } from '../common/socket-argument';
import { findNewHolder, holderArgument } from '../sandbox/holder';
import type { ProcessRef } from '../../platform/linux/proc/process-ref';

// The suffix for each socket state in the arguments of krg-user-files.
const STATE_SUFFIXES: Readonly<Record<string, string>> = {
  closed: ':w',
  ping: ':p',
  lost: ':r',
};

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
      services.map((socket) => formatSocketArg(holders.get(socket.pid), socket)),
    );
  const args = sockets
    .filter(
      ({ local, remote, state }) => (remote !== '' || state === 'ping') && !isServiceConnection({ local }),
    )
    .flatMap(({ pid, fd, local, remote, state }) => [
      formatDescriptorArg(holders.get(pid), fd, STATE_SUFFIXES[state]),
      local,
      remote,
    ]);
  if (args.length === 0) return;
  const holder = holderArgument(sandbox, findNewHolder(agent.table, sandbox) ?? 0);
  await agent.files.run(['connect', holder, ...args]);
}
