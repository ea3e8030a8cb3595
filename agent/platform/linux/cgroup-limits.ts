// What a program's cgroups at home allow it to use, to be set for it where it runs. Pure.
import { createHash } from 'node:crypto';
import type { CgroupLimits__Output, SharedLimits__Output } from '../../../proto';

/** None where nothing is said, or 0. */
export type CgroupLimits = Readonly<Partial<CgroupLimits__Output>>;

/** A controller's file with the limit of one cgroup. */
export const LIMIT_FILES = { cpu: 'cpu.max', memory: 'memory.max', pids: 'pids.max' } as const;

export type Controller = keyof typeof LIMIT_FILES;

/** The texts of one cgroup's files; a controller that is not handed out to it has none. */
export type LimitTexts = Readonly<Partial<Record<Controller, string | undefined>>>;

const UNLIMITED = { cpus: 0, memoryBytes: 0, pids: 0 };
const MAX_LEVELS = 8; // of cgroups with limits above each other
const PERIOD_US = 100_000; // the kernel's own
const MIN_QUOTA_US = 1000; // it takes no less

/** What holds for a process in the first of these cgroups, the others being those above it; undefined: nothing. */
export function effectiveLimits(cgroups: readonly LimitTexts[]): CgroupLimits | undefined {
  const minimum = (read: (texts: LimitTexts) => number): number => Math.min(...cgroups.map(read), Infinity);
  const cpus = minimum(({ cpu = '' }) => {
    const [quota, period = ''] = cpu.split(' ');
    return parseLimit(quota) / Number.parseInt(period, 10) || Infinity;
  });
  const found = {
    cpus,
    memoryBytes: minimum(({ memory }) => parseLimit(memory)),
    pids: minimum(({ pids }) => Math.max(1, parseLimit(pids))), // 0 says that there is none
  };
  const limits = Object.entries(found).filter(([, limit]) => Number.isFinite(limit));
  return limits.length === 0 ? undefined : Object.fromEntries(limits);
}

/** The same with whose they are, as all that is in a cgroup uses what that allows together. */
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

/** The limits of each cgroup that has any, from the outermost on; none where nobody says whose they are. */
export function limitLevels({ shared = [] }: CgroupLimits): readonly SharedLimits__Output[] {
  return shared.slice(0, MAX_LEVELS).filter(({ cgroup }) => /^[0-9a-f]{16}$/.test(cgroup));
}

/**
 * The same as texts for the files of the cgroup where it runs. `usedBytes`: what it has there already, which must not
 * have it killed at once.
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

// `max` is no limit, and neither is a file that is not there.
function parseLimit(text = ''): number {
  return /^\d+/.test(text) ? Number.parseInt(text, 10) : Infinity;
}
