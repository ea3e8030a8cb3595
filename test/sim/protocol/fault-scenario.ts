// Runs one fault-injection scenario against the migration protocol model. A few nodes constantly migrate
// programs while random faults occur. The faults then stop, and the cluster must settle into a consistent
// state. The seed determines the whole run.
import { DEFAULT_PROTOCOL, type ProtocolConfig } from './model/state';
import { InvariantChecker } from './checker';
import { SimulatedNode, type Environment } from './node';
import { NO_FAULTS, Network, createRng, Timeline, type FaultRates } from './timeline';

export interface FaultScenario {
  readonly seed: number;
  readonly nodes: number;
  readonly programs: number;
  readonly durationMs: number;
  readonly migrationIntervalMs: number;
  readonly faultRates: FaultRates;
  /** The mean interval between one-way partitions of a pair of nodes, and a partition's maximum duration. */
  readonly partitionIntervalMs: number;
  readonly maxPartitionMs: number;
  /** The mean interval between life cycle events: a program starts, exits, or is killed on its home node. */
  readonly lifecycleIntervalMs: number;
  readonly config?: Partial<ProtocolConfig>;
}

export interface ScenarioResult {
  readonly events: number;
  readonly commits: number;
  readonly moved: number;
  /**
   * The number of programs that ended, and the number that the invariant checker allows to be lost because of
   * a power failure or a timeout.
   */
  readonly ended: number;
  readonly excused: number;
  readonly sent: number;
  readonly lost: number;
  /** Event counts by name, such as crashes before each step and failures of each operation. */
  readonly notes: ReadonlyMap<string, number>;
}

const SCENARIO_TIMEOUTS: Partial<ProtocolConfig> = {
  dumpTimeoutMs: 20_000,
  restoreTimeoutMs: 20_000,
  imagesTimeoutMs: 10_000,
  migrateTimeoutMs: 60_000,
  homeTimeoutMs: Infinity,
  remoteTimeoutMs: Infinity,
};
const SETTLE_MS = 240_000; // several times the longest finite timeout

class ScenarioRun {
  private readonly time = new Timeline();
  private readonly notes = new Map<string, number>();
  private readonly rng: () => number;
  private readonly nodes: SimulatedNode[] = [];
  private readonly network: Network;
  private readonly checker: InvariantChecker;
  private faultRates: FaultRates;
  private lastPid = 0;

  constructor(private readonly scenario: FaultScenario) {
    this.rng = createRng(scenario.seed, 0);
    this.faultRates = scenario.faultRates;
    this.network = new Network(this.time, createRng(scenario.seed, 1), () => this.faultRates);
    this.checker = new InvariantChecker(() => this.nodes, `seed ${scenario.seed}`);
    const environment: Environment = {
      time: this.time,
      network: this.network,
      checker: this.checker,
      config: { ...DEFAULT_PROTOCOL, ...SCENARIO_TIMEOUTS, ...scenario.config },
      rng: createRng(scenario.seed, 2),
      faultRates: () => this.faultRates,
      node: (id) => this.node(id),
      count: (name) => void this.notes.set(name, (this.notes.get(name) ?? 0) + 1),
    };
    for (let id = 1; id <= scenario.nodes; id++) this.nodes.push(new SimulatedNode(id, environment));
  }

  async run(): Promise<ScenarioResult> {
    for (const node of this.nodes) node.start();
    for (let count = 0; count < this.scenario.programs; count++) this.startProgram();
    this.repeat(this.scenario.migrationIntervalMs, () => this.requestMigration());
    this.repeat(this.scenario.partitionIntervalMs, () =>
      this.network.partition(this.randomNode(), this.randomNode(), this.scenario.maxPartitionMs * this.rng()),
    );
    this.repeat(this.scenario.lifecycleIntervalMs, () => this.randomLifecycleEvent());
    let events = await this.time.runUntil(this.scenario.durationMs);
    this.faultRates = NO_FAULTS;
    this.network.heal();
    events += await this.time.runUntil(this.scenario.durationMs + SETTLE_MS);
    this.checker.checkFinalState();
    this.checkNoUnfinishedWork();
    const { commits, ended, excused } = this.checker.counts;
    const { sent, lost } = this.network.counts;
    return {
      events,
      commits,
      moved: this.notes.get('moved') ?? 0,
      ended,
      excused,
      sent,
      lost,
      notes: this.notes,
    };
  }

  private checkNoUnfinishedWork(): void {
    for (const { id, state } of this.nodes) {
      const unfinished = [
        ...(state?.pending.keys() ?? [0]),
        ...(state?.frozen.keys() ?? [0]),
        ...[...(state?.homes.values() ?? [])].filter(({ isMigrating }) => isMigrating),
        ...(state?.waits.keys() ?? []),
      ];
      if (unfinished.length > 0)
        this.checker.fail(`node ${id} has unfinished work: ${JSON.stringify(unfinished)}`);
    }
  }

  // Repeats an action at random intervals with mean `intervalMs`, until the fault phase ends.
  private repeat(intervalMs: number, action: () => void): void {
    this.time.after(2 * intervalMs * this.rng(), () => {
      if (this.time.now >= this.scenario.durationMs) return;
      action();
      this.repeat(intervalMs, action);
    });
  }

  private node(id: number): SimulatedNode {
    const node = this.nodes[id - 1];
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  private randomNode(): number {
    return 1 + Math.floor(this.rng() * this.nodes.length);
  }

  private randomProgram(): number | undefined {
    const alive = this.checker.alive();
    return alive[Math.floor(this.rng() * alive.length)];
  }

  private startProgram(): void {
    const home = this.randomNode();
    if (this.node(home).state === undefined) return;
    this.lastPid++;
    this.checker.recordStart(this.lastPid, home);
    this.node(home).startProcess(this.lastPid);
  }

  private requestMigration(): void {
    const pid = this.randomProgram();
    if (pid !== undefined)
      this.node(this.randomNode()).handle({
        kind: 'move',
        pid,
        home: this.checker.homeOf(pid),
        target: this.randomNode(),
      });
  }

  private randomLifecycleEvent(): void {
    const pid = this.randomProgram();
    const draw = this.rng();
    if (pid === undefined || draw < 0.4) return this.startProgram();
    if (draw < 0.6) this.node(this.checker.homeOf(pid)).killAtHome(pid);
    else this.node(this.checker.recordOf(pid)?.node ?? this.checker.homeOf(pid)).exit(pid);
  }
}

/**
 * Runs one scenario to completion.
 *
 * @throws {Error} with the seed in the message, if an invariant is violated
 */
export function runFaultScenario(scenario: FaultScenario): Promise<ScenarioResult> {
  return new ScenarioRun(scenario).run();
}
