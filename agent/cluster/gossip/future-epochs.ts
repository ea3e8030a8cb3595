// Drops gossip entries whose epoch lies implausibly far in the future. An epoch numbers the runs of an agent,
// and the entry with the higher epoch always wins. Without this filter, one start with a wrong clock would
// override the state of that node for years.
import type { GossipMessage__Output } from '../../../proto';

// One day, which exceeds the error of a clock that is set to local time instead of UTC.
const MAX_CLOCK_SKEW_S = 86_400;

/**
 * Returns the message without the node facts (see load-reports.ts), SWIM rumors and load reports that have a
 * future epoch.
 *
 * @param nowS the current Unix time in seconds, from which agents derive epochs
 *   (agent/platform/daemon/epoch.ts)
 */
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
