// Periodic work by one timer for all loops of the agent, at a moment of the second that each node draws by
// chance. Waking up costs more than most of the work, and nodes do not fire together.
import type { Logger } from './log';

const IDLE_INTERVAL_MS = 1000;
const PHASE_MS = Math.random() * IDLE_INTERVAL_MS;
const TIMER_SLACK_MS = 1; // by which a timer may fire

interface Loop {
  dueMs: number;
  readonly periodMs: () => number;
  readonly tick: () => Promise<void>;
}

const loops = new Set<Loop>();
let timer: NodeJS.Timeout | undefined;

/**
 * Milliseconds until the next tick of this period. A timer may fire a little early or late: half a period at
 * least passes between two ticks.
 */
export function msUntilNextTick(nowMs: number, intervalMs: number, phaseMs: number): number {
  const passedMs = (nowMs - phaseMs) % intervalMs;
  const remainingMs = intervalMs - (passedMs < 0 ? passedMs + intervalMs : passedMs);
  return remainingMs < intervalMs / 2 ? remainingMs + intervalMs : remainingMs;
}

/**
 * Does `work` every `intervalMs`, never twice at once; what it throws is logged. While it is not `needed` it is
 * done once a second, or as seldom as it ever is, and notices when it is needed again. Returns what stops it.
 */
export function every(
  intervalMs: number,
  log: Logger,
  work: () => void | Promise<void>,
  isActive: () => boolean = () => true,
): () => void {
  let busy = false;
  const tick = async (): Promise<void> => {
    if (busy) return;
    busy = true;
    try {
      await work();
    } catch (error) {
      log.error({ error: String(error) }, 'periodic task failed');
    } finally {
      busy = false;
    }
  };
  const loop: Loop = {
    dueMs: 0,
    tick,
    periodMs: () => (isActive() ? intervalMs : Math.max(intervalMs, IDLE_INTERVAL_MS)),
  };
  schedule(loop, performance.now());
  loops.add(loop);
  armTimer();
  return () => {
    loops.delete(loop);
    armTimer();
  };
}

function schedule(loop: Loop, nowMs: number): void {
  loop.dueMs = nowMs + msUntilNextTick(nowMs, loop.periodMs(), PHASE_MS);
}

function armTimer(): void {
  clearTimeout(timer);
  if (loops.size === 0) return;
  const soonestMs = [...loops].reduce((soonest, { dueMs }) => Math.min(soonest, dueMs), Infinity);
  timer = setTimeout(runDueLoops, Math.max(1, Math.ceil(soonestMs - performance.now())));
}

function runDueLoops(): void {
  const nowMs = performance.now();
  const due = [...loops].filter(({ dueMs }) => dueMs <= nowMs + TIMER_SLACK_MS);
  for (const loop of due) schedule(loop, nowMs);
  armTimer();
  for (const { tick } of due) void tick();
}

// Letting the event loop turn before something is done that would hold it up.

// one writes a reply, one reads it where caller and called are one agent, two more send what it calls next
const ROUNDS_TO_SEND = 4;

/**
 * Resolves when what has just been called or answered is on its way: for work that holds the event loop up
 * for milliseconds, as starting a program does.
 */
export async function yieldToSend(): Promise<void> {
  for (let round = 0; round < ROUNDS_TO_SEND; round++) await new Promise((resolve) => setImmediate(resolve));
}
