// The main loop of the soak test: plays rounds until the time is up, checks the idle cluster for leaks after
// each round, and prints the violations and the totals. See docs/development/soak.md.
import { mkdtempSync, readFileSync } from 'node:fs';
import { checkLeftovers, checkUsage, type Usage, type Violation } from './checks';
import { SoakCluster } from './cluster';
import type { SoakOptions } from './options';
import { formatPlan, formatStep, HOME, randomPlan, type Plan, type Step } from './plan';
import { pollUntil, Round } from './round';

/** The time that krg gets to release the resources of jobs that have ended. */
const CLEANUP_TIMEOUT_MS = 100_000;
const MIGRATIONS = 'migrations: all';

interface Baseline {
  readonly objects: readonly string[];
  readonly usage: readonly Usage[];
}

const formatAgents = (usage: readonly Usage[]): string =>
  usage
    .filter(({ name }) => name.endsWith(' agent'))
    .map(({ name, descriptors, memoryMib }) => `${name} ${descriptors} descriptors, ${memoryMib} MiB`)
    .join('; ');

// The home node logs every migration, including those of the balancer and of a drain.
const countMigrations = (cluster: SoakCluster): number =>
  readFileSync(cluster.logPath(HOME), 'utf8').match(/"kind":"migration"/g)?.length ?? 0;

class Soak {
  readonly failures: string[] = [];
  readonly #counts = new Map<string, number>();
  readonly #startMs = performance.now();
  #rounds = 0;

  constructor(
    private readonly options: SoakOptions,
    private readonly print: (line: string) => void,
  ) {}

  get #minutes(): number {
    return (performance.now() - this.#startMs) / 60_000;
  }

  get #isTimeUp(): boolean {
    return this.options.plan === undefined && this.#minutes >= this.options.minutes;
  }

  get isOver(): boolean {
    return this.#rounds > 0 && (this.#isTimeUp || this.options.plan !== undefined);
  }

  readonly #count = (event: string, times = 1): void =>
    void this.#counts.set(event, (this.#counts.get(event) ?? 0) + times);

  #log(text: string): void {
    this.print(`${this.#minutes.toFixed(2).padStart(6)} min  ${text}`);
  }

  /** Plays rounds in one lab, so that leaks accumulate, until a round fails or the soak is over. */
  async useFreshLab(): Promise<void> {
    const { seed, faults, overlap, latencyMs } = this.options;
    const cluster = await SoakCluster.start(latencyMs);
    try {
      const baseline = { objects: cluster.inspector.objects(), usage: cluster.inspector.usage() };
      this.#log(`new lab: ${formatAgents(baseline.usage)}`);
      const earlierMigrations = this.#counts.get(MIGRATIONS) ?? 0;
      for (let hasPassed = true; hasPassed && !this.isOver;) {
        this.#rounds += 1;
        const plan = this.options.plan ?? randomPlan(seed, this.#rounds, faults, overlap);
        hasPassed = await this.#playRound(cluster, baseline, plan);
        this.#counts.set(MIGRATIONS, earlierMigrations + countMigrations(cluster));
        this.#log(`so far: ${this.#formatTotals()}`);
      }
    } finally {
      await cluster.stop();
    }
  }

  async #playRound(cluster: SoakCluster, baseline: Baseline, plan: Plan): Promise<boolean> {
    this.#log(`round ${this.#rounds}: ${formatPlan({ ...plan, steps: [] })}`);
    const round = new Round(cluster, plan.jobs, this.#count);
    const { violations } = round;
    const played: Step[] = [];
    try {
      for (const step of plan.steps) {
        await round.startJobs();
        if (violations.length > 0) break;
        this.#log(formatStep(step));
        played.push(step);
        await round.play(step);
        if (violations.length > 0 || this.#isTimeUp) break;
      }
      if (violations.length === 0) await round.returnJobs();
      if (violations.length === 0) await round.finishJobs();
      if (violations.length === 0) violations.push(...(await this.#findLeaks(cluster, baseline)));
    } catch (error) {
      violations.push({ kind: 'hang', detail: `the test could not continue: ${String(error)}` });
    }
    if (violations.length > 0) this.#reportFailure(cluster, violations, { ...plan, steps: played });
    await round.dispose();
    return violations.length === 0;
  }

  async #findLeaks({ inspector }: SoakCluster, baseline: Baseline): Promise<Violation[]> {
    this.#log('all jobs have exited');
    let leaks: Violation[] = [];
    await pollUntil(() => {
      leaks = checkLeftovers(baseline.objects, inspector.objects());
      if (leaks.length === 0) leaks = checkUsage(baseline.usage, inspector.usage());
      return leaks.length === 0;
    }, CLEANUP_TIMEOUT_MS);
    this.#log(`idle: ${formatAgents(inspector.usage())}`);
    return leaks;
  }

  #reportFailure(cluster: SoakCluster, violations: readonly Violation[], plan: Plan): void {
    // Not in $TMPDIR, which scripts/test deletes.
    const directory = mkdtempSync('/tmp/krg-soak-');
    cluster.saveEvidence(directory);
    for (const { kind } of violations) this.#count(`violations: ${kind}`);
    const report = [
      ...violations.map(({ kind, detail }) => `VIOLATION, ${kind}: ${detail}`),
      `Logs: ${directory}`,
      `Replay: npm run test:soak -- --latency-ms ${this.options.latencyMs} --plan '${formatPlan(plan)}'`,
    ].join('\n');
    this.failures.push(report);
    this.print(report);
  }

  #formatTotals(): string {
    const total = (group: string): number =>
      [...this.#counts].reduce((sum, [event, times]) => sum + (event.startsWith(group) ? times : 0), 0);
    return ['migrations', 'faults', 'violations'].map((group) => `${total(group)} ${group}`).join(', ');
  }

  printTotals(): void {
    const counts = [...this.#counts].sort(([one], [other]) => one.localeCompare(other));
    for (const [event, times] of counts) this.print(`${String(times).padStart(8)}  ${event}`);
    this.print(`${this.#minutes.toFixed(1)} minutes, ${this.#rounds} rounds, ${this.#formatTotals()}`);
  }
}

/** Runs the soak test. Throws an error with the violations and the plans that replay them. */
export async function runSoak(options: SoakOptions, print: (line: string) => void): Promise<void> {
  const soak = new Soak(options, print);
  try {
    while (!soak.isOver) await soak.useFreshLab();
  } finally {
    soak.printTotals();
  }
  if (soak.failures.length > 0) throw new Error(soak.failures.join('\n\n'));
}
