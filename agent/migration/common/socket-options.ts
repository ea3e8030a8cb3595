// Preserves the socket options that CRIU does not restore. The source node reads the options from the frozen
// process tree, and the target node sets them again after the restore.
import type { TreeDescription__Output } from '../../../proto';
import type { TreeFacts } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';
import { toOwner } from '../../platform/linux/proc/credentials';
import { NO_PROCESS, processRefs, type ProcessRef } from '../../platform/linux/proc/process-ref';
import type { SocketOption } from '../../platform/wire/control';
import { expectedDescriptor } from './handed-sockets';

type SocketOptions = TreeDescription__Output['socketOptions'];

/** Reads the options of a frozen tree's Internet and Unix sockets. Omits sockets that have only default values. */
export async function readSocketOptions(
  { files }: Pick<AgentContext, 'files'>,
  {
    processes,
    internetSockets,
    unixSockets,
    user,
  }: Pick<TreeFacts, 'processes' | 'internetSockets' | 'unixSockets' | 'user'>,
): Promise<SocketOptions> {
  const refs = processRefs(processes, toOwner(user));
  const sockets = [...internetSockets, ...unixSockets].map(({ pid, fd: { fd } }) => ({
    pid,
    ...(refs.get(pid) ?? NO_PROCESS),
    fd,
  }));
  const reported = await files.socketOptions(sockets);
  return sockets
    .map(({ pid, fd }, index) => ({ pid, fd, options: reported[index] ?? '' }))
    .filter(({ options }) => options !== '');
}

/**
 * Sets the options on the sockets of a restored tree.
 *
 * @param holders the restored processes by cluster-wide PID
 */
export async function setSocketOptions(
  { files }: Pick<AgentContext, 'files'>,
  socketOptions: SocketOptions,
  holders: ReadonlyMap<number, ProcessRef>,
): Promise<void> {
  const sockets = socketOptions.map(({ pid, fd, options }) => ({
    descriptor: expectedDescriptor(holders.get(pid), fd),
    options: parseOptions(options),
  }));
  if (sockets.length > 0) await files.run('options', { sockets });
}

// A tree's description lists the options as "LEVEL.NAME=VALUE,...". Ignores the text after a malformed option.
function parseOptions(text: string): SocketOption[] {
  return Array.from(text.matchAll(/(\d+)\.(\d+)=(-?\d+),?/gy), ([, level, name, value]) => ({
    level: Number(level),
    name: Number(name),
    value: Number(value),
  }));
}
