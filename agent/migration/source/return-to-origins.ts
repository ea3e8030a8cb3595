// Empties a temporary cgroup of a migration or checkpoint. Such a cgroup lies above a user's delegated cgroup, so a
// process that stayed there would escape the limits of the delegated cgroup.
import { Cgroups } from '../../platform/linux/cgroups';

/**
 * Moves every process of the cgroup `path` back to its origin, and leaves that cgroup in any freeze state. Kills the
 * processes that cannot return, because the owner of a delegated cgroup has made all of its levels unusable.
 *
 * @param originOf returns the directory of the cgroup that a process came from
 * @returns false if a process was killed
 * @throws if a cgroup that no user controls refuses a process
 */
export async function returnToOrigins(
  cgroups: Pick<Cgroups, 'returnTo'>,
  path: string,
  originOf: (outerPid: number) => string,
): Promise<boolean> {
  const returnMembers = (): boolean =>
    Cgroups.membersOf(path).filter((member) => !cgroups.returnTo(originOf(member.outerPid), member))
      .length === 0;
  returnMembers();
  if (Cgroups.pidsIn(path).length === 0) return true;
  // A running process may have forked meanwhile. A freeze is the second choice, because it interrupts system calls.
  await Cgroups.freeze(path).catch(() => undefined); // a process that does not freeze is asleep in the kernel
  if (returnMembers()) return true;
  await Cgroups.kill(path);
  return false;
}
