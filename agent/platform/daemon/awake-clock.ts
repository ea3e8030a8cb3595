// The agent's clock for how long others have been silent: agent/platform/daemon/awake-time.ts with the time of this
// process. Nothing else is to be timed by it.
import { tickAwakeTime, startAwakeTime } from './awake-time';

let awake = startAwakeTime(performance.now());

/**
 * Milliseconds this agent was awake, from any beginning. To be called every second or so, also by whoever has
 * nothing to judge.
 */
export function awakeMs(): number {
  awake = tickAwakeTime(awake, performance.now());
  return awake.ms;
}
