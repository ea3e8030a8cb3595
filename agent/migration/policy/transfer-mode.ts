// Which way a unit moves: held until its memory is across, run at once with the memory following, or copied
// ahead while it runs.
import { ok, type MigrationMode, type Result, type RequestedMode } from '../../../proto';
import { refuse } from '../../../proto/errors';
import { formatBytes, formatMs, formatRate } from '../../../scheduler/state/format';

/** What the administrator of the source says about choosing. */
export interface ModePolicy {
  /** What is meant when a request says `auto`. */
  readonly mode: RequestedMode;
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

export interface ModeInput {
  /** Who moves, for a refusal: `65601 (awk)`. */
  readonly subject: string;
  /** What the request says. */
  readonly wanted: RequestedMode;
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
  readonly noPostcopyReason?: string | undefined;
  readonly policy: ModePolicy;
}

export interface ModeChoice {
  readonly mode: MigrationMode;
  /**
   * A sentence without mode and end, such as `1.0 GiB would be frozen for 2.0 s at 512 MiB/s; expected gap:
   * copy 2.1 s, postcopy 60 ms`.
   */
  readonly reason: string;
  /** For how long the program is expected not to run, by each way that is possible here. */
  readonly downtimesMs: Partial<Readonly<Record<MigrationMode, number>>>;
}

/** A move without any memory stops a program about so long: CRIU's two starts, the checks, the messages. */
export const BASE_DOWNTIME_MS = 60;
/**
 * Pre-copy pays when a round leaves at most this part of the one before it: three rounds then leave an
 * eighth.
 */
export const PRECOPY_RATIO = 0.5;
/**
 * A unit whose memory takes longer than this to send, in ms, is not sent ahead: whoever asked for the move
 * waits for it, and the target holds the images.
 */
export const MAX_PRECOPY_MS = 90_000;
const EXPECTED_ROUNDS = 4;
/** What was sent ahead CRIU still has to put in its place while the program is held: that is why memory rather follows. */
const RESTORED_BYTES_PER_S = 1 << 30;
const NO_TRACKING_MESSAGE =
  'the kernel of the source node has no dirty page tracking (available in Linux 6.7 and later)';

/**
 * The way a unit moves. Refuses only what was asked for by name and is not possible here, and says what would
 * be.
 */
export function chooseMode(input: ModeInput): Result<ModeChoice> {
  const { wanted } = input;
  if (wanted !== 'auto') return useRequestedMode(input, wanted);
  const configured = input.policy.mode;
  if (configured === 'auto') return ok(buildChoice(input, ...bestMode(input)));
  const configuredChoice = useRequestedMode(input, configured);
  if (configuredChoice.ok) return configuredChoice;
  // A configuration is for all moves of a node: it must not keep those from moving that it does not suit.
  const [mode, explanation] = bestMode(input);
  return ok(
    buildChoice(
      input,
      mode,
      `the configured mode ${configured} is unavailable: ${whyModeImpossible(input, configured) ?? ''}; ${explanation}`,
    ),
  );
}

function useRequestedMode(input: ModeInput, mode: MigrationMode): Result<ModeChoice> {
  const blocker = whyModeImpossible(input, mode);
  if (blocker !== undefined)
    return refuse('mode-unavailable', {
      subject: input.subject,
      mode,
      blocker,
      alternative: listAlternatives(input, mode),
    });
  if (mode === 'postcopy' && input.lazyBytes === 0)
    return ok(buildChoice(input, 'copy', 'no memory is eligible for postcopy'));
  return ok(
    buildChoice(input, mode, input.wanted === 'auto' ? 'set in the configuration' : 'requested explicitly'),
  );
}

// Why a mode is not possible at all on this pair of nodes.
function whyModeImpossible(input: ModeInput, mode: MigrationMode): string | undefined {
  if (mode === 'precopy' && !input.dirtyTracking) return NO_TRACKING_MESSAGE;
  return mode === 'postcopy' ? input.noPostcopyReason : undefined;
}

function listAlternatives(input: ModeInput, mode: MigrationMode): string {
  return [
    'copy',
    ...(['postcopy', 'precopy'] as const).filter(
      (other) => other !== mode && whyModeImpossible(input, other) === undefined,
    ),
  ].join(' or ');
}

function bestMode(input: ModeInput): [MigrationMode, string] {
  const { lazyBytes, bandwidthBytesPerS, policy } = input;
  if (lazyBytes === 0) return ['copy', 'no memory is eligible for postcopy'];
  const copyMs = transferMs(lazyBytes, bandwidthBytesPerS);
  const copyText = `copying ${formatBytes(lazyBytes)} would take ${formatMs(copyMs)} at ${formatRate(bandwidthBytesPerS)}`;
  if (copyMs <= policy.copyWithinMs) return ['copy', `${copyText}, which is fast enough`];
  const blocker = whyNoPostcopy(input);
  if (blocker === undefined) return ['postcopy', copyText];
  const { copy = 0, precopy = Infinity } = predictDowntimes(input);
  return copyMs <= MAX_PRECOPY_MS && precopy < copy && precopyConverges(input)
    ? ['precopy', `${copyText}, but ${blocker}, ${describeDirtyRate(input)}`]
    : ['copy', `${copyText}, but ${blocker}`];
}

function whyNoPostcopy({ lazyBytes, noPostcopyReason, policy }: ModeInput): string | undefined {
  if (noPostcopyReason !== undefined) return noPostcopyReason;
  if (policy.postcopy === 'never') return 'postcopy is set to "never"';
  return lazyBytes < policy.postcopyMinBytes
    ? `postcopy is used only from ${formatBytes(policy.postcopyMinBytes)}`
    : undefined;
}

/**
 * Whether sending ahead gets anywhere. Unknown counts as yes: the rounds find out, and are given up when they
 * do not shrink.
 */
export function precopyConverges({
  dirtyBytesPerS,
  bandwidthBytesPerS,
}: Pick<ModeInput, 'dirtyBytesPerS' | 'bandwidthBytesPerS'>): boolean {
  return dirtyBytesPerS === undefined || dirtyBytesPerS <= PRECOPY_RATIO * bandwidthBytesPerS;
}

function describeDirtyRate({ dirtyBytesPerS }: ModeInput): string {
  return dirtyBytesPerS === undefined
    ? 'and the dirty rate is not known yet'
    : `and the dirty rate is ${formatRate(dirtyBytesPerS)}`;
}

function buildChoice(input: ModeInput, mode: MigrationMode, explanation: string): ModeChoice {
  const downtimesMs = predictDowntimes(input);
  const downtimes = Object.entries(downtimesMs).map(([name, ms]) => `${name} ${formatMs(ms)}`);
  return { mode, downtimesMs, reason: `${explanation}; expected downtime: ${downtimes.join(', ')}` };
}

/** For how long the program would not run, by each way that is possible. */
export function predictDowntimes(input: ModeInput): Partial<Record<MigrationMode, number>> {
  const { lazyBytes, eagerBytes, bandwidthBytesPerS } = input;
  const minMs = BASE_DOWNTIME_MS + transferMs(eagerBytes, bandwidthBytesPerS);
  return {
    copy: minMs + transferMs(lazyBytes, bandwidthBytesPerS),
    ...(input.noPostcopyReason === undefined && lazyBytes > 0 ? { postcopy: minMs } : {}),
    ...(input.dirtyTracking
      ? {
          precopy:
            minMs +
            transferMs(bytesLeftAfterRounds(input), bandwidthBytesPerS) +
            transferMs(lazyBytes, RESTORED_BYTES_PER_S),
        }
      : {}),
  };
}

// Each round leaves what was written while it was under way, and never more than there is.
function bytesLeftAfterRounds({ lazyBytes, dirtyBytesPerS = 0, bandwidthBytesPerS }: ModeInput): number {
  return lazyBytes * Math.min(1, dirtyBytesPerS / bandwidthBytesPerS) ** EXPECTED_ROUNDS;
}

function transferMs(bytes: number, bytesPerS: number): number {
  return (1000 * bytes) / bytesPerS;
}
