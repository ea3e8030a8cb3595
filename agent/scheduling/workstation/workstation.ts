// Puts the owner of this machine first, as [workstation] in krg.toml says, and serves `krgadm reclaim`. The
// module measures the owner's activity and the guests' memory, closes the node, and drains the guests that
// must leave. scheduler/rules/owner.ts makes the decisions. See docs/admin/workstations.md.
import { join } from 'node:path';
import { formatAge } from '../../../cli/format/time';
import { homeOf, type ReclaimReply, type ReclaimRequest__Output } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import {
  admissibleGuestBytes,
  guestsOverCap,
  isOwnerClaim,
  msUntilOpen,
  ownerClaimOf,
  totalBytes,
  withOwnerSample,
  withoutReclaim,
  withReclaim,
  type GuestMemory,
  type OwnerClaim,
  type OwnerConfig,
  type OwnerState,
} from '../../../scheduler/rules/owner';
import { formatBytes } from '../../../scheduler/state/format';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import type { FrozenTrees } from '../../migration/source/frozen-trees';
import { enclosingGuestOf } from '../../migration/trees/nested-trees';
import { RecordStore } from '../../platform/daemon/record-store';
import { every } from '../../platform/daemon/ticker';
import { isUserListed } from '../../platform/linux/account-names';
import { readMemory } from '../../platform/linux/proc/machine';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { Caller } from '../../platform/native/peer-credentials';
import type { RootAgentContext } from '../../root-context';
import { Drain, type DrainDeps } from '../drain/drain';
import type { DrainService } from '../drain/drain-service';

type Dependencies = DrainDeps & { readonly agent: RootAgentContext; readonly frozenTrees: FrozenTrees };

const POLL_INTERVAL_MS = 1000;
const INPUT_POLL_INTERVAL_MS = 3000; // a poll on a desktop starts loginctl
const MIGRATION_POLL_INTERVAL_MS = 100; // bounds how long a migration proceeds at idle priority
const RETRY_INTERVAL_MS = 60_000; // for a guest that could not leave; an attempt may freeze the guest
const RECORD_KEY = 1; // the store holds a single record
const ACTIVITIES = { input: 'terminal or desktop input', load: 'local load', reclaim: '`krgadm reclaim`' };

interface Guest extends GuestMemory {
  /** The cluster-wide PIDs of all the guest's processes. */
  readonly pids: readonly number[];
}

export class Workstation {
  private readonly store: RecordStore<OwnerState>;
  /** The times are Unix times, which also advance while the machine is suspended. */
  private state: OwnerState;
  private claim: OwnerClaim | undefined;
  private eviction: { readonly done: Promise<void>; readonly stop: AbortController } | undefined;
  /** The guests that could not leave, by PID. */
  private readonly stuck = new Map<number, { readonly reason: string; readonly retryAtMs: number }>();
  private isPrepared = false;

  constructor(
    private readonly deps: Dependencies,
    private readonly drainService: Pick<DrainService, 'setOwnerClaim'>,
  ) {
    this.store = new RecordStore(join(deps.agent.config.paths.state, 'workstation'), 'agent');
    this.state = this.store.readAll()[0] ?? {};
    deps.balancer.admissibleGuestBytes = () => {
      const { capBytes } = this;
      return capBytes === undefined ? undefined : admissibleGuestBytes(this.listGuests(), capBytes);
    };
  }

  /** Starts the periodic work, and returns a function that stops the work. */
  start(): () => void {
    const { agent, frozenTrees, incomingMigrations } = this.deps;
    const isMigrating = (): boolean => frozenTrees.all().length + incomingMigrations.incomingPids.length > 0;
    this.enforce();
    const stops = [
      every(POLL_INTERVAL_MS, agent.log, () => this.poll()),
      every(
        MIGRATION_POLL_INTERVAL_MS,
        agent.log,
        () => agent.idlePriority.setRaised(agent.cgroups.hasIdleGuests && isMigrating()),
        () => agent.cgroups.hasIdleGuests,
      ),
    ];
    return () => {
      for (const stop of stops) stop();
      this.eviction?.stop.abort();
      agent.idlePriority.setRaised(false);
    };
  }

  private get config(): OwnerConfig {
    const { owner_policy: policy, idle_time_s, busy_cpus } = this.deps.agent.config.workstation;
    return { policy, idleMs: 1000 * idle_time_s, busyCpus: busy_cpus };
  }

