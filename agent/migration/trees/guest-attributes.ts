// Applies the changes of a deputy's attributes (attribute-sync.ts) to the guest, on the node that runs the guest.
// A change never grants more than a migration would. The node's journal names each change that was not applied.
import type { AttributeChanges, Outcome, TreeRef__Output } from '../../../proto';
import { failure, refusal } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import type { GuestRecord } from '../../platform/daemon/record-store';
import { whyNotIdle } from '../../platform/linux/idle-priority';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { AttributeChange, TargetResult } from '../../platform/wire/control';
import { setAttributes } from '../../platform/native/procctl';
import { enclosingGuestOf } from './nested-trees';

export type GuestDependencies = Pick<
  AgentContext,
  'cgroups' | 'guests' | 'journal' | 'nativeDirectory' | 'table'
>;

export interface FrozenProcesses {
  containsProcess(process: { pid: number; outerPid: number }): boolean;
}

const HELPER_TIMEOUT_MS = 2_000;
/** The options of prlimit(1), in the order of the RLIMIT_* numbers. */
const LIMIT_NAMES =
  'cpu fsize data stack core rss nproc nofile memlock as locks sigpending msgqueue nice rtprio rttime'.split(
    ' ',
  );

/** The change of one attribute. */
interface Change {
  readonly name: string;
  readonly message: AttributeChange;
  /** With such a value, the guest could escape the idle priority on a workstation. */
  readonly isRealTime: boolean;
}

/**
 * Handles a ChangeAttributes request from the home node of a guest. A refusal means that the home node should
 * retry. A change that is not permitted is final, and causes no refusal.
 */
export async function changeGuestAttributes(
  agent: GuestDependencies,
  frozen: FrozenProcesses,
  { tree, pid, changes }: { tree: TreeRef__Output | null; pid: number; changes: AttributeChanges | null },
): Promise<Outcome> {
  const guest = tree === null ? undefined : agent.guests.get(tree.pid);
  agent.table.refreshChanged();
  const found = agent.table.byPid(pid);
  if (
    guest === undefined ||
    guest.record.generation !== tree?.generation ||
    found?.kind !== 'guest' ||
    enclosingGuestOf(agent, found) !== guest
  )
    return { refusal: refusal('guest-not-found', { pid }) };
  // A restore rejects images whose hard limits are higher than those that the source reads during the dump.
  if (hasLimits(changes) && frozen.containsProcess({ pid, outerPid: found.outerPid }))
    return { refusal: refusal('migration-in-progress', { pid }) };
  return applyChanges(agent, guest.record, found, listChanges(changes ?? {}));
}

function hasLimits(changes: AttributeChanges | null): boolean {
  return (changes?.limits ?? []).length > 0;
}

async function applyChanges(
  agent: GuestDependencies,
  record: GuestRecord,
  { pid, outerPid, stat }: NodeProcess,
  requested: readonly Change[],
): Promise<Outcome> {
  const { user } = record;
  if (user === undefined) return { refusal: refusal('owner-unknown') };
  const isIdle = agent.cgroups.isIdleGuest(`guests/${record.pid}.${record.generation}`);
  const allowed = requested.filter(({ isRealTime }) => !(isRealTime && isIdle));
  const process = { outerPid, startTicks: stat.startTicks, uid: user.uid };
  const request = { process, gid: user.gid, changes: allowed.map(({ message }) => message) };
  let results: readonly TargetResult[];
  try {
    results = await setAttributes(agent.nativeDirectory, request, HELPER_TIMEOUT_MS);
  } catch (error) {
    return { refusal: failure('krg-procctl failed', error) };
  }
  const denied = requested
    .filter((change) => results[allowed.indexOf(change)]?.error !== 0)
    .map(({ name }) => name);
  if (denied.length > 0)
    agent.journal.add(
      'note',
      `${pid} (${stat.comm}) may not have these new values of its deputy: ${denied.join(', ')}`,
      { pid },
    );
  return {};
}

function listChanges({ nice, policy, priority = 0, oomScoreAdj, limits = [] }: AttributeChanges): Change[] {
  const changes = limits.map(({ resource = 0, soft, hard }): Change => {
    const hardLimits = LIMIT_NAMES.map((_, other) => (other === resource ? Number(hard ?? 0) : 0));
    return {
      name: `${LIMIT_NAMES[resource]} limit`,
      message: {
        limit: {
          resource,
          ...(soft === undefined ? {} : { soft: Number(soft) }),
          ...(hard === undefined ? {} : { hard: Number(hard) }),
        },
      },
      isRealTime: whyNotIdle(hardLimits, []) !== undefined,
    };
  });
  if (policy !== undefined) {
    const isRealTime = whyNotIdle([], [policy]) !== undefined;
    const message = { policy: { policy, priority } };
    changes.push({ name: 'scheduling policy', message, isRealTime });
  }
  if (nice !== undefined) changes.push({ name: 'nice value', message: { nice }, isRealTime: false });
  if (oomScoreAdj !== undefined) {
    const message = { oomScoreAdj };
    changes.push({ name: 'oom_score_adj', message, isRealTime: false });
  }
  return changes;
}
