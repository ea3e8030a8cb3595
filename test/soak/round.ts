// Plays one plan of the soak test: starts the jobs, runs each step, waits for the cluster to recover, and
// applies the checks.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Job__Output } from '../../proto';
import { callAgent, waitUntilConnected } from '../helpers/node-client';
import { checkCopies, checkExit, checkJob, permittedHarm, type Harm, type Violation } from './checks';
import { USERS, type SoakCluster } from './cluster';
import { CopyMonitor } from './copies';
import { Job, REQUESTED_EXIT } from './job';
import { HOME, NODES, type Action, type JobSpec, type Step } from './plan';

/** Silence for this long after the end of a fault is a hang. Longer than every timeout in krg.toml. */
const RECOVERY_TIMEOUT_MS = 100_000;
const COMMAND_TIMEOUT_MS = 200_000;
const POLL_INTERVAL_MS = 250;
const RETRY_DELAY_MS = 2000;
/** Output in this many separate polls shows that a job runs. A single burst could come from a buffer. */
const PROGRESS_POLLS = 3;

/** Polls until `isDone` returns true, or `timeoutMs` have passed. Returns the last result. */
export async function pollUntil(
  isDone: () => boolean | Promise<boolean>,
  timeoutMs = RECOVERY_TIMEOUT_MS,
): Promise<boolean> {
  for (const endMs = performance.now() + timeoutMs; !(await isDone()); await sleep(POLL_INTERVAL_MS))
    if (performance.now() > endMs) return false;
  return true;
}

let lastJobNumber = 0;

/** A round ends at its first violation, because later failures could be mere consequences. */
export class Round {
  readonly violations: Violation[] = [];
  /** The running jobs, by their index in the plan. */
  readonly #jobs = new Map<number, Job>();
  /** The harm that the previous step permitted, because a fault can take effect late. */
  #earlierHarm = new Map<Job, Harm[]>();
  readonly #monitor: CopyMonitor;

  constructor(
    private readonly cluster: SoakCluster,
    private readonly specs: readonly JobSpec[],
    private readonly count: (event: string, times?: number) => void,
  ) {
    this.#monitor = new CopyMonitor(cluster.inspector);
  }

