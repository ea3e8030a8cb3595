// Empties a temporary cgroup of a migration or checkpoint. A temporary cgroup lies above the user's delegated cgroup,
// so a process left behind would escape the user's limits.
import { Cgroups } from '../../platform/linux/cgroups';

/**
 * Moves every process of the cgroup `path` back to the cgroup `origin`. May leave `path` frozen. Kills a
 * process if no level of the original, delegated cgroup accepts the process.
 *
 * @returns false if a process was killed
 * @throws if an original cgroup outside any delegated cgroup refuses a process
 */
export async function returnToOrigin(
  cgroups: Pick<Cgroups, 'returnTo'>,
  path: string,
  origin: string,
): Promise<boolean> {
  const returnMembers = (): boolean =>
    Cgroups.membersOf(path).filter((member) => !cgroups.returnTo(origin, member)).length === 0;
  returnMembers();
  if (Cgroups.pidsIn(path).length === 0) return true;
  // A running process may have forked meanwhile. The first round avoids a freeze, which interrupts system calls.
  await Cgroups.freeze(path).catch(() => undefined); // only a process asleep in the kernel fails to freeze
  if (returnMembers()) return true;
  await Cgroups.kill(path);
  return false;
}
