// Which way a unit moves: held until its memory is across, run at once with the memory following, or copied
// ahead while it runs.
import { ok, type MoveMode, type Result, type WantedMode } from '../../proto';
import { refuse } from '../../proto/errors';
import { bytesText, msText, rateText } from '../state/quantities';

/** What the administrator of the source says about choosing. */
export interface MovePolicy {
  /** What is meant when a request says `auto`. */
  readonly mode: WantedMode;
  /**
   * `never`: post-copy only when a request or `mode` says so, because meanwhile a program depends on two
   * machines.
   */
  readonly postcopy: 'auto' | 'never';
  /** With less than this a unit is rather held than sent by post-copy; in bytes. */
  readonly postcopyMinBytes: number;
  /** What is across within this time, in ms, is not worth any other way than copying it. */
  readonly copyWithinMs: number;
}

export interface ModeQuestion {
  /** Who moves, for a refusal: `65601 (awk)`. */
  readonly subject: string;
  /** What the request says. */
  readonly wanted: WantedMode;
  /** Memory that could follow later or go ahead. */
  readonly lazyBytes: number;
  /** All the rest: it goes while the unit is held, whatever the mode. */
  readonly eagerBytes: number;
  /** How fast the unit writes to pages it has not written to lately; undefined: never measured. */
  readonly dirtyBytesPerS: number | undefined;
  /** What the way to the target carries. */
  readonly bandwidthBytesPerS: number;
  /** Whether the source's kernel tells which pages were written to. */
  readonly dirtyTracking: boolean;
  /** Why memory cannot follow on this pair of nodes, a sentence without an end; undefined: it can. */
  readonly noPostcopy?: string | undefined;
  readonly policy: MovePolicy;
}

export interface ModeChoice {
  readonly mode: MoveMode;
  /**
   * A sentence without mode and end, such as `1.0 GiB would be frozen for 2.0 s at 512 MiB/s; expected gap:
   * copy 2.1 s, postcopy 60 ms`.
   */
  readonly reason: string;
  /** For how long the program is expected not to run, by each way that is possible here. */
  readonly gapsMs: Partial<Readonly<Record<MoveMode, number>>>;
}

/** A move without any memory stops a program about so long: CRIU's two starts, the checks, the messages. */
export const BASE_GAP_MS = 60;
/**
 * Pre-copy pays when a round leaves at most this part of the one before it: three rounds then leave an
 * eighth.
 */
export const PRECOPY_RATIO = 0.5;
/**
 * A unit whose memory takes longer than this to send, in ms, is not sent ahead: whoever asked for the move
 * waits for it, and the target holds the images.
 */
export const AHEAD_LIMIT_MS = 90_000;
const EXPECTED_ROUNDS = 4;
/** What was sent ahead CRIU still has to put in its place while the program is held: that is why memory rather follows. */
const RESTORED_BYTES_PER_S = 1 << 30;
const NO_TRACKING = 'the kernel of the source does not tell which pages a process writes to (Linux 6.7 does)';

/**
 * The way a unit moves. Refuses only what was asked for by name and is not possible here, and says what would
 * be.
 */
export function chooseMode(question: ModeQuestion): Result<ModeChoice> {
  const { wanted } = question;
  if (wanted !== 'auto') return demandedMode(question, wanted);
  const configured = question.policy.mode;
  if (configured === 'auto') return ok(chosen(question, ...bestMode(question)));
  const obeyed = demandedMode(question, configured);
  if (obeyed.ok) return obeyed;
  // A configuration is for all moves of a node: it must not keep those from moving that it does not suit.
  const [mode, why] = bestMode(question);
  return ok(
    chosen(
      question,
      mode,
      `${configured}, which is configured, is not possible: ${obstacleOf(question, configured) ?? ''}; ${why}`,
    ),
  );
}

function demandedMode(question: ModeQuestion, mode: MoveMode): Result<ModeChoice> {
  const obstacle = obstacleOf(question, mode);
  if (obstacle !== undefined)
    return refuse('mode-unavailable', {
      subject: question.subject,
      mode,
      obstacle,
      alternative: alternative(question, mode),
    });
  if (mode === 'postcopy' && question.lazyBytes === 0)
    return ok(chosen(question, 'copy', 'it has no memory that could follow'));
  return ok(chosen(question, mode, question.wanted === 'auto' ? 'it is configured' : 'it was asked for'));
}

