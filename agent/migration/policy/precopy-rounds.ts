// Decides when pre-copy should stop. Pre-copy sends a process tree's memory in rounds while the tree runs,
// and each round sends the pages written since the previous round. The functions are pure; the node that runs
// the tree calls them for migrations and checkpoints. See docs/design/memory-transfer.md.
import { MAX_PRECOPY_MS, PRECOPY_RATIO } from './transfer-mode';
import { formatBytes, formatMs, formatRate } from '../../../scheduler/state/format';

/**
 * A completed pre-copy round. `bytes` is the memory written since the previous round, or all memory in the
 * first round. `intervalMs` is the time since the previous round.
 */
export interface Round {
  readonly bytes: number;
  readonly intervalMs: number;
}

export interface RoundsInput {
  readonly bandwidthBytesPerS: number;
  /** Memory that can be sent within this many ms is left to the final dump. */
  readonly copyWithinMs: number;
  /** Time since the first round began. */
  readonly elapsedMs: number;
}

/**
 * The next step of pre-copy:
 * - `round`: run another round.
 * - `final`: freeze the tree and send the remaining memory.
 * - `give-up`: the rounds do not converge, so another transfer mode is better.
 */
export interface NextRound {
  readonly kind: 'round' | 'final' | 'give-up';
  readonly reason: string;
}

export const MAX_ROUNDS = 6;
/**
 * A round that is larger than this fraction of the previous round counts as not converging. Further rounds
 * are not free, because each round stops the program briefly.
 */
const MAX_SHRINK_RATIO = 0.75;

/** Decides the next step, given the completed rounds in order. */
export function decideNextRound(rounds: readonly Round[], input: RoundsInput): NextRound {
  const last = rounds.at(-1);
  if (last === undefined) return { kind: 'round', reason: 'no round has run yet' };
  const copyMs = (1000 * last.bytes) / input.bandwidthBytesPerS;
  const summary = `round ${rounds.length} sent ${formatBytes(last.bytes)}`;
  if (copyMs <= input.copyWithinMs)
    return { kind: 'final', reason: `${summary} (${formatMs(copyMs)} of transfer)` };
  if (rounds.length >= MAX_ROUNDS)
    return finishOrAbandon(rounds, `${summary}, and the limit of ${MAX_ROUNDS} rounds is reached`);
  if (input.elapsedMs >= MAX_PRECOPY_MS)
    return finishOrAbandon(
      rounds,
      `${summary}, and the time limit is reached after ${formatMs(input.elapsedMs)}`,
    );
  const previous = rounds.at(-2);
  if (previous !== undefined && last.bytes > MAX_SHRINK_RATIO * previous.bytes)
    return finishOrAbandon(rounds, `${summary}, and the rounds are not converging`);
  return { kind: 'round', reason: `${summary} (${formatMs(copyMs)} of transfer)` };
}

// Called when no further round will run. Pre-copy has paid off only if the last round is much smaller than
// the first.
function finishOrAbandon(rounds: readonly Round[], reason: string): NextRound {
  const [first, last] = [rounds[0], rounds.at(-1)];
  const isWorthwhile = first !== undefined && last !== undefined && last.bytes <= PRECOPY_RATIO * first.bytes;
  const rate = dirtyRate(rounds);
  return isWorthwhile
    ? { kind: 'final', reason }
    : {
        kind: 'give-up',
        reason: rate === undefined ? reason : `${reason}: the dirty rate is ${formatRate(rate)}`,
      };
}

/**
 * Returns the rate at which the tree dirties memory, in bytes per second, measured over the last round.
 * Undefined before the second round.
 */
export function dirtyRate(rounds: readonly Round[]): number | undefined {
  const last = rounds.at(-1);
  return rounds.length < 2 || last === undefined || !(last.intervalMs > 0)
    ? undefined
    : (1000 * last.bytes) / last.intervalMs;
}
