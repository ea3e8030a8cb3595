// Invariant checks that run throughout every simulation, and the measurements collected along with them. The
// first violation throws a SimulationError.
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

/** An invariant was violated. The message ends with the command that replays the run. */
export class SimulationError extends Error {
  override readonly name = 'SimulationError';
}

/**
 * Tolerances for the age of a load report. The relative slack exceeds twice the maximum clock drift. The
 * absolute slack allows for sampling times that are rounded to the millisecond.
 */
const CLOCK_SLACK = 0.001;
const CLOCK_SLACK_MS = 2;

/** The fields of a load table entry that the age check needs. */
type AgedEntry = Pick<LoadEntry, 'nodeId' | 'bootEpoch' | 'seq' | 'sampledAtMs'>;

export class InvariantChecker {
  /** The true ages of the load reports on which scheduler decisions were based. */
  readonly reportAgesMs: number[] = [];
  readonly detections: Detections;
  /** The highest committed generation of each process, by PID. */
  private readonly generations = new Map<number, number>();
  /** PIDs of processes that were told to migrate because their node was short of memory. */
  private readonly ushered = new Set<number>();
  /** Whether the fault list changes the scheduling policy or its settings during the run. */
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

  /** Throws a SimulationError. `description` is one sentence without final punctuation. */
  fail(description: string): never {
    const at = (this.world.nowUs / 1e6).toFixed(6);
    throw new SimulationError(`at ${at} s: ${description}; to reproduce: ${replayLine(this.world.options)}`);
  }

  /** Checks the reservation ledger and the size of the load table. Called after every scheduler step. */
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

  /**
   * Checks that every granted reservation is consumed, expired or still open, and that no reserved amount is
   * negative.
   */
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

  /**
   * Checks the length of the queue of rumors (membership updates to be gossiped). Called after every step of
   * a failure detector.
   */
  checkDetector({ id }: Agent, { rumors, config }: MembershipState): void {
    if (rumors.length > config.maxRumors)
      this.fail(`n${id} has ${rumors.length} queued rumors; the limit is ${config.maxRumors}`);
  }

  /**
   * Checks that a process that has just migrated has not migrated more often than the `balance` policy
   * allows. After its first migration, a process must stay on the node for `residencyFactor` times the
   * migration cost. The stay doubles with each further migration, up to `maxResidencyMs` (five minutes).
   * These stays limit the number of migrations in a given lifetime. Processes that were sent away because of
   * a memory shortage are exempt.
   *
   * @param costMs a lower bound on the cost of one migration of this process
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

  /**
   * If a decision relies on another node's load report, checks and records the report's age. Also remembers
   * which processes migrate because of a memory shortage.
   */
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
   * Compares the age that an agent attributes to a load report with the report's true age.
   *
   * @param transitUs the report's total time on the network. Ages do not include transit time, so the agent
   *   may underestimate the age by this much.
   * @returns the true age in milliseconds, or undefined if the sampling time is no longer known
   */
  checkAge(agent: Agent, entry: AgedEntry, transitUs = Infinity): number | undefined {
    const { nowUs } = this.world;
    const sampledUs = this.agent(entry.nodeId).sampledUs(entry.bootEpoch, entry.seq);
    if (sampledUs === undefined) return undefined;
    const trueMs = (nowUs - sampledUs) / 1000;
    const claimedMs = agent.clock.nowMs(nowUs) - entry.sampledAtMs;
    // Tolerate overestimates after a clock jump. The jump makes reports look older, which is harmless.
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

  /** Records that an agent's failure detector has changed the status of `node`. */
  recordStatus(agent: Agent, node: number, status: MemberStatus): void {
    this.detections.recordStatusChange(agent.id, node, status);
  }

  /**
   * Checks that each migration that the home node commits has a higher generation than the previous commit.
   */
  checkCommit(pid: number, generation: number): void {
    const before = this.generations.get(pid) ?? 0;
    if (generation <= before)
      this.fail(`process ${pid} was committed in generation ${generation} after ${before}`);
    this.generations.set(pid, generation);
  }
}
