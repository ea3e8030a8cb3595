// Limits how deeply cgroups can be nested on the node. The kernel needs quadratic time for the path in
// /proc/PID/cgroup: 25 ms at 2000 levels, with machine-wide locks held. The agent reads that file for every process,
// so a user with a delegated cgroup could otherwise stall the agent with a few hundred sleeping processes.
import type { Logger } from '../daemon/log';
import { readCgroupFile, writeCgroupFile } from './cgroup-files';
import { findCgroup2Mount } from './proc/proc';

/** Far above the depth of containers inside containers. */
const MAX_CGROUP_DEPTH = 64;

/** Sets `cgroup.max.depth` of the root cgroup, unless the administrator has set a value. Logs a failure. */
export function limitCgroupDepth(log: Logger): void {
  const root = findCgroup2Mount() ?? '';
  try {
    if (readCgroupFile(root, 'cgroup.max.depth') === 'max\n')
      writeCgroupFile(root, 'cgroup.max.depth', String(MAX_CGROUP_DEPTH));
  } catch (error) {
    log.warn(
      { error: String(error) },
      'cannot limit the depth of cgroups; a user with a delegated cgroup can stall the agent',
    );
  }
}
