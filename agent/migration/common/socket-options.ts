// Preserves the socket options that CRIU does not restore. The source node reads the options from the frozen
// process tree, and the target node sets them again after the restore.
import type { TreeDescription__Output } from '../../../proto';
import type { TreeFacts } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';
import type { ProcessRef } from '../../platform/linux/proc/process-ref';
import { formatDescriptorArg } from './socket-argument';

type SocketOptions = TreeDescription__Output['socketOptions'];

/** Reads the options of a frozen tree's Internet sockets. Omits sockets that have only default values. */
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
  const args = socketOptions.flatMap(({ pid, fd, options }) => [
    formatDescriptorArg(holders.get(pid), fd),
    options,
  ]);
  if (args.length > 0) await files.run(['options', ...args]);
}
