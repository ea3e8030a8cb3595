// The checkers that are always on, and what is measured on the way. Throws at the first thing that must never
// be.
import type { LoadEntry } from '../../../../scheduler/load-exchange/types';
import type { ReservationLedger } from '../../../../scheduler/state/reservation-ledger';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import type { Decision } from '../../../../scheduler/state/decisions';
import type { MemberStatus } from '../../../../agent/cluster/swim/messages';
import type { MembershipState } from '../../../../agent/cluster/swim/state';
import type { Agent } from '../agents/agent';
import { Detections } from './detections';
import type { Process } from '../machines/process';
import { replayLine } from './replay';
import type { World } from '../world';

/** Something that must never be has happened. The message ends with the line that replays it. */
export class SimulationError extends Error {
  override readonly name = 'SimulationError';
}

/**
 * Clocks differ by less than this part, twice the largest drift; and a report is sampled to the millisecond.
 */
const CLOCK_SLACK = 0.001;
const CLOCK_SLACK_MS = 2;

/** What of an entry is compared with the truth. */
type AgedEntry = Pick<LoadEntry, 'nodeId' | 'bootEpoch' | 'seq' | 'sampledAtMs'>;

export class InvariantChecker {
  /** True age of the news that decisions were made by, in ms. */
  readonly reportAgesMs: number[] = [];
  readonly detections: Detections;
  /** Highest incarnation committed, by PID. */
  private readonly generations = new Map<number, number>();
  /** Processes that left for memory's sake. */
  private readonly ushered = new Set<number>();
  /** Another policy may hold from some time on. */
  private readonly isReconfigured: boolean;

  constructor(
    private readonly world: World,
    private readonly agent: (id: number) => Agent,
  ) {
    this.detections = new Detections(world);
    this.isReconfigured = (world.options.faults ?? []).some(
      (fault) => fault.kind === 'event' && fault.event.kind === 'configure',
    );
  }

  /** Throws; `what` is one sentence without its end. */
  fail(description: string): never {
    const at = (this.world.nowUs / 1e6).toFixed(6);
    throw new SimulationError(`at ${at} s: ${description}; to reproduce: ${replayLine(this.world.options)}`);
  }

  /** An agent's scheduler has made a step. */
  checkScheduler(agent: Agent): void {
    const { loadTable, config, reservations } = agent.scheduler;
    if (reservations.granted > 0) this.checkReservations(agent, reservations);
    const { counters } = this.world;
    if (loadTable.size > counters.maxTableSize) {
      counters.maxTableSize = loadTable.size;
      if (loadTable.size > config.gossip.tableSize)
        this.fail(
          `the load table of n${agent.id} has ${loadTable.size} entries; the limit is ${config.gossip.tableSize}`,
        );
    }
  }

  /** What was granted was consumed, has expired, or is held; nothing of it is promised twice. */
  private checkReservations({ id }: Agent, { all, granted, consumed, expired }: ReservationLedger): void {
    let reserved = 0;
    for (const { from, phase, demand, rssBytes } of all) {
      if (phase === 'reserved') reserved += 1;
      if (demand < 0 || rssBytes < 0)
        this.fail(`n${id} has an invalid reservation of ${demand} tasks and ${rssBytes} bytes for n${from}`);
    }
    if (granted !== consumed + expired + reserved)
      this.fail(
        `n${id} has granted ${granted} reservations, but ${consumed} were consumed, ${expired} have expired and ${reserved} are active`,
      );
  }

  /** A failure detector has made a step. */
  checkDetector({ id }: Agent, { rumors, config }: MembershipState): void {
    if (rumors.length > config.maxRumors)
      this.fail(`n${id} has ${rumors.length} queued rumors; the limit is ${config.maxRumors}`);
  }

  /**
   * A process runs where it has moved to. `costMs` is what its moves cost at the least. Who has stayed 16
   * costs after the first move, twice as long after each further one and at most five minutes has moved no
   * more often than that in its life. Who was sent away for want of memory is not held to it.
   */
  checkMigrationCount({ pid, migrations, startedUs }: Process, costMs: number): void {
    const { policy = 'balance', policyConfig } = this.world.options;
    if (
      policy !== 'balance' ||
      policyConfig?.backoff === false ||
      this.isReconfigured ||
      this.ushered.has(pid)
    )
      return;
    const { residencyFactor, maxResidencyMs } = { ...DEFAULT_POLICY, ...policyConfig };
    const lifeMs = (this.world.nowUs - startedUs) / 1000;
    const maxMigrations = 1 + Math.log2(1 + lifeMs / (residencyFactor * costMs)) + lifeMs / maxResidencyMs;
    if (migrations > maxMigrations + 1e-9)
      this.fail(
        `process ${pid} migrated ${migrations} times in ${lifeMs.toFixed(0)} ms; the limit is ${maxMigrations.toFixed(1)}`,
      );
  }

  /** An agent has decided something that other news than its own is behind. */
  recordDecision(agent: Agent, decision: Decision): void {
    if (decision.kind === 'migrate' && decision.reason.includes('is short of memory'))
      this.ushered.add(decision.pid);
    const peer =
      decision.kind === 'reserve' || decision.kind === 'steal'
        ? decision.to
        : decision.kind === 'migrate' && decision.reservation === undefined
          ? decision.target
          : 0;
    const entry = peer === 0 ? undefined : agent.scheduler.loadTable.get(peer);
    if (entry === undefined) return;
    const ageMs = this.checkAge(agent, entry);
    if (ageMs !== undefined) this.reportAgesMs.push(ageMs);
  }

  /**
   * Compares what an entry says of its age with the truth, and with `underWayUs`, which no age counts;
   * returns the truth, in ms, where it is known.
   */
  checkAge(agent: Agent, entry: AgedEntry, transitUs = Infinity): number | undefined {
    const { nowUs } = this.world;
    const sampledUs = this.agent(entry.nodeId).sampledUs(entry.bootEpoch, entry.seq);
    if (sampledUs === undefined) return undefined;
    const trueMs = (nowUs - sampledUs) / 1000;
    const claimedMs = agent.clock.nowMs(nowUs) - entry.sampledAtMs;
    // A clock that jumped ahead makes news look older than it is, which does no harm.
    if (claimedMs > trueMs * (1 + CLOCK_SLACK) + CLOCK_SLACK_MS && !this.detections.clocksJumped) {
      this.fail(
        `n${agent.id} considers the load report of n${entry.nodeId} ${claimedMs.toFixed(3)} ms old, but it is ${trueMs.toFixed(3)} ms old`,
      );
    }
    if (claimedMs < (trueMs - transitUs / 1000) * (1 - CLOCK_SLACK) - CLOCK_SLACK_MS) {
      this.fail(
        `n${agent.id} considers the load report of n${entry.nodeId} ${claimedMs.toFixed(3)} ms old, but it is ${trueMs.toFixed(3)} ms old, including ${(transitUs / 1000).toFixed(3)} ms in transit`,
      );
    }
    return trueMs;
  }

  /** An agent's failure detector has changed its mind about a node. */
  recordStatus(agent: Agent, node: number, status: MemberStatus): void {
    this.detections.recordStatusChange(agent.id, node, status);
  }

  /** The home has written down that a process is elsewhere now. */
  checkCommit(pid: number, generation: number): void {
    const before = this.generations.get(pid) ?? 0;
    if (generation <= before)
      this.fail(`process ${pid} was committed in generation ${generation} after ${before}`);
    this.generations.set(pid, generation);
  }
}
