// How a unit of this node goes to another: the figures that agent/migration/policy/transfer-mode.ts asks for, from
// /proc, from earlier transfers and from CRIU.
import type { Result, RequestedMode } from '../../../proto';
import { chooseMode, type ModeChoice, type ModeInput, type ModePolicy } from '../policy/transfer-mode';
import type { AgentContext } from '../../context';
import type { Config } from '../../platform/config/config';
import { readStatus } from '../../platform/linux/proc/proc';
import { sandboxOf } from '../trees/tree-sandbox';
import type { NodeProcess } from '../../platform/linux/process-table';

type Dependencies = Pick<
  AgentContext,
  'bandwidth' | 'cgroups' | 'config' | 'criuFeatures' | 'dirtyRates' | 'guests'
>;

/** A unit that is to move, as far as the choice of its way goes. */
export interface MigrationCandidate {
  readonly root: NodeProcess;
  readonly processes: readonly NodeProcess[];
  readonly target: number;
  readonly wanted: RequestedMode;
  /** Why memory cannot come after its images, as the target has said; empty: it can. */
  readonly noPostcopyReason: string;
  /** Some of its files are for its user alone, and so CRIU has his rights. */
  readonly hasRestrictedFiles: boolean;
}

/** The way it takes. May be asked while the unit runs: `memory` is an estimate then. */
export function chooseModeFor(
  agent: Dependencies,
  candidate: MigrationCandidate,
  memory = estimateMemory(candidate.processes),
): Result<ModeChoice> {
  return chooseMode(buildModeInput(agent, candidate, memory));
}

/** The way it takes after pre-copy was tried in vain, and why it was. */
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
  const fallback = chooseMode({ ...input, wanted: 'auto', policy, dirtyTracking: false });
  if (!fallback.ok) throw new Error(fallback.error.message); // only what is asked for by name is refused
  return { ...fallback.value, reason: `precopy was aborted: ${precopyFailure}; ${fallback.value.reason}` };
}

function buildModeInput(
  agent: Dependencies,
  { root, target, wanted, noPostcopyReason, hasRestrictedFiles }: MigrationCandidate,
  memory: TreeMemory,
): ModeInput {
  return {
    subject: `${root.pid} (${root.stat.comm})`,
    wanted,
    ...memory,
    policy: modePolicyFromConfig(agent.config),
    bandwidthBytesPerS: agent.bandwidth.estimateFor(target),
    dirtyBytesPerS: agent.dirtyRates.estimateFor(root),
    dirtyTracking:
      agent.criuFeatures.canPrecopy && !hasRestrictedFiles && sandboxOf(agent, root) === undefined,
    noPostcopyReason: noPostcopyReason === '' ? undefined : noPostcopyReason,
  };
}

/** What the administrator has written into [migration]. */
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
 * By what the kernel counts: memory no file backs could follow, shared memory goes while the unit is held.
 */
export function estimateMemory(processes: readonly NodeProcess[]): TreeMemory {
  const statuses = processes.map((process) => readStatus(process.outerPid));
  return {
    lazyBytes: statuses.reduce((sum, status) => sum + (status?.anonymousBytes ?? 0), 0),
    eagerBytes: statuses.reduce((sum, status) => sum + (status?.sharedBytes ?? 0), 0),
  };
}
