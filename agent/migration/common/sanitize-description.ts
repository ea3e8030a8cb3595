// What a host says of a program that it was sent (cluster/member-names.ts), made such that root can act by it: whoever
// sits at that machine may have written it.
import type { TreeDescription__Output } from '../../../proto';
import { decodeSets } from '../../../proto/capability-cgroup';

const PTY_MASTER_PATTERN = /^\/dev\/(pts\/)?ptmx$/; // where terminals are made

/** `known`: what the program's home knows itself. */
export function sanitizeDescription(
  reported: TreeDescription__Output,
  { user, limits }: Pick<TreeDescription__Output, 'user' | 'limits'>,
): TreeDescription__Output {
  const processes = reported.processes.map((process) => ({
    ...process,
    uid: user?.uid ?? process.uid,
    capabilities: decodeSets(process.capabilities) === undefined ? '' : process.capabilities,
  }));
  const ownTerminals = reported.terminals?.internal.filter(({ path }) => PTY_MASTER_PATTERN.test(path)) ?? [];
  const terminals = reported.terminals && { ...reported.terminals, internal: ownTerminals };
  return { ...reported, processes, terminals, user, limits, sandbox: null, homefsObstacle: '' };
}
