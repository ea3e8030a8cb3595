// The agent's clock for measuring how long other nodes have been silent. The clock excludes periods in which
// the agent itself was stalled; awake-time.ts has the rule. Use this clock for no other purpose.
import { tickAwakeTime, startAwakeTime } from './awake-time';

let awake = startAwakeTime(performance.now());

/**
 * Returns the milliseconds for which this agent has been running without a stall, from an arbitrary origin.
 * Must be called about once a second even when no timeout is being checked, because a long interval between
 * calls counts as a stall.
 */
export function awakeMs(): number {
  awake = tickAwakeTime(awake, performance.now());
  return awake.ms;
}
