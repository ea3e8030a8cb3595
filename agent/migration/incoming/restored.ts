// A restored, held body as seen from outside: PIDs of its members on this node, their cgroups, channels and
// files.
import type { UnitDescription__Output } from '../../../proto';
import { Cgroups } from '../../linux/cgroups';
import { channelKey } from '../../preflight/plan-descriptors';
import { type ChannelKind } from '../../native/channel';
import { readStatus, type ProcFd } from '../../linux/proc/proc';
import type { ChannelRecord } from '../../daemon/record-store';
import type { UserFiles } from '../../native/user-files';
import type { Machine } from '../../units/machine';

interface Restored {
  readonly pid: number;
  readonly incarnation: number;
  readonly description: UnitDescription__Output;
}

function bodyCgroup(unit: Restored): string {
  return `bodies/${unit.pid}.${unit.incarnation}`;
}

/** Outer PID of every member, by cluster PID, from the cgroup CRIU restored into. */
export function hostPidsOf(cgroups: Cgroups, unit: Restored): Map<number, number> {
  const found = new Map<number, number>();
  for (const name of cgroups.names(bodyCgroup(unit))) {
    for (const hostPid of Cgroups.members(cgroups.path(`${bodyCgroup(unit)}/${name}`))) {
      found.set(readStatus(hostPid)?.nsPids[1] ?? 0, hostPid);
    }
  }
  return found;
}

/** CRIU puts all members into the root's capability cgroup; those with sets of their own go into theirs. */
export function placeMembers(cgroups: Cgroups, unit: Restored): void {
  const hostPids = hostPidsOf(cgroups, unit);
  const rootName = unit.description.members[0]?.capabilities ?? '';
  for (const member of unit.description.members) {
    const hostPid = hostPids.get(member.pid);
    if (hostPid === undefined || member.capabilities === rootName) continue;
    Cgroups.add(cgroups.make(`${bodyCgroup(unit)}/${member.capabilities || 'none'}`), hostPid);
  }
}

/** The channels with the names their ends have now: the shim made new pipes and terminals. */
export async function channelsAfterRestore(
  { cgroups, files }: Pick<Machine, 'cgroups' | 'files'>,
  unit: Restored,
): Promise<ChannelRecord[]> {
  const { channels } = unit.description;
  if (channels.length === 0) return [];
  const hostPids = hostPidsOf(cgroups, unit);
  const held = await heldBy(files, [...hostPids.values()]);
  return channels.map((channel) => {
    const { id, kind, direction, fd, pid, path, shared } = channel;
    const open = held.get(hostPids.get(pid) ?? 0)?.find((candidate) => candidate.fd === fd);
    return {
      id,
      kind,
      direction,
      fd,
      pid,
      path,
      shared,
      key: open === undefined ? '' : channelKey(kind as ChannelKind, open),
    };
  });
}

// What cannot be looked at here could not have been restored.
async function heldBy(
  files: UserFiles,
  hostPids: readonly number[],
): Promise<Map<number, readonly ProcFd[]>> {
  const found = await files.descriptors(hostPids);
  if ('reason' in found) throw new Error(found.reason.sentence);
  return new Map(hostPids.map((hostPid, at) => [hostPid, found.open[at] ?? []]));
}