  /** Undefined if the guests' memory is not capped. */
  private get capBytes(): number | undefined {
    const { owner_policy: policy, guest_memory_percent: percent } = this.deps.agent.config.workstation;
    return policy === 'share' ? undefined : (percent / 100) * readMemory().totalBytes;
  }

  private async poll(): Promise<void> {
    const { agent, balancer } = this.deps;
    agent.idlePriority.syncV1();
    if (this.config.policy === 'leave' || this.state.reclaimedUntilMs !== undefined) {
      const inputAtMs = await balancer.userPresence.lastInputMs(performance.now(), INPUT_POLL_INTERVAL_MS);
      const guestPids = new Set(this.listGuests().flatMap(({ pids }) => pids));
      const local = balancer.activeProcesses().filter(({ pid }) => !guestPids.has(pid));
      const localCpus = local.reduce((sum, { used }) => sum + used, 0);
      this.setState(withOwnerSample(this.state, { inputAtMs, localCpus }, Date.now(), this.config));
    }
    this.enforce();
  }

  private setState(state: OwnerState): void {
    const hasChanged = JSON.stringify(state) !== JSON.stringify(this.state);
    this.state = state;
    if (hasChanged) this.store.write(RECORD_KEY, state);
  }

  private enforce(): void {
    const { capBytes } = this;
    if (capBytes !== undefined && !this.isPrepared) this.prepareIdlePriority();
    this.setClaim(ownerClaimOf(this.state, Date.now(), this.config));
    const guests = capBytes === undefined && this.claim === undefined ? [] : this.listGuests();
    if (this.eviction !== undefined) return;
    for (const [pid, { retryAtMs }] of this.stuck) if (performance.now() >= retryAtMs) this.stuck.delete(pid);
    const leaving =
      this.claim === undefined
        ? guestsOverCap(guests, capBytes ?? Infinity, new Set(this.stuck.keys()))
        : guests.map(({ pid }) => pid).filter((pid) => !this.stuck.has(pid));
    if (leaving.length > 0) this.evict(leaving);
  }

  private prepareIdlePriority(): void {
    const { idlePriority, journal, peers } = this.deps.agent;
    this.isPrepared = true;
    if (idlePriority.prepare()) return;
    journal.add(
      'error',
      `guests on ${peers.self.name} keep their normal priority, because the cpu controller of cgroups is unavailable`,
    );
  }

  private setClaim(claim: OwnerClaim | undefined): void {
    if (claim === this.claim) return;
    const { journal, peers } = this.deps.agent;
    this.claim = claim;
    this.drainService.setOwnerClaim(claim);
    if (claim === undefined) this.eviction?.stop.abort();
    journal.add('note', this.describeClaim() ?? `the owner of ${peers.self.name} no longer needs the node`);
  }

  // Uses the process table of the balancer's last sample.
  private listGuests(): Guest[] {
    const { guests, peers, table, taskHost } = this.deps.agent;
    const trees = guests
      .allWithLeftBehind()
      .filter(({ record }) => record.home !== peers.self.id)
      .map(({ record }) => {
        const processes = guests.outerPidsOf(record).flatMap((outerPid) => table.byOuterPid(outerPid) ?? []);
        const rssBytes = processes.reduce((sum, { stat }) => sum + stat.rssBytes, 0);
        return { pid: record.pid, rssBytes, pids: processes.map(({ pid }) => pid) };
      });
    const tasks = taskHost
      .runningTasks()
      .filter(({ start }) => homeOf(start.pid) !== peers.self.id)
      .map(({ start: { pid }, usage: { rssBytes } }) => ({ pid, rssBytes, pids: [pid] }));
    return [...trees, ...tasks];
  }

