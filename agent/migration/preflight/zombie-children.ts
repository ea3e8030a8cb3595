// Checks whether the statuses of a tree's zombies can be restored. Only a real core dump sets WCOREDUMP, so a
// restored zombie would lack that flag.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { hasDumpedCore } from '../../platform/linux/proc/zombies';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';

/** Returns a refusal if the process has an unreaped child that dumped core. */
export function coreDumpReason({ pid, outerPid }: NodeProcess, table: ProcessTable): Refusal | undefined {
  const child = table
    .childrenOf(outerPid)
    .find((other) => other.stat.state === 'Z' && hasDumpedCore(other.outerPid));
  return child && refusal('zombie-dumped-core', { pid, child: child.pid });
}