// Why a mode is not possible at all on this pair of nodes.
function obstacleOf(question: ModeQuestion, mode: MoveMode): string | undefined {
  if (mode === 'precopy' && !question.dirtyTracking) return NO_TRACKING;
  return mode === 'postcopy' ? question.noPostcopy : undefined;
}

function alternative(question: ModeQuestion, mode: MoveMode): string {
  return [
    'copy',
    ...(['postcopy', 'precopy'] as const).filter(
      (other) => other !== mode && obstacleOf(question, other) === undefined,
    ),
  ].join(' or ');
}

function bestMode(question: ModeQuestion): [MoveMode, string] {
  const { lazyBytes, bandwidthBytesPerS, policy } = question;
  if (lazyBytes === 0) return ['copy', 'it has no memory that could follow'];
  const heldMs = transferMs(lazyBytes, bandwidthBytesPerS);
  const held = `${bytesText(lazyBytes)} would be frozen for ${msText(heldMs)} at ${rateText(bandwidthBytesPerS)}`;
  if (heldMs <= policy.copyWithinMs) return ['copy', `${held}, which is not worth another way`];
  const obstacle = whyNotFollowing(question);
  if (obstacle === undefined) return ['postcopy', held];
  const { copy = 0, precopy = Infinity } = predictGaps(question);
  return heldMs <= AHEAD_LIMIT_MS && precopy < copy && precopyPays(question)
    ? ['precopy', `${held}, but ${obstacle}, ${writing(question)}`]
    : ['copy', `${held}, but ${obstacle}`];
}

function whyNotFollowing({ lazyBytes, noPostcopy, policy }: ModeQuestion): string | undefined {
  if (noPostcopy !== undefined) return noPostcopy;
  if (policy.postcopy === 'never') return 'postcopy is set to "never"';
  return lazyBytes < policy.postcopyMinBytes
    ? `below ${bytesText(policy.postcopyMinBytes)} it does not follow`
    : undefined;
}

/**
 * Whether sending ahead gets anywhere. Unknown counts as yes: the rounds find out, and are given up when they
 * do not shrink.
 */
export function precopyPays({
  dirtyBytesPerS,
  bandwidthBytesPerS,
}: Pick<ModeQuestion, 'dirtyBytesPerS' | 'bandwidthBytesPerS'>): boolean {
  return dirtyBytesPerS === undefined || dirtyBytesPerS <= PRECOPY_RATIO * bandwidthBytesPerS;
}

function writing({ dirtyBytesPerS }: ModeQuestion): string {
  return dirtyBytesPerS === undefined
    ? 'and how fast it writes will show'
    : `and it writes ${rateText(dirtyBytesPerS)}`;
}

function chosen(question: ModeQuestion, mode: MoveMode, why: string): ModeChoice {
  const gapsMs = predictGaps(question);
  const gaps = Object.entries(gapsMs).map(([name, ms]) => `${name} ${msText(ms)}`);
  return { mode, gapsMs, reason: `${why}; expected gap: ${gaps.join(', ')}` };
}

/** For how long the program would not run, by each way that is possible. */
export function predictGaps(question: ModeQuestion): Partial<Record<MoveMode, number>> {
  const { lazyBytes, eagerBytes, bandwidthBytesPerS } = question;
  const leastMs = BASE_GAP_MS + transferMs(eagerBytes, bandwidthBytesPerS);
  return {
    copy: leastMs + transferMs(lazyBytes, bandwidthBytesPerS),
    ...(question.noPostcopy === undefined && lazyBytes > 0 ? { postcopy: leastMs } : {}),
    ...(question.dirtyTracking
      ? {
          precopy:
            leastMs +
            transferMs(leftByRounds(question), bandwidthBytesPerS) +
            transferMs(lazyBytes, RESTORED_BYTES_PER_S),
        }
      : {}),
  };
}

// Each round leaves what was written while it was under way, and never more than there is.
function leftByRounds({ lazyBytes, dirtyBytesPerS = 0, bandwidthBytesPerS }: ModeQuestion): number {
  return lazyBytes * Math.min(1, dirtyBytesPerS / bandwidthBytesPerS) ** EXPECTED_ROUNDS;
}

function transferMs(bytes: number, bytesPerS: number): number {
  return (1000 * bytes) / bytesPerS;
}
