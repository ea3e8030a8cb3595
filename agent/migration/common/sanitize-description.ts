// Sanitizes a process tree's description that comes from an untrusted node (see
// agent/cluster/rpc/member-names.ts). The agent acts on the description as root, and anybody with access to
// the untrusted machine could have forged the contents.
import type { TreeDescription__Output } from '../../../proto';
import { decodeSets } from '../../../proto/capability-cgroup';

const PTY_MASTER_PATTERN = /^\/dev\/(pts\/)?ptmx$/; // the devices that create pseudoterminals

/**
 * Returns a copy of `reported` in which the user and the cgroup limits are replaced by the home node's own
 * values, given in the second argument. Also drops capability sets that cannot be decoded, pty masters with
 * an unexpected path, any claim to a sandbox, and any reported reason why homefs may not serve the tree.
 */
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
