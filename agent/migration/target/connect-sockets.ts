// Connections of a unit that has come: CRIU has made its sockets, which are connected anew within the room, and the home
// joins them to the old ones.
import type { TreeDescription__Output } from '../../../proto';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { isServiceConnection } from '../../platform/linux/sockets';
import type { AgentContext } from '../../context';
import { formatSocketArg } from '../common/socket-argument';

// As krg-user-files is told them.
const STATE_SUFFIXES: Readonly<Record<string, string>> = {
  closed: ':w',
  connecting: ':c',
  ping: ':p',
  lost: ':r',
};

/** Rejects with why one cannot be had. `hostPids`: of the members, by cluster PID. */
export async function connectSockets(
  agent: Pick<AgentContext, 'files' | 'sandboxes'>,
  sandbox: SandboxRecord,
  { sockets, tree }: Pick<TreeDescription__Output, 'sockets' | 'tree'>,
  outerPids: ReadonlyMap<number, number>,
): Promise<void> {
  const services = sockets.filter(isServiceConnection);
  if (services.length > 0)
    await agent.sandboxes.attachSockets(
      sandbox,
      tree?.pid ?? 0,
      services.map((socket) => formatSocketArg(outerPids.get(socket.pid), socket)),
    );
  const args = sockets
    .filter(
      ({ local, remote, state }) => (remote !== '' || state === 'ping') && !isServiceConnection({ local }),
    )
    .flatMap(({ pid, fd, local, remote, state }) => [
      `${outerPids.get(pid) ?? 0}:${fd}${STATE_SUFFIXES[state] ?? ''}`,
      local,
      remote,
    ]);
  if (args.length > 0) await agent.files.run(['connect', ...args]);
}
