// A node that becomes idle, or busy, tells some others at once, in short messages: idle nodes that announce
// themselves are found without a search (Join-Idle-Queue).
import { withChanges, buildSelfEntry, type SchedulerState } from '../state/state';
import { selectEntries } from '../load-exchange/load-table';
import { withoutDecisions, type Step } from '../state/step-outcome';
import { choosePeers, pickDistinct, type Rng } from '../load-exchange/gossip-peers';
import { projectLocalRunnable } from './cluster-view';

/**
 * Tasks above a free CPU's from which on a node counts as busy: between this and the noise nothing is said,
 * or two words would alternate.
 */
const BUSY_THRESHOLD = 0.5;

/** Tells others whether a CPU is free here, if that has changed. */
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

/** Whom to gossip with: nodes with open streams if the agent told which, else any member. */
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
