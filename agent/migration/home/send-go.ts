// After a commit: the target is told to let the body run, again until it has heard or the user must be
// answered.
import type { UnitRef } from '../../../proto';
import type { ClusterAgent } from '../../membership/cluster-agent';
import type { ClusterNode } from '../../cluster/member-names';
import { outcomeOf } from '../../cluster/peer-client';

const GO_PATIENCE_MS = 5_000; // then the user hears that it moved, and the target finds out by itself
const GO_PAUSE_MS = 300;

/** False when it has not answered. */
export async function sendGo(
  agent: ClusterAgent,
  node: ClusterNode,
  unit: Required<UnitRef>,
): Promise<boolean> {
  for (const untilMs = performance.now() + GO_PATIENCE_MS; performance.now() < untilMs;) {
    const refusal = outcomeOf(await agent.peers.ask(node.id, 'Go', unit, untilMs - performance.now()));
    if (refusal === undefined) return true;
    agent.log.warn({ pid: unit.pid, refusal }, 'go was not heard');
    if (refusal.kind === 'not-found') return true; // it died while it was held: joining the relay will tell
    await new Promise((resolve) => setTimeout(resolve, GO_PAUSE_MS));
  }
  return false;
}
