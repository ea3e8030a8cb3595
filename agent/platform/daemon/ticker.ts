// Runs the periodic tasks of the agent from a single timer, because a wakeup costs more than most of the
// tasks do. Each agent picks a random phase within the second, so that the nodes do not fire simultaneously.
import { afterDowntimes, hasDowntime, MAX_POSTPONEMENT_MS } from './downtime';
import type { Logger } from './log';

const IDLE_INTERVAL_MS = 1000;
const PHASE_MS = Math.random() * IDLE_INTERVAL_MS;
const TIMER_SLACK_MS = 1; // how early a timer may fire

interface Loop {
  dueMs: number;
  /** The period from which `dueMs` was computed. */
  scheduledPeriodMs: number;
  readonly periodMs: () => number;
  readonly tick: () => Promise<void>;
}

const loops = new Set<Loop>();
let timer: NodeJS.Timeout | undefined;

/**
 * Returns the delay until the next tick of the given interval and phase. A timer can fire slightly early or
 * late, so the delay is at least half an interval, which prevents a double tick.
 */
export function msUntilNextTick(nowMs: number, intervalMs: number, phaseMs: number): number {
  const passedMs = (nowMs - phaseMs) % intervalMs;
  const remainingMs = intervalMs - (passedMs < 0 ? passedMs + intervalMs : passedMs);
  return remainingMs < intervalMs / 2 ? remainingMs + intervalMs : remainingMs;
}

/**
 * Runs `work` every `intervalMs`, skips a tick while the previous run is unfinished, and logs exceptions.
 * While `isActive` returns false, the task runs at most once a second, which is enough to notice renewed
 * activity. If the task itself notices the activity, the next tick already follows the short interval.
 * A task whose interval is `MAX_POSTPONEMENT_MS` or more waits for the downtime of a migration (downtime.ts).
 *
 * @returns a function that stops the task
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
      if (intervalMs >= MAX_POSTPONEMENT_MS && hasDowntime()) await afterDowntimes();
      if (loops.has(loop)) await work();
    } catch (error) {
      log.error({ error: String(error) }, 'periodic task failed');
    } finally {
      busy = false;
    }
    if (loops.has(loop)) hasten(loop, performance.now());
  };
  const loop: Loop = {
    dueMs: 0,
    scheduledPeriodMs: intervalMs,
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
  loop.scheduledPeriodMs = loop.periodMs();
  loop.dueMs = nowMs + msUntilNextTick(nowMs, loop.scheduledPeriodMs, PHASE_MS);
}

function hasten(loop: Loop, nowMs: number): void {
  const periodMs = loop.periodMs();
  if (periodMs >= loop.scheduledPeriodMs) return;
  schedule(loop, nowMs);
  armTimer();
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

// Event loop iterations until a message is sent: one writes a reply, one reads the reply if this agent called
// itself, and two more send the follow-up call.
const ROUNDS_TO_SEND = 4;

/**
 * Yields to the event loop until the RPC calls and replies that were just issued have been sent. Call this
 * function before work that blocks the event loop for milliseconds, such as starting a program.
 */
export async function yieldToSend(): Promise<void> {
  for (let round = 0; round < ROUNDS_TO_SEND; round++) await new Promise((resolve) => setImmediate(resolve));
}