  /** Starts the jobs that are not running, and waits until each job with `--survive` has a checkpoint. */
  async startJobs(): Promise<void> {
    const started: Job[] = [];
    for (const [index, spec] of this.specs.entries()) {
      if (this.#jobs.has(index)) continue;
      const job = new Job(this.cluster, spec, ++lastJobNumber, USERS[index % USERS.length] ?? 0);
      await job.start();
      this.#jobs.set(index, job);
      started.push(job);
      this.count('jobs');
    }
    if (started.length === 0) return;
    await this.#checkRecovery([]);
    const survivors = started.filter(({ spec }) => spec.survives);
    if (this.violations.length === 0)
      await this.#awaitListing(survivors, 'gets no checkpoint', ({ checkpointAgeMs }) => checkpointAgeMs > 0);
  }

  async play(step: Step): Promise<void> {
    this.#monitor.forgetVisits();
    await Promise.all(step.map((action) => sleep(action.delayS * 1000).then(() => this.#perform(action))));
    const isConnected = (): Promise<boolean> =>
      waitUntilConnected(this.cluster.lab, NODES).then(
        () => true,
        () => false,
      );
    if (!(await pollUntil(isConnected)))
      this.violations.push({ kind: 'hang', detail: 'the agents do not all reach each other' });
    if (step.some(({ verb, args }) => verb === 'power' && args[0] === HOME)) await this.#attachSurvivors();
    await this.#checkRecovery(step);
  }

  /** Checks that no fault has stranded a job: each job must migrate to the node on which it started. */
  async returnJobs(): Promise<void> {
    const returnJob = async (job: Job): Promise<void> => {
      let refusal: string | undefined;
      await pollUntil(async () => {
        if (refusal !== undefined) await sleep(RETRY_DELAY_MS);
        refusal = await this.#run(job.uid, ['migrate', String(job.pid), job.spec.node]);
        return refusal === undefined || job.ending !== undefined;
      });
      if (refusal !== undefined) this.#report(job, [{ kind: 'hang', detail: `cannot return: ${refusal}` }]);
    };
    await Promise.all([...this.#jobs.values()].map(returnJob));
  }

  /** Asks all jobs to exit, and checks their exit statuses, output and files. */
  async finishJobs(): Promise<void> {
    const jobs = [...this.#jobs.values()];
    await Promise.all(jobs.map((job) => job.requestExit()));
    await pollUntil(() => jobs.every(({ ending }) => ending !== undefined));
    for (const job of jobs) {
      this.#report(job, [...checkExit(job.ending, REQUESTED_EXIT), ...this.#checkRecordsAndCopies(job)]);
      if (job.ending !== undefined) await this.#retire(job);
    }
  }

  async dispose(): Promise<void> {
    await this.#monitor.stop();
    for (const job of this.#jobs.values()) await job.dispose();
  }

  async #perform({ verb, args }: Action): Promise<void> {
    const { cluster } = this;
    const [node = '', second = '', third = '', fourth] = args;
    const faults = {
      drain: () => this.#run(0, ['krgadm', 'nodes', 'expel', node]),
      kill: () => cluster.kill(node, second, Number(third)),
      oom: () => {
        const job = this.#jobs.get(Number(args[0]));
        return job?.spec.survives === true && cluster.killGuest(job.pid);
      },
      stall: () => cluster.stallAgent(node, Number(second)),
      partition: () => cluster.partition(node, second, Number(third), fourth === 'one-way'),
      fill: () => cluster.fill(node, second, Number(third)),
      power: () => cluster.cutPower(node, Number(second)),
    };
    if (verb === 'wait') return sleep(Number(args[0]) * 1000);
    if (verb === 'migrate') {
      const { uid = 0, pid } = this.#jobs.get(Number(args[0])) ?? {};
      return void (await this.#run(uid, ['migrate', '--mode', third, String(pid), second]));
    }
    const hasHit = (await faults[verb]()) !== false;
    this.count(hasHit ? `faults: ${verb}` : 'kills that found no process');
  }

  // Runs a command that may fail because of a fault, but must not hang. Returns the error message, if any.
  async #run(uid: number, argv: readonly string[]): Promise<string | undefined> {
    try {
      const { code, stderr } = await this.cluster.spawnAs(uid, argv).result(COMMAND_TIMEOUT_MS);
      if (code === 0) return undefined;
      this.count(`failed commands: ${/\[([a-z-]+)\]$/m.exec(stderr)?.[1] ?? 'without a refusal code'}`);
      return stderr.trim();
    } catch {
      this.violations.push({ kind: 'hang', detail: `${argv.join(' ')} does not return` });
      return 'timeout';
    }
  }

  async #attachSurvivors(): Promise<void> {
    const survivors = [...this.#jobs.values()].filter(({ spec }) => spec.survives);
    for (const job of survivors) this.#report(job, job.checkOutput());
    const hasRestarted = ({ node, state }: Job__Output): boolean => node !== 0 && state !== 'pending';
    await this.#awaitListing(survivors, 'does not restart', hasRestarted, (job) => job.attach());
  }

  // Waits until `krgadm jobs` shows each job in the wanted state, and calls `onReady` as soon as it does.
  async #awaitListing(
    jobs: readonly Job[],
    complaint: string,
    isReady: (listed: Job__Output) => boolean,
    onReady?: (job: Job) => Promise<void>,
  ): Promise<void> {
    const waiting = new Map<Job, string>(jobs.map((job) => [job, '']));
    await pollUntil(async () => {
      const reply = await callAgent(this.cluster.lab, HOME, (agent) => agent.jobs());
      for (const job of waiting.keys()) {
        const listed = reply.ok ? reply.value.jobs.find(({ pid }) => pid === job.pid) : undefined;
        waiting.set(job, listed === undefined ? 'not listed' : `${listed.state}: ${listed.reason}`);
        if (listed === undefined || !isReady(listed)) continue;
        waiting.delete(job);
        await onReady?.(job);
      }
      return waiting.size === 0;
    });
    for (const [job, state] of waiting)
      this.#report(job, [{ kind: 'lost job', detail: `${complaint} (${state})` }]);
  }

  // Waits until every job has ended or has shown progress, and checks the outcome against the step's faults.
  async #checkRecovery(step: Step): Promise<void> {
    const watched = [...this.#jobs].map(([index, job]) => ({ index, job, bytes: job.outputBytes, polls: 0 }));
    await pollUntil(() => {
      for (const one of watched) {
        if (one.job.outputBytes > one.bytes) one.polls += 1;
        one.bytes = one.job.outputBytes;
      }
      return watched.every(({ job, polls }) => job.ending !== undefined || polls >= PROGRESS_POLLS);
    });
    const earlierHarm = this.#earlierHarm;
    if (step.length > 0) this.#earlierHarm = new Map();
    for (const { index, job, polls } of watched) {
      const targets = step.filter(({ verb, args }) => verb === 'migrate' && Number(args[0]) === index);
      const nodes = new Set([...this.#monitor.visitedNodes(job.pid), ...targets.map(({ args }) => args[1]!)]);
      const harm = step.flatMap((action) => permittedHarm(job.spec, nodes, action));
      if (step.length > 0) this.#earlierHarm.set(job, harm);
      const seen = {
        ending: job.ending,
        hasProgressed: polls >= PROGRESS_POLLS,
        messages: job.takeMessages(),
      };
      const violations = checkJob(seen, [...harm, ...(earlierHarm.get(job) ?? [])]);
      this.#report(job, [...violations, ...this.#checkRecordsAndCopies(job)]);
      if (seen.ending === undefined || violations.length > 0) continue;
      this.count(job.spec.survives ? 'jobs that ended on a documented stale file' : 'permitted losses');
      this.#jobs.delete(index);
      await this.#retire(job);
    }
  }

  #checkRecordsAndCopies(job: Job): Violation[] {
    return [...job.checkOutput(), ...checkCopies(this.#monitor.activityOf(job.number))];
  }

  async #retire(job: Job): Promise<void> {
    this.#report(job, await job.checkFiles());
    this.count('records', job.recordCount);
    if (this.violations.length === 0) await job.dispose();
  }

  #report(job: Job, violations: readonly Violation[]): void {
    for (const { kind, detail } of violations)
      this.violations.push({ kind, detail: `${job.title}: ${detail}` });
  }
}
