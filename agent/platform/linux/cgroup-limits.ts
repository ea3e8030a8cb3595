// Converts cgroup limits (CPU, memory and PIDs) between the kernel's file formats and krg's messages. A
// process's limits on its home node, where it started, are reapplied on each node to which the process
// migrates. Does no I/O; cgroups.ts reads and writes the files.
import { createHash } from 'node:crypto';
import type { CgroupLimits__Output, SharedLimits__Output } from '../../../proto';

/** An absent or zero value means no limit. */
export type CgroupLimits = Readonly<Partial<CgroupLimits__Output>>;

/** The file that holds each controller's limit. */
export const LIMIT_FILES = { cpu: 'cpu.max', memory: 'memory.max', pids: 'pids.max' } as const;

export type Controller = keyof typeof LIMIT_FILES;

/** The contents of one cgroup's limit files. A controller that is not enabled for the cgroup has no entry. */
export type LimitTexts = Readonly<Partial<Record<Controller, string | undefined>>>;

const UNLIMITED = { cpus: 0, memoryBytes: 0, pids: 0 };
const MAX_LEVELS = 8; // maximum depth of nested cgroups with limits
const PERIOD_US = 100_000; // the kernel's default cpu.max period
const MIN_QUOTA_US = 1000; // the smallest quota that the kernel accepts

/** Returns the strictest limits of a cgroup and its ancestors, or undefined if nothing is limited. */
export function effectiveLimits(cgroups: readonly LimitTexts[]): CgroupLimits | undefined {
  const minimum = (read: (texts: LimitTexts) => number): number => Math.min(...cgroups.map(read), Infinity);
  const cpus = minimum(({ cpu = '' }) => {
    const [quota, period = ''] = cpu.split(' ');
    return parseLimit(quota) / Number.parseInt(period, 10) || Infinity;
  });
  const found = {
    cpus,
    memoryBytes: minimum(({ memory }) => parseLimit(memory)),
    pids: minimum(({ pids }) => Math.max(1, parseLimit(pids))), // at least 1, because 0 would mean no limit
  };
  const limits = Object.entries(found).filter(([, limit]) => Number.isFinite(limit));
  return limits.length === 0 ? undefined : Object.fromEntries(limits);
}

/**
 * Returns the effective limits of a cgroup, given the cgroup and its ancestors from the innermost outward.
 * `shared` additionally lists each cgroup that sets a limit, outermost first and identified by a hash of its
 * path. The remote node needs that list because all processes in a cgroup share its limits.
 */
export function sharedLimits(
  cgroups: readonly (LimitTexts & { readonly path: string })[],
): CgroupLimits__Output | undefined {
  const effective = effectiveLimits(cgroups);
  if (effective === undefined) return undefined;
  const shared = cgroups.flatMap((cgroup, at) => {
    if (effectiveLimits([cgroup]) === undefined) return [];
    const name = createHash('sha256').update(cgroup.path).digest('hex').slice(0, 16);
    return { ...UNLIMITED, ...effectiveLimits(cgroups.slice(at)), cgroup: name };
  });
  return { ...UNLIMITED, ...effective, shared: shared.reverse() };
}

/**
 * Returns the valid entries of `shared`, outermost first. The result is empty if the limits do not identify
 * their cgroups.
 */
export function limitLevels({ shared = [] }: CgroupLimits): readonly SharedLimits__Output[] {
  return shared.slice(0, MAX_LEVELS).filter(({ cgroup }) => /^[0-9a-f]{16}$/.test(cgroup));
}

/**
 * Formats limits for the cgroup files on the node where the process runs. The memory limit is at least
 * `usedBytes`, the current usage, so that setting the limit does not trigger the OOM killer.
 */
export function limitTexts(
  { cpus = 0, memoryBytes = 0, pids = 0 }: CgroupLimits,
  usedBytes: number,
): Readonly<Partial<Record<Controller, string>>> {
  return {
    ...(cpus > 0 ? { cpu: `${Math.max(MIN_QUOTA_US, Math.round(cpus * PERIOD_US))} ${PERIOD_US}` } : {}),
    ...(memoryBytes > 0 ? { memory: String(Math.max(memoryBytes, usedBytes)) } : {}),
    ...(pids > 0 ? { pids: String(pids) } : {}),
  };
}

// Both `max` and a missing file mean no limit.
function parseLimit(text = ''): number {
  return /^\d+/.test(text) ? Number.parseInt(text, 10) : Infinity;
}
