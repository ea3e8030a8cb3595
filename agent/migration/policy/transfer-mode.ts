// Chooses how a migration transfers a process tree's memory. The functions are pure and run on the source
// node. See docs/design/memory-transfer.md.
//
// - `copy`: the tree stays frozen until all memory has arrived.
// - `postcopy`: the tree resumes on the target immediately, and the memory follows.
// - `precopy`: the memory is sent in rounds while the tree still runs on the source.
import { ok, type MigrationMode, type Result, type RequestedMode } from '../../../proto';
import { refuse } from '../../../proto/errors';
import { formatBytes, formatMs, formatRate } from '../../../scheduler/state/format';

/** The source node's configuration for choosing a mode. */
export interface ModePolicy {
  /** The mode to use when a request specifies `auto`. */
  readonly mode: RequestedMode;
  /**
   * With `never`, post-copy is used only if the request or `mode` names it. During post-copy, a program
   * depends on two machines.
   */
  readonly postcopy: 'auto' | 'never';
  /** Minimum `lazyBytes` for post-copy to be chosen automatically. */
  readonly postcopyMinBytes: number;
  /** Memory that can be sent within this many ms is simply copied, because no other mode is worthwhile. */
  readonly copyWithinMs: number;
}

export interface ModeInput {
  /** The process, as named in a refusal message: `65601 (awk)`. */
  readonly subject: string;
  /** The mode that the request specifies. */
  readonly wanted: RequestedMode;
  /** Memory that pre-copy or post-copy could transfer while the tree runs. */
  readonly lazyBytes: number;
  /** All other memory, which is transferred during the downtime in every mode. */
  readonly eagerBytes: number;
  /** The rate at which the tree dirties clean pages, or undefined if never measured. */
  readonly dirtyBytesPerS: number | undefined;
  /** Estimated throughput from the source to the target. */
  readonly bandwidthBytesPerS: number;
  /** Why pre-copy is impossible for this tree, without a final period. Undefined if pre-copy is possible. */
  readonly noPrecopyReason: string | undefined;
  /**
   * Why post-copy is impossible for this migration, without a final period. Undefined if post-copy is
   * possible.
   */
  readonly noPostcopyReason?: string | undefined;
  readonly policy: ModePolicy;
}

export interface ModeChoice {
  readonly mode: MigrationMode;
  /**
   * Human-readable explanation of the choice, followed by the expected downtime of each possible mode. The
   * text has no final period and does not start with the chosen mode.
   */
  readonly reason: string;
  /** Expected downtime of each mode that is possible between these nodes. */
  readonly downtimesMs: Partial<Readonly<Record<MigrationMode, number>>>;
}

/**
 * Approximate downtime of a migration with no memory to transfer: two CRIU startups, the checks and the
 * messages.
 */
export const BASE_DOWNTIME_MS = 60;
/**
 * Pre-copy pays off if each round is at most this fraction of the previous round. Three rounds then leave an
 * eighth of the memory.
 */
export const PRECOPY_RATIO = 0.5;
/**
 * Time limit for pre-copy. Pre-copy is not chosen automatically if sending the memory once would take longer,
 * because the caller waits for the migration and the target must store the images meanwhile.
 */
export const MAX_PRECOPY_MS = 90_000;
const EXPECTED_ROUNDS = 4;
/**
 * Rate at which CRIU loads pre-copied pages into the restored process. Loading counts as downtime, which is
 * why post-copy is preferred.
 */
const RESTORED_BYTES_PER_S = 1 << 30;

/**
 * Chooses the transfer mode for a migration.
 *
 * @returns the refusal `mode-unavailable`, which lists the alternatives, only if the request names a mode
 *   that is impossible between these nodes
 */
export function chooseMode(input: ModeInput): Result<ModeChoice> {
  const { wanted } = input;
  if (wanted !== 'auto') return useRequestedMode(input, wanted);
  const configured = input.policy.mode;
  if (configured === 'auto') return ok(buildChoice(input, ...bestMode(input)));
  const configuredChoice = useRequestedMode(input, configured);
  if (configuredChoice.ok) return configuredChoice;
  // The configured mode applies to all of a node's migrations. If that mode is impossible for this migration,
  // fall back instead of refusing.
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

// Returns why a mode is impossible between these two nodes, or undefined if the mode is possible.
function whyModeImpossible(input: ModeInput, mode: MigrationMode): string | undefined {
  if (mode === 'precopy') return input.noPrecopyReason;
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
 * Returns whether the dirty rate is low enough for the pre-copy rounds to shrink. An unknown rate counts as
 * low enough, because the rounds measure the rate and are abandoned if they do not shrink.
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

/** Returns the expected downtime in ms of each mode that is possible between these nodes. */
export function predictDowntimes(input: ModeInput): Partial<Record<MigrationMode, number>> {
  const { lazyBytes, eagerBytes, bandwidthBytesPerS } = input;
  const minMs = BASE_DOWNTIME_MS + transferMs(eagerBytes, bandwidthBytesPerS);
  return {
    copy: minMs + transferMs(lazyBytes, bandwidthBytesPerS),
    ...(input.noPostcopyReason === undefined && lazyBytes > 0 ? { postcopy: minMs } : {}),
    ...(input.noPrecopyReason === undefined
      ? {
          precopy:
            minMs +
            transferMs(bytesLeftAfterRounds(input), bandwidthBytesPerS) +
            transferMs(lazyBytes, RESTORED_BYTES_PER_S),
        }
      : {}),
  };
}

// Each round leaves the memory that was dirtied during that round, but never more than the total.
function bytesLeftAfterRounds({ lazyBytes, dirtyBytesPerS = 0, bandwidthBytesPerS }: ModeInput): number {
  return lazyBytes * Math.min(1, dirtyBytesPerS / bandwidthBytesPerS) ** EXPECTED_ROUNDS;
}

function transferMs(bytes: number, bytesPerS: number): number {
  return (1000 * bytes) / bytesPerS;
}
