// Reads and compares the attributes that one process can change in another: the nice value, the scheduling
// policy, oom_score_adj and the resource limits. attribute-sync.ts propagates the changes from deputies to guests.
import type { AttributeChanges } from '../../../proto';
import type { ProcessAttributes } from '../../platform/daemon/record-store';
import { readStatText } from '../../platform/linux/proc/exec-locked-entries';
import { attempt, readProcFile } from '../../platform/linux/proc/read-text';
import type { Bits64, ResourceSettings } from '../../platform/wire/control';
import { kernelResources } from '../../platform/native/program-credentials';
import { RESET_ON_FORK } from '../../platform/linux/proc/proc';

const RLIMIT_NOFILE = 7;
const UNLIMITED = -1;
const DEPUTY_DESCRIPTORS = 509; // as in native/guests/deputy/main.c

/** Returns the attributes of a process and its main thread, or undefined if the process has exited. */
export function readAttributes(outerPid: number): ProcessAttributes | undefined {
  const stat = readStatText(outerPid);
  const limits = attempt(() => readProcFile(`/proc/${outerPid}/limits`));
  const oomScoreAdj = attempt(() => readProcFile(`/proc/${outerPid}/oom_score_adj`));
  // An exiting process has an empty list of limits.
  return stat && limits && oomScoreAdj
    ? toAttributes(kernelResources({ stat, limits, oomScoreAdj }))
    : undefined;
}

/** Converts the settings of a launch specification. */
export function toAttributes({ limits = [], policy, ...others }: ResourceSettings): ProcessAttributes {
  const toNumber = ({ low, high }: Bits64): number => {
    const limit = high * 2 ** 32 + low;
    return Number.isSafeInteger(limit) ? limit : UNLIMITED;
  };
  return {
    ...others,
    policy: policy & ~RESET_ON_FORK,
    limits: limits.map(({ soft, hard }) => [toNumber(soft), toNumber(hard)]),
  };
}

/**
 * Returns the attributes that a process will have as a deputy. A deputy raises a low soft limit on open files for
 * its own use, and that change must not reach the guest.
 *
 * @param keptFdCount the number of descriptors that the deputy keeps open for their locks
 */
export function asDeputy(attributes: ProcessAttributes, keptFdCount: number): ProcessAttributes {
  const limits = attributes.limits.map(([soft, hard], resource): [number, number] => [
    resource === RLIMIT_NOFILE ? Math.max(soft, Math.min(hard, DEPUTY_DESCRIPTORS + keptFdCount)) : soft,
    hard,
  ]);
  return { ...attributes, limits };
}

/**
 * Returns the values of `current` that differ from `before`, or undefined if there are none. Pure.
 *
 * @param unconfirmed changes that the guest may or may not have received; their attributes count as different
 */
export function changesBetween(
  before: ProcessAttributes,
  current: ProcessAttributes,
  unconfirmed: AttributeChanges = {},
): AttributeChanges | undefined {
  const { nice, policy, priority, oomScoreAdj } = current;
  const limits = current.limits.flatMap(([soft, hard], resource) => {
    const [softBefore, hardBefore] = before.limits[resource] ?? [soft, hard];
    const sent = unconfirmed.limits?.find((limit) => limit.resource === resource);
    const change = {
      ...((soft !== softBefore || sent?.soft !== undefined) && { soft }),
      ...((hard !== hardBefore || sent?.hard !== undefined) && { hard }),
    };
    return Object.keys(change).length === 0 ? [] : [{ resource, ...change }];
  });
  const isRescheduled = policy !== before.policy || priority !== before.priority;
  const changes = {
    ...((nice !== before.nice || 'nice' in unconfirmed) && { nice }),
    ...((isRescheduled || 'policy' in unconfirmed) && { policy, priority }),
    ...((oomScoreAdj !== before.oomScoreAdj || 'oomScoreAdj' in unconfirmed) && { oomScoreAdj }),
    ...(limits.length > 0 && { limits }),
  };
  return Object.keys(changes).length === 0 ? undefined : changes;
}
