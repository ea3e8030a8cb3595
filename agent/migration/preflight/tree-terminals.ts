// Describes the ptys inside a process tree, and the sessions that have them as controlling terminals. The
// shim, the tree's parent on the target node, needs this description for the preload library krg-ctty.so
// before CRIU creates the first process. Part of the preflight. No I/O.
import type { Terminals } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import type { ChannelPlan, ProcessFd } from '../../platform/native/channel';
import type { ProcFd } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { terminalIndex } from '../../platform/linux/terminal';

const CHANNEL_TERMINAL_INDEX = -1;
const MAX_PTY_INDEX_GAP = 31; // CRIU searches no further for a given pty index
const UNRESTORABLE_STATES: Readonly<Record<NonNullable<ProcFd['terminalState']>, string>> = {
  QUEUE_FULL: 'more than 3 KiB of unread data',
  SLAVE_CLOSED: 'a closed slave side',
  UNREAD_PACKET: 'unread data in packet mode',
};

/**
 * Returns the terminal state that CRIU would not restore correctly without help, or null if there is none.
 */
export function describeTerminals(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
  channels: readonly ChannelPlan[],
): Terminals | null {
  const masters = findPtyMasters(descriptors);
  const sessionLeaders = processes.flatMap((process) => leaderOf(process, masters, channels));
  if (masters.size === 0 && sessionLeaders.length === 0) return null;
  const leaderOuterPids = new Set(
    processes
      .filter(({ pid }) => sessionLeaders.some((leader) => leader.pid === pid))
      .map(({ outerPid }) => outerPid),
  );
  const detached = processes
    .filter(
      ({ outerPid, stat }) =>
        leaderOuterPids.has(stat.session) && !leaderOuterPids.has(outerPid) && stat.ttyNr === 0,
    )
    .map(({ pid }) => pid);
  return {
    internal: [...masters].sort(([a], [b]) => a - b).map(([index, path]) => ({ index, path })),
    masterHolders: holdersOf(descriptors),
    sessionLeaders,
    detached,
  };
}

function findPtyMasters(descriptors: readonly ProcessFd[]): Map<number, string> {
  return new Map(descriptors.filter(({ fd }) => fd.ttyIndex >= 0).map(({ fd }) => [fd.ttyIndex, fd.link]));
}

function holdersOf(descriptors: readonly ProcessFd[]): { pid: number; index: number }[] {
  const all = new Map(
    descriptors
      .filter(({ fd }) => fd.ttyIndex >= 0)
      .map(({ pid, fd }) => [`${pid} ${fd.ttyIndex}`, { pid, index: fd.ttyIndex }]),
  );
  return [...all.values()].sort((a, b) => a.index - b.index || a.pid - b.pid);
}

function leaderOf(
  { pid, outerPid, stat }: NodeProcess,
  masters: ReadonlyMap<number, string>,
  channels: readonly ChannelPlan[],
): { pid: number; index: number }[] {
  const index = terminalIndex(stat.ttyNr);
  if (stat.session !== outerPid || index < 0) return [];
  if (masters.has(index)) return [{ pid, index }];
  const isChannel = channels.some(
    ({ kind, key }) => kind === 'tty' && key.startsWith(`tty[${stat.ttyNr.toString(16)}:`),
  );
  return isChannel ? [{ pid, index: CHANNEL_TERMINAL_INDEX }] : [];
}

/** Returns a refusal if CRIU could not restore the tree's own ptys, and undefined otherwise. */
export function terminalsReason(
  descriptors: readonly ProcessFd[],
  processes: readonly NodeProcess[],
): Refusal | undefined {
  const holders = holdersOf(descriptors);
  // CRIU opens the master in the first process that uses the pty. That process must not be a session leader
  // that does not hold the master.
  for (const { pid, outerPid, stat } of processes) {
    const index = stat.session === outerPid ? terminalIndex(stat.ttyNr) : -1;
    const [first] = holders.filter((holder) => holder.index === index);
    if (index >= 0 && first !== undefined && pid < first.pid)
      return refusal('pty-master-in-later-process', { pid, index, holder: first.pid });
  }
  for (const { pid, index } of holders) {
    const distant = holders.find((other) => other.pid === pid && other.index - index > MAX_PTY_INDEX_GAP);
    if (distant !== undefined)
      return refusal('pty-numbers-too-far-apart', {
        pid,
        index,
        otherIndex: distant.index,
        limit: MAX_PTY_INDEX_GAP,
      });
  }
  return stateReason(descriptors);
}

// A relayed terminal stays on its node, together with its unread input.
function stateReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  const masters = findPtyMasters(descriptors);
  for (const { pid, fd } of descriptors)
    if (fd.terminalState !== undefined && (fd.ttyIndex >= 0 || masters.has(terminalIndex(fd.rdev))))
      return refusal('terminal-not-migratable', {
        pid,
        fd: fd.fd,
        state: UNRESTORABLE_STATES[fd.terminalState],
      });
  return undefined;
}
