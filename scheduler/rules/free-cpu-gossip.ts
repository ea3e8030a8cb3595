// Sends short, immediate gossip messages when this node gains or loses its last free CPU. Because idle nodes
// announce themselves, other schedulers find them without searching (as in the Join-Idle-Queue algorithm).
import { withChanges, buildSelfEntry, type SchedulerState } from '../state/state';
import { selectEntries } from '../load-exchange/load-table';
import { withoutDecisions, type Step } from '../state/step-outcome';
import { choosePeers, pickDistinct, type Rng } from '../load-exchange/gossip-peers';
import { projectLocalRunnable } from './cluster-view';

/**
 * A node that announced a free CPU counts as busy once one more thread would exceed its CPU count by this
 * much. A busy node counts as free only at the smaller excess `policy.noiseRunnable`. The gap between the two
 * thresholds is hysteresis, which keeps the announcements from flapping.
 */
const BUSY_THRESHOLD = 0.5;

/** Sends this node's load report to several peers if the availability of a free CPU has changed. */
export function announceFreeCpu(state: SchedulerState, now: number, rng: Rng): Step {
  const {
    localLoad: { sample },
    config: { policy, gossip },
    announcedFreeCpu,
  } = state;
  if (sample === undefined || state.switches.quiet) return withoutDecisions(state);
  const excess = projectLocalRunnable(state) + 1 - sample.cpus;
  const isFree = excess <= policy.noiseRunnable || (excess < BUSY_THRESHOLD && announcedFreeCpu === true);
  if (isFree === announcedFreeCpu || now - state.lastUrgentAtMs < gossip.urgentSpacingMs)
    return withoutDecisions(state);
  const next = withChanges(state, { announcedFreeCpu: isFree, lastUrgentAtMs: now });
  const urgentConfig = { ...gossip, windowSize: gossip.urgentWindow };
  const to = announcedFreeCpu === undefined ? [] : chooseGossipPeers(state, gossip.urgentFanout, rng);
  if (to.length === 0) return withoutDecisions(next);
  return {
    state: next,
    decisions: [
      {
        kind: 'gossip',
        to,
        entries: selectEntries(state.loadTable, buildSelfEntry(state), now, urgentConfig),
        wantsReply: false,
      },
    ],
  };
}

/**
 * Picks gossip peers among the nodes with an open stream, or among all members if the agent has sent no
 * `peers` event.
 */
export function chooseGossipPeers(
  { members, changedMembers, peers }: SchedulerState,
  count: number,
  rng: Rng,
): readonly number[] {
  if (peers !== undefined) return pickDistinct(peers, count, rng);
  return choosePeers(
    changedMembers.size === 0 ? members : new Map([...members, ...changedMembers]),
    count,
    rng,
  );
}
