// Handles stalls of the local agent, such as CPU starvation, SIGSTOP or garbage collection, in the SWIM
// failure detector. A step that runs much later than its due time reveals a stall. Other nodes must not be
// suspected for messages that this node failed to read during the stall.
import { adjustHealthScore, type StepContext } from './step-context';

/**
 * If this node has stalled, discards its open direct and indirect probes, whose acks may still be unread.
 * Also extends each suspicion by the length of the stall, leaving the suspect at least one probe interval to
 * refute, and worsens the local health score.
 */
export function compensateForStall(context: StepContext): void {
  const { draft, now } = context;
  const { config } = draft;
  const lateMs = now - draft.dueMs;
  const hasStarted = draft.probeAtMs !== -Infinity;
  if (!hasStarted || lateMs <= config.stallToleranceMs) return;
  adjustHealthScore(context, 1);
  draft.probes = [];
  draft.relays = [];
  draft.suspicions = draft.suspicions.map((suspicion) => ({
    ...suspicion,
    finalPingSent: false,
    sinceMs: suspicion.sinceMs + lateMs,
    deadAtMs: Math.max(suspicion.deadAtMs + lateMs, now + config.probeIntervalMs),
  }));
  draft.probeAtMs = Math.max(draft.probeAtMs, now);
}
