// Propagates renice(1), chrt(1), prlimit(1) and writes to oom_score_adj from deputies to guests. A guest is a
// migrated process, and its deputy replaces the guest on the home node. The kernel sends no notification, so the
// home node polls, and compares each deputy with the baseline in the tree's record. Only the differences are
// sent, so the values that a guest sets for itself are left alone. guest-attributes.ts applies the changes.
import { getPriority } from 'node:os';
import { ownerUid, type AttributeChanges } from '../../../proto';
import type { AgentContext } from '../../context';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import type { ProcessAttributes } from '../../platform/daemon/record-store';
import { attempt } from '../../platform/linux/proc/proc';
import { isUnchanged } from '../../platform/linux/proc/process-ref';
import { changeGuestAttributes, type FrozenProcesses, type GuestDependencies } from './guest-attributes';
import { changesBetween, readAttributes } from './process-attributes';
import type { RemoteTree } from './remote-tree';

type Dependencies = GuestDependencies & Pick<AgentContext, 'log' | 'peers' | 'remoteTrees'>;

const RPC_TIMEOUT_MS = 3_000;
/**
 * Each poll compares the nice value of every deputy, at about 2 microseconds per deputy. The other attributes
 * cost about 200 microseconds, so the deputies take turns. A larger value means less delay and more idle load.
 */
export const FULL_CHECKS_PER_POLL = 50;
const UID_COUNT = 2 ** 32;

/** Sends the changes of the deputies' attributes to the nodes that run the guests. */
export class AttributeSync {
  /** The changes that may or may not have reached a guest, by PID. The next poll sends those attributes again. */
  private readonly unconfirmed = new WeakMap<RemoteTree, Map<number, AttributeChanges>>();
  /** The trees that wait for their turn in `queues`, with the PIDs whose deputies have changed. */
  private readonly waiting = new Map<
    RemoteTree,
    { readonly pids: Set<number>; readonly sent: Promise<void> }
  >();
  /** One request at a time per node and user, so that a user or a silent node delays nobody else. */
  private readonly queues = new KeyedMutex();
  private nextFullCheck = 0;

  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenProcesses,
  ) {}

  /**
   * Checks the deputies, and waits for a limited time until their changes are applied. A failed call is retried
   * by a later poll.
   */
  async poll(): Promise<void> {
    const sends = new Set<Promise<void>>();
    let index = 0;
    for (const tree of this.agent.remoteTrees.all()) {
      for (const pid of tree.record.pids) {
        const turn = index++ - this.nextFullCheck;
        if (this.hasChanged(tree, pid, turn >= 0 && turn < FULL_CHECKS_PER_POLL))
          sends.add(this.enqueue(tree, pid));
      }
    }
    this.nextFullCheck += FULL_CHECKS_PER_POLL;
    if (this.nextFullCheck >= index) this.nextFullCheck = 0;
    if (sends.size > 0) await settlesWithin(Promise.all(sends), RPC_TIMEOUT_MS);
  }

  // A deputy has the attributes of its baseline only once it accepts connections; see `asDeputy`.
  private hasChanged(tree: RemoteTree, pid: number, isFullCheck: boolean): boolean {
    const baseline = tree.record.attributes?.[pid];
    if (baseline === undefined || tree.record.suspension !== undefined || !tree.hasDeputy(pid)) return false;
    if (this.unconfirmed.get(tree)?.has(pid) === true) return true;
    const outerPid = tree.recordedOuterPid(pid);
    if (!isFullCheck) return (attempt(() => getPriority(outerPid)) ?? baseline.nice) !== baseline.nice;
    return changesBetween(baseline, readAttributes(outerPid) ?? baseline) !== undefined;
  }

  private enqueue(tree: RemoteTree, pid: number): Promise<void> {
    let entry = this.waiting.get(tree);
    if (entry === undefined) {
      const { node, owner } = tree.record;
      const pids = new Set<number>();
      const sent = this.queues
        .runExclusive(node * UID_COUNT + (owner === undefined ? 0 : ownerUid(owner)), () => {
          this.waiting.delete(tree);
          return this.syncTree(tree, pids);
        })
        .catch((error: unknown) =>
          this.agent.log.error({ pid, error: String(error) }, 'attribute sync failed'),
        );
      this.waiting.set(tree, (entry = { pids, sent }));
    }
    entry.pids.add(pid);
    return entry.sent;
  }

  private async syncTree(tree: RemoteTree, pids: ReadonlySet<number>): Promise<void> {
    const unconfirmed = this.unconfirmed.get(tree) ?? new Map<number, AttributeChanges>();
    this.unconfirmed.set(tree, unconfirmed);
    const confirmed: Record<number, ProcessAttributes> = {};
    for (const pid of pids) {
      const [baseline, current] = [tree.record.attributes?.[pid], readDeputyAttributes(tree, pid)];
      const changes = baseline && current && changesBetween(baseline, current, unconfirmed.get(pid));
      if (current === undefined || changes === undefined) continue;
      unconfirmed.set(pid, changes);
      if (!(await this.send(tree, pid, changes))) continue;
      unconfirmed.delete(pid);
      confirmed[pid] = current;
    }
    if (Object.keys(confirmed).length === 0) return;
    // After a crash, the next agent may compare a deputy with an older baseline, and then repeats the changes.
    const attributes = { ...tree.record.attributes, ...confirmed };
    this.agent.remoteTrees.update(tree, { ...tree.record, attributes });
  }

  // Returns false if the changes must be sent again. During a migration, the source may apply the changes to a
  // copy that has already been dumped. Limits wait for the end of the migration, because the restore rejects
  // images with higher hard limits than the source has read during the dump.
  private async send(tree: RemoteTree, processPid: number, changes: AttributeChanges): Promise<boolean> {
    const { peers, remoteTrees } = this.agent;
    const { pid, generation, node } = tree.record;
    const wasMigrating = remoteTrees.locate(pid).migrating;
    const request = {
      tree: { pid, generation, migrationId: 0 },
      pid: processPid,
      changes: wasMigrating ? { ...changes, limits: [] } : changes,
    };
    if (node === peers.self.id) {
      if ((await changeGuestAttributes(this.agent, this.frozen, request)).refusal !== undefined) return false;
    } else {
      const answer = await peers.call(node, 'ChangeAttributes', request, RPC_TIMEOUT_MS);
      if (!answer.ok || answer.value.refusal !== null) return false;
    }
    return !wasMigrating && tree.record.generation === generation && !remoteTrees.locate(pid).migrating;
  }
}

// The user controls the deputy, and could make it execute a setuid program that grants itself a real-time policy.
// The attributes therefore count only if the process still has only the credentials of the tree's user.
function readDeputyAttributes(tree: RemoteTree, pid: number): ProcessAttributes | undefined {
  const { owner, startTicks: { [pid]: startTicks } = {} } = tree.record;
  if (owner === undefined || startTicks === undefined) return undefined;
  const outerPid = tree.recordedOuterPid(pid);
  const attributes = readAttributes(outerPid);
  return isUnchanged({ outerPid, startTicks, uid: ownerUid(owner) }) ? attributes : undefined;
}
