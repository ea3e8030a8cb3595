// Leaves out of gossip what is said of runs of agents that cannot have begun yet. Whoever could name the last
// number there is would have the last word about any node, also after his own was removed. Pure.
import type { GossipMessage__Output } from '../../../proto';

// clocks that show local time for UTC differ by less
const MAX_CLOCK_SKEW_S = 86_400;

/** `nowS`: Unix time, by which agents number their runs (daemon/epoch.ts). */
export function dropFutureEpochs(message: GossipMessage__Output, nowS: number): GossipMessage__Output {
  const isPlausible = ({ epoch }: { readonly epoch: number }): boolean => epoch <= nowS + MAX_CLOCK_SKEW_S;
  const { facts, swim, window } = message;
  return {
    ...message,
    facts: facts.filter(isPlausible),
    swim: swim.map((swimMessage) => ({ ...swimMessage, rumors: swimMessage.rumors.filter(isPlausible) })),
    window: window === null ? null : { ...window, reports: window.reports.filter(isPlausible) },
  };
}
