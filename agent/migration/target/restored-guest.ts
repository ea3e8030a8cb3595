// Inspects and configures a restored process tree on the target node while the tree is still paused. Finds
// the processes' outer PIDs, assigns their cgroups, and identifies their channels (relayed descriptors).
import {
  isGuestRangePid,
  ownerUid,
  refusal,
  type Owner,
  type Refusal,
  type TreeDescription__Output,
} from '../../../proto';
import { Cgroups } from '../../platform/linux/cgroups';
import { channelKey } from '../preflight/plan-descriptors';
import { type ChannelKind } from '../../platform/native/channel';
import { readStatus, type ProcFd } from '../../platform/linux/proc/proc';
import type { ChannelRecord } from '../../platform/daemon/record-store';
import type { UserFiles } from '../../platform/native/user-files';
import type { AgentContext } from '../../context';
import type { ProcessRef } from '../../platform/linux/proc/process-ref';

interface RestoredTree {
  readonly pid: number;
  readonly generation: number;
  readonly description: TreeDescription__Output;
  readonly owner: Owner;
}

type RestoredProcesses = ReadonlyMap<number, ProcessRef>;

function guestCgroup(tree: RestoredTree): string {
  return `guests/${tree.pid}.${tree.generation}`;
}

/** Maps the cluster-wide PIDs to the processes in the cgroup into which CRIU restored the tree. */
export function readRestoredProcesses(cgroups: Cgroups, tree: RestoredTree): Map<number, ProcessRef> {
  const uid = ownerUid(tree.owner);
  const members = cgroups
    .childNames(guestCgroup(tree))
    .flatMap((name) => Cgroups.membersOf(cgroups.path(`${guestCgroup(tree)}/${name}`)));
  return new Map(members.map((member) => [readStatus(member.outerPid)?.nsPids[1] ?? 0, { ...member, uid }]));
}

/**
 * Checks that a user's CRIU has restored exactly the described processes. The user may control that CRIU, and
 * root will signal the described PIDs. Any further process, such as CRIU itself, must have a PID that this
 * node has assigned, so that the process takes no PID away from another tree. Pure.
 *
 * @param restored the result of `readRestoredProcesses`
 * @param node this node's ID
 */
export function checkRestoredPids(
  { pid, description, owner }: RestoredTree,
  restored: RestoredProcesses,
  node: number,
): Refusal | undefined {
  if (owner.kind === 'root') return undefined;
  const described = new Set(description.processes.map((process) => process.pid));
  const isStray = (found: number): boolean =>
    found !== 0 && !described.has(found) && !isGuestRangePid(found, node);
  const differingPid =
    [...described].find((member) => !restored.has(member)) ?? [...restored.keys()].find(isStray);
  return differingPid === undefined ? undefined : refusal('restored-pids-differ', { pid, differingPid });
}

/**
 * Moves each process into the cgroup that encodes its Kerrighed capabilities. CRIU restores all processes
 * into the root process's cgroup, so only processes with different capabilities move.
 */
export function assignCapabilityCgroups(
  cgroups: Cgroups,
  tree: RestoredTree,
  restored: RestoredProcesses,
): void {
  const rootName = tree.description.processes[0]?.capabilities ?? '';
  for (const process of tree.description.processes) {
    const member = restored.get(process.pid);
    if (member === undefined || process.capabilities === rootName) continue;
    Cgroups.tryAdd(cgroups.make(`${guestCgroup(tree)}/${process.capabilities || 'none'}`), member);
  }
}

/**
 * Returns the tree's channels with updated keys. A key is CRIU's name for the underlying pipe, socket,
 * terminal or file (see `channelKey`). The keys change because the shim has created new pipes and terminals.
 */
export async function channelsAfterRestore(
  { files }: Pick<AgentContext, 'files'>,
  tree: RestoredTree,
  restored: RestoredProcesses,
): Promise<ChannelRecord[]> {
  const { channels } = tree.description;
  if (channels.length === 0) return [];
  const descriptors = await readChannelDescriptors(files, channels, restored);
  return channels.map((channel) => {
    const { id, kind, direction, fd, pid, path, shared } = channel;
    const descriptor = descriptors
      .get(restored.get(pid)?.outerPid ?? 0)
      ?.find((candidate) => candidate.fd === fd);
    return {
      id,
      kind,
      direction,
      fd,
      pid,
      path,
      shared,
      key: descriptor === undefined ? '' : channelKey(kind as ChannelKind, descriptor),
    };
  });
}

// Inspects only the channels, because a stat(2) of each of the tree's other files could wait for the home
// node while the tree is frozen. CRIU has just opened the channels, so a failure is unexpected and throws.
async function readChannelDescriptors(
  files: UserFiles,
  channels: TreeDescription__Output['channels'],
  restored: RestoredProcesses,
): Promise<Map<number, readonly ProcFd[]>> {
  const holders = [...new Set(channels.flatMap(({ pid }) => restored.get(pid) ?? []))];
  // Root reopens none of these files, so the credentials do not matter.
  const found = await files.descriptors(
    holders.map((holder) => ({ ...holder, uid: 0 })),
    { onlyFds: [...new Set(channels.map(({ fd }) => fd))] },
  );
  if ('reason' in found) throw new Error(found.reason.message);
  return new Map(holders.map(({ outerPid }, index) => [outerPid, found.open[index] ?? []]));
}