  private evict(pids: readonly number[]): void {
    const { journal, log, peers } = this.deps.agent;
    const { name } = peers.self;
    const cause =
      this.claim === undefined ? `the guests of ${name} exceed their memory cap` : `the owner needs ${name}`;
    const stop = new AbortController();
    const reasons = new Map(pids.map((pid) => [pid, 'only processes that left the tree remain']));
    const drain = new Drain(
      this.deps,
      'guests',
      ({ pid = 0, comm = '', target = '', reason = '' }) => {
        if (target !== '') reasons.delete(pid);
        if (reason === '') return;
        reasons.set(pid, reason);
        journal.add('note', `${pid} (${comm}) stays although ${cause}: ${reason}`, { pid });
      },
      stop.signal,
      { only: new Set(pids), reason: cause },
    );
    const done = drain
      .run()
      .catch((error: unknown) => log.error({ error: String(error) }, 'eviction of guests failed'))
      .finally(() => {
        const retryAtMs = performance.now() + RETRY_INTERVAL_MS;
        if (!stop.signal.aborted)
          for (const [pid, reason] of reasons) this.stuck.set(pid, { reason, retryAtMs });
        this.eviction = undefined;
      });
    this.eviction = { done, stop };
  }

  /** Serves `krgadm reclaim`. Resolves when every guest has left or has proved unable to leave. */
  async reclaim({ forMs, cancel }: ReclaimRequest__Output, caller: Caller): Promise<ReclaimReply> {
    const denial = await this.whyNotOwner(caller);
    if (denial !== undefined) return { refusal: toRefusalMessage(denial) };
    if (!cancel && this.claim !== 'reclaimed') this.stuck.clear();
    this.setState(cancel ? withoutReclaim(this.state) : withReclaim(this.state, forMs, Date.now()));
    // The first round may only await an earlier eviction, which concerns other guests.
    for (let round = 0; round < 2; round++) {
      this.enforce();
      if (!cancel) await this.eviction?.done;
    }
    return {
      node: this.deps.agent.peers.self.name,
      remaining: cancel ? [] : this.listGuests().map(({ pid }) => pid),
      claim: this.describeClaim() ?? '',
    };
  }

  // The kernel reports the caller's UID, and only root can edit the list. A guest never counts as the owner:
  // the list may contain a group or "*", and the scheduler may have chosen the node on which the command runs.
  private async whyNotOwner({ uid, pid }: Caller): Promise<Refusal | undefined> {
    const { cgroups, config, guests, peers } = this.deps.agent;
    const node = peers.self.name;
    const cgroup = cgroups.nameOf(pid);
    const guest = guests.ofCgroup(cgroup)?.record;
    const isGuest =
      cgroups.isInTask(pid) ||
      cgroups.isIdle(pid) ||
      (guest !== undefined && (guest.filesNode ?? guest.home) !== peers.self.id);
    if (uid === 0 && !isGuest) return undefined;
    if (isGuest || cgroups.pathOf(pid) === undefined) return refusal('reclaim-by-guest', { node });
    return (await isUserListed(config.workstation.owners, uid))
      ? undefined
      : refusal('not-the-owner', { node });
  }

  private describeClaim(): string | undefined {
    const { activity } = this.state;
    if (this.claim === undefined || activity === undefined) return undefined;
    const { name } = this.deps.agent.peers.self;
    const nowMs = Date.now();
    return (
      `${name} is ${this.claim === 'reclaimed' ? 'reclaimed' : 'in use'} by its owner, and accepts guests again in ` +
      `${formatAge(msUntilOpen(this.state, nowMs, this.config))} at the earliest ` +
      `(last activity: ${ACTIVITIES[activity.cause]}, ${formatAge(nowMs - activity.atMs)} ago)`
    );
  }

  /** Returns the lines of `krgadm why` about workstations, for a process that runs on this node. */
  explain(process: NodeProcess): string[] {
    const { agent, balancer } = this.deps;
    const { id, name } = agent.peers.self;
    const claimed = balancer.nodes().filter((node) => node.id !== id && isOwnerClaim(node.admission));
    const lines = claimed.map((node) => `${node.name} accepts no guests, because its owner needs the node`);
    const guest = enclosingGuestOf(agent, process)?.record;
    if (guest === undefined || guest.home === id) return lines;
    const { capBytes } = this;
    if (agent.cgroups.isIdle(process.outerPid))
      lines.push(`${name} is a workstation, so the process runs at idle priority`);
    if (capBytes !== undefined)
      lines.push(
        `The guests of ${name} use ${formatBytes(totalBytes(this.listGuests()))} of memory, and must leave above ${formatBytes(capBytes)}`,
      );
    const [claim, stuck] = [this.describeClaim(), this.stuck.get(guest.pid)];
    if (claim !== undefined) lines.push(claim);
    if (stuck !== undefined) lines.push(`The process must leave ${name}, but cannot: ${stuck.reason}`);
    return lines;
  }
}
