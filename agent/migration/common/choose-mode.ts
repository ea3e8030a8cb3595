// Chooses how the memory of a process tree is transferred in a migration: copy, pre-copy or post-copy. Runs
// on the source node. This module gathers the inputs from /proc, from earlier transfers and from CRIU's
// features; the decision itself is in agent/migration/policy/transfer-mode.ts.
import type { Result, RequestedMode } from '../../../proto';
import { chooseMode, type ModeChoice, type ModeInput, type ModePolicy } from '../policy/transfer-mode';
import type { AgentContext } from '../../context';
import type { Config } from '../../platform/config/config';
import { readStatus } from '../../platform/linux/proc/proc';
import { sandboxOf } from '../trees/tree-sandbox';
import type { NodeProcess } from '../../platform/linux/process-table';

type Dependencies = Pick<
  AgentContext,
  'bandwidth' | 'cgroups' | 'config' | 'criuFeatures' | 'dirtyRates' | 'guests' | 'peers'
>;

/** The facts about a pending migration that determine its transfer mode. */
export interface MigrationCandidate {
  readonly root: NodeProcess;
  readonly processes: readonly NodeProcess[];
  readonly target: number;
  readonly wanted: RequestedMode;
  /** Whether the user has accepted the risks of the migration, with `migrate --force`. */
  readonly force?: boolean;
  /** Why the target cannot do post-copy, as reported by the target. Empty if post-copy is possible. */
  readonly noPostcopyReason: string;
  /** Whether the images must contain all memory, because they become a checkpoint (departure-images.ts). */
  readonly isJobLeavingHome: boolean;
  /** Whether the tree is already frozen, because the node is short of memory. */
  readonly isHeld?: boolean;
}

const DEPARTURE_REASON = 'a job that leaves its home node is checkpointed in the same freeze';

/** Returns why no memory may be sent after the images, or undefined if post-copy is possible. */
export function whyNoPostcopy({
  isJobLeavingHome,
  noPostcopyReason,
}: MigrationCandidate): string | undefined {
  if (isJobLeavingHome) return DEPARTURE_REASON;
  return noPostcopyReason === '' ? undefined : noPostcopyReason;
}

// krg-pages cannot always order the mremap(2) calls of different threads. The memory may still follow the images
// while the tree is paused.
function whyPostcopyUnsafe({ processes, wanted, force }: MigrationCandidate): string | undefined {
  const isForced = wanted === 'postcopy' && force === true;
  return !isForced && processes.some(({ stat }) => stat.threads > 1)
    ? 'postcopy can corrupt the memory of a process with several threads'
    : undefined;
}

/**
 * Replaces post-copy with stop-and-copy if the frozen tree has started a thread since the mode was chosen, or if
 * the inspection of the frozen tree has given a `noPostcopyReason`.
 */
export function confirmMode(
  frozen: MigrationCandidate,
  choice: ModeChoice,
  noPostcopyReason?: string,
): ModeChoice {
  const reason = choice.mode === 'postcopy' ? (whyPostcopyUnsafe(frozen) ?? noPostcopyReason) : undefined;
  return reason === undefined ? choice : { ...choice, mode: 'copy', reason };
}

function whyNoPrecopy(
  agent: Dependencies,
  { root, isJobLeavingHome, isHeld }: MigrationCandidate,
): string | undefined {
  if (isHeld === true) return 'the process is frozen, because its node is short of memory';
  if (!agent.criuFeatures.canPrecopy(root.uid === 0))
    return 'the kernel of the source node has no dirty page tracking (available in Linux 6.7 and later)';
  if (isJobLeavingHome) return DEPARTURE_REASON;
  return sandboxOf(agent, root) === undefined ? undefined : 'pre-copy does not work inside a sandbox';
}

/**
 * Chooses the transfer mode for a migration. May be called while the tree still runs, in which case `memory`
 * is an estimate.
 *
 * @returns the mode and the reason for the choice, or a refusal if an explicitly requested mode is impossible
 */
export function chooseModeFor(
  agent: Dependencies,
  candidate: MigrationCandidate,
  memory = estimateMemory(candidate.processes),
): Result<ModeChoice> {
  return chooseMode(buildModeInput(agent, candidate, memory));
}

/**
 * Chooses another transfer mode after pre-copy was abandoned. The returned reason includes `precopyFailure`.
 */
export function chooseFallbackMode(
  agent: Dependencies,
  candidate: MigrationCandidate,
  precopyFailure: string,
): ModeChoice {
  const input = buildModeInput(agent, candidate, estimateMemory(candidate.processes));
  const policy: ModePolicy = {
    ...input.policy,
    mode: input.policy.mode === 'precopy' ? 'auto' : input.policy.mode,
  };
  const fallback = chooseMode({ ...input, wanted: 'auto', policy, noPrecopyReason: precopyFailure });
  // Unreachable: only an explicitly requested mode can be refused.
  if (!fallback.ok) throw new Error(fallback.error.message);
  return { ...fallback.value, reason: `precopy was aborted: ${precopyFailure}; ${fallback.value.reason}` };
}

function buildModeInput(agent: Dependencies, candidate: MigrationCandidate, memory: TreeMemory): ModeInput {
  const { root, target, wanted } = candidate;
  return {
    subject: `${root.pid} (${root.stat.comm})`,
    wanted,
    ...memory,
    policy: modePolicyFromConfig(agent.config),
    bandwidthBytesPerS: agent.bandwidth.estimateFor(target),
    dirtyBytesPerS: agent.dirtyRates.estimateFor(root),
    noPrecopyReason: whyNoPrecopy(agent, candidate),
    noPostcopyReason: whyNoPostcopy(candidate) ?? whyPostcopyUnsafe(candidate),
  };
}

/** Converts the `[migration]` table of krg.toml to a transfer mode policy. */
export function modePolicyFromConfig({ migration }: Pick<Config, 'migration'>): ModePolicy {
  return {
    mode: migration.mode,
    postcopy: migration.postcopy,
    postcopyMinBytes: migration.postcopy_min_mib * (1 << 20),
    copyWithinMs: migration.copy_within_ms,
  };
}

export interface TreeMemory {
  readonly lazyBytes: number;
  readonly eagerBytes: number;
}

/**
 * Estimates the memory to transfer from the kernel's counters in /proc/PID/status. Anonymous memory counts as
 * lazy, because post-copy can send such pages after the tree has resumed. Shared memory counts as eager,
 * because it must be sent during the downtime.
 */
export function estimateMemory(processes: readonly NodeProcess[]): TreeMemory {
  const statuses = processes.map((process) => readStatus(process.outerPid));
  return {
    lazyBytes: statuses.reduce((sum, status) => sum + (status?.anonymousBytes ?? 0), 0),
    eagerBytes: statuses.reduce((sum, status) => sum + (status?.sharedBytes ?? 0), 0),
  };
}
