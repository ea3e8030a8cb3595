// The terminals a unit has to itself, and whose controlling terminals they are: the shim of a target must
// know before CRIU makes the first process (krg-ctty.so). Pure.
import type { Terminals } from '../../proto';
import { refusal, type Refusal } from '../../proto/errors';
import type { ChannelPlan, HeldFd } from '../native/channel';
import type { NodeProcess } from '../linux/process-table';
import { terminalIndex } from '../linux/terminal';

const THE_CHANNEL = -1;
const MOST_BETWEEN = 31; // CRIU looks no further for the one it wants

/**
 * What a unit has of terminals that CRIU alone would not bring back as they were; null when that is nothing.
 */
export function unitTerminals(
  members: readonly NodeProcess[],
  held: readonly HeldFd[],
  channels: readonly ChannelPlan[],
): Terminals | null {
  const own = ownTerminals(held);
  const leaders = members.flatMap((member) => leaderOf(member, own, channels));
  if (own.size === 0 && leaders.length === 0) return null;
  const led = new Set(
    members.filter(({ pid }) => leaders.some((leader) => leader.pid === pid)).map(({ hostPid }) => hostPid),
  );
  const detached = members
    .filter(({ hostPid, stat }) => led.has(stat.session) && !led.has(hostPid) && stat.ttyNr === 0)
    .map(({ pid }) => pid);
  return {
    own: [...own].sort(([one], [other]) => one - other).map(([index, path]) => ({ index, path })),
    holders: holdersOf(held),
    leaders,
    detached,
  };
}

function ownTerminals(held: readonly HeldFd[]): Map<number, string> {
  return new Map(held.filter(({ fd }) => fd.ttyIndex >= 0).map(({ fd }) => [fd.ttyIndex, fd.link]));
}

function holdersOf(held: readonly HeldFd[]): { pid: number; index: number }[] {
  const all = new Map(
    held
      .filter(({ fd }) => fd.ttyIndex >= 0)
      .map(({ pid, fd }) => [`${pid} ${fd.ttyIndex}`, { pid, index: fd.ttyIndex }]),
  );
  return [...all.values()].sort((one, other) => one.index - other.index || one.pid - other.pid);
}

function leaderOf(
  { pid, hostPid, stat }: NodeProcess,
  own: ReadonlyMap<number, string>,
  channels: readonly ChannelPlan[],
): { pid: number; index: number }[] {
  const index = terminalIndex(stat.ttyNr);
  if (stat.session !== hostPid || index < 0) return [];
  if (own.has(index)) return [{ pid, index }];
  const isChannel = channels.some(
    ({ kind, key }) => kind === 'tty' && key.startsWith(`tty[${stat.ttyNr.toString(16)}:`),
  );
  return isChannel ? [{ pid, index: THE_CHANNEL }] : [];
}

/** Why a unit with these terminals of its own cannot move; undefined when it can. */
export function terminalsReason(
  held: readonly HeldFd[],
  members: readonly NodeProcess[],
): Refusal | undefined {
  const holders = holdersOf(held);
  // CRIU would have the leader open the master, as the first of those that have to do with it
  for (const { pid, hostPid, stat } of members) {
    const index = stat.session === hostPid ? terminalIndex(stat.ttyNr) : -1;
    const [first] = holders.filter((holder) => holder.index === index);
    if (index >= 0 && first !== undefined && pid < first.pid)
      return refusal('pty-master-in-later-process', { pid, index, holder: first.pid });
  }
  for (const { pid, index } of holders) {
    const far = holders.find((other) => other.pid === pid && other.index - index > MOST_BETWEEN);
    if (far !== undefined)
      return refusal('pty-numbers-too-far-apart', { pid, index, otherIndex: far.index, limit: MOST_BETWEEN });
  }
  return undefined;
}
