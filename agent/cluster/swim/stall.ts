// When this node itself stood still (starved, stopped, collecting garbage), which a step much later than due
// tells, nobody else is to blame for what was not heard meanwhile.
import { adjustHealthScore, type StepContext } from './step-context';

/**
 * Makes void what a stall has spoilt: own probes and relays, whose answers may still wait to be read, and the
 * time that suspects had to object, of which at least one period is given again. Counts against our health.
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
