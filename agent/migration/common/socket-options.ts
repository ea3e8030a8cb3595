// Options that a program has set of its sockets and that CRIU forgets.
import type { TreeDescription__Output } from '../../../proto';
import type { TreeFacts } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';

type SocketOptions = TreeDescription__Output['socketOptions'];

/** Of a frozen unit: those that are not as usual. */
export async function readSocketOptions(
  { files }: Pick<AgentContext, 'files'>,
  { processes, internetSockets }: Pick<TreeFacts, 'processes' | 'internetSockets'>,
): Promise<SocketOptions> {
  const outerPids = new Map(processes.map(({ pid, outerPid }) => [pid, outerPid]));
  const sockets = internetSockets.map(({ pid, fd: { fd } }) => ({
    pid,
    outerPid: outerPids.get(pid) ?? 0,
    fd,
  }));
  const reported = await files.socketOptions(sockets);
  return sockets
    .map(({ pid, fd }, index) => ({ pid, fd, options: reported[index] ?? '' }))
    .filter(({ options }) => options !== '');
}

/** Sets them where it has come. `hostPids`: of the members, by cluster PID. */
export async function setSocketOptions(
  { files }: Pick<AgentContext, 'files'>,
  socketOptions: SocketOptions,
  outerPids: ReadonlyMap<number, number>,
): Promise<void> {
  const args = socketOptions.flatMap(({ pid, fd, options }) => [`${outerPids.get(pid) ?? 0}:${fd}`, options]);
  if (args.length > 0) await files.run(['options', ...args]);
}
