// When the rounds of a pre-copy have done their work, and when they never will.
import { MAX_PRECOPY_MS, PRECOPY_RATIO } from './transfer-mode';
import { formatBytes, formatMs, formatRate } from '../../../scheduler/state/format';

/**
 * What one round found written since the round before it (the first: all there is), and how long before it
 * that round was.
 */
export interface Round {
  readonly bytes: number;
  readonly intervalMs: number;
}

export interface RoundsInput {
  readonly bandwidthBytesPerS: number;
  /** What is across within this time, in ms, is left to the move itself. */
  readonly copyWithinMs: number;
  /** Since the first round began. */
  readonly elapsedMs: number;
}

/**
 * `round`: one more. `final`: the move itself, with what is left. `give-up`: the rounds gain nothing, another
 * way is better.
 */
export interface NextRound {
  readonly kind: 'round' | 'final' | 'give-up';
  readonly reason: string;
}

export const MAX_ROUNDS = 6;
/**
 * A round that leaves more than this part of what the one before it left does not shrink: each costs the
 * program a short stop.
 */
const MAX_SHRINK_RATIO = 0.75;

/** What comes after these rounds. */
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

// Little enough is gained only when much less is left than there was.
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

/** Bytes a second written anew, by the last round that can tell; undefined before the second. */
export function dirtyRate(rounds: readonly Round[]): number | undefined {
  const last = rounds.at(-1);
  return rounds.length < 2 || last === undefined || !(last.intervalMs > 0)
    ? undefined
    : (1000 * last.bytes) / last.intervalMs;
}
