// The jobs of this home: programs that have SURVIVE. Has each saved when that is worth it, begins them again after a
// start of the machine, and forgets those that have ended.
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { formatAge, parseSpan } from '../../text/time';
import { hasCapability } from '../../proto/capabilities';
import type { Job as ShownJob, JobList } from '../../proto';
import { formatRefusal, RefusalError, type Refusal } from '../../proto/errors';
import { saveIntervalMs } from '../../scheduler/survival/save-interval';
import { nextJob, planAfter, type SaveOutcome, type SavePlan } from '../../scheduler/survival/save-plan';
import { bytesText, msText } from '../../scheduler/state/quantities';
import type { Checkpoints } from '../checkpoint/checkpoints';
import type { Restarts } from '../checkpoint/restarts';
import { awakeMs } from '../daemon/awake-clock';
import { every } from '../daemon/ticker';
import { bootedMs, startedMs } from '../linux/proc/clocks';
import { readBootId } from '../linux/proc/machine';
import { readStat } from '../linux/proc/proc';
import type { NodeProcess } from '../linux/process-table';
import type { UnitInspector } from '../migration/outgoing/unit-inspector';
import type { ProcessRequests } from '../processes/process-requests';
import type { CapabilityStore } from '../units/capability-store';
import type { Machine } from '../units/machine';
import { beginAgain, isBeginning } from './begin-again';
import { findJobs, LongRunners } from './find-jobs';
import { JobStore, type JobRecord } from './job-store';
import { inputOf } from './lost-input';
import { NodeLife } from './node-life';
import { whoMayRunIt } from './other-copy';
import { rewrittenByJobs } from './put-back';
import { saveJob } from './save-job';

const ASK_LIMIT_MS = 2000;
const LOOK_MS = 1000;
const PATIENCE_MS = 10_000;
const PAUSE_MS = 100;
const GUESSED_COST_MS = 200; // until one was measured
const SAVE_ALL_MS = 60_000; // who shuts a node down does not wait for long
const FIRST_MS = 10_000; // what has ended by then is no job

interface Job {
  record: JobRecord;
  plan: SavePlan;
  /** Unix time of its last save; 0: there is none. */
  savedMs: number;
  /** Name of the node for which that was made, or is to be made soon. */
  place: string;
  sizeBytes: number;
  command: string;
  members: readonly number[];
  /** It was not there when it was looked for last. */
  isMissed: boolean;
  /** `held`: it is to be begun again. */
  state: 'runs' | 'saving' | 'held';
  /** For that, or why it was not saved; empty: all is well. */
  reason: string;
}

interface Parts {
  readonly checkpoints: Pick<Checkpoints, 'own'>;
  readonly restarts: Pick<Restarts, 'prepare'>;
  readonly capabilities: CapabilityStore;
  readonly unitInspector: UnitInspector;
  readonly requests: Pick<ProcessRequests, 'changeCapabilities'>;
}

/** Where they are kept. */
export function jobStore({ lib }: { readonly lib: string }): JobStore {
  return new JobStore(join(lib, 'jobs'));
}

export class Jobs {
  private readonly jobs = new Map<number, Job>();
  private readonly store: JobStore;
  private readonly life: NodeLife;
  private readonly bootId = readBootId();
  private readonly startedMs = awakeMs();
  private readonly longRunners: LongRunners;
  /** When a job of each user was saved or begun last, Infinity while one is: there is one of his at a time. */
  private readonly served = new Map<number, number>();
  /** Others wait until then for the one that is being saved or begun. */
  private othersWaitMs = 0;

  constructor(
    private readonly agent: Machine,
    private readonly parts: Parts,
  ) {
    this.store = jobStore(agent.config.paths);
    this.life = new NodeLife(join(agent.config.paths.lib, 'jobs'));
    this.longRunners = new LongRunners(agent, parts.capabilities, parts.unitInspector, parts.requests);
    agent.awayUnits.saveSoon = (pid) => this.saveSoon(pid);
  }

  /** Takes up the jobs of earlier agents, and looks after all from then on. Returns what ends that. */
  start(): () => void {
    const { log, table } = this.agent;
    for (const record of this.store.readAll()) this.takeUp(record);
    for (const process of table.all()) this.parts.capabilities.sets(process); // so that their cgroups are known
    return every(LOOK_MS, log, () => this.look(performance.now()));
  }

  private takeUp(record: JobRecord): void {
    this.add(record);
    const job = this.jobs.get(record.pid);
    if (job !== undefined && record.bootId !== this.bootId) {
      this.noteDeath(job);
      Object.assign(job, {
        state: 'held',
        reason: 'it is about to be begun again',
        plan: { dueMs: 0, failures: 0 },
      });
    }
    this.readSaves(record).catch((error: unknown) =>
      this.agent.log.error({ error: String(error), pid: record.pid }, 'cannot read the saves of a job'),
    );
  }

  // It may wait for another start of its home, by which what its user has changed meanwhile would look like its own.
  private noteDeath(job: Job): void {
    if (job.record.diedByMs !== undefined) return;
    job.record = { ...job.record, diedByMs: bootedMs() };
    this.store
      .write(job.record)
      .catch((error: unknown) =>
        this.agent.log.error({ error: String(error), pid: job.record.pid }, 'cannot note the death of a job'),
      );
  }

  private add(record: JobRecord, firstMs = Infinity): void {
    this.jobs.set(record.pid, {
      record,
      plan: { dueMs: performance.now() + Math.min(firstMs, this.intervalMs(record)), failures: 0 },
      ...{ savedMs: 0, sizeBytes: 0, command: record.comm, members: [record.pid] },
      ...{ place: this.placeOf(record), isMissed: false, state: 'runs', reason: '' },
    });
  }

  private addNew({ pid, uid, stat: { comm, startTicks } }: NodeProcess): void {
    if (this.jobs.has(pid)) return;
    const { bootId } = this;
    const id = `${bootId}.${startTicks}.${pid}`;
    const record = { id, pid, comm, uid, bootId, startTicks, startedMs: startedMs(startTicks) };
    this.add({ ...record, costMs: GUESSED_COST_MS, appended: {} }, FIRST_MS);
  }

  private intervalMs({ costMs }: JobRecord): number {
    return parseSpan(this.agent.config.survive.interval) ?? saveIntervalMs(costMs, this.life.history);
  }

  private async readSaves(record: JobRecord): Promise<void> {
    const sizeBytes = await this.store.removeOld(record);
    const last = (await this.store.saves(record)).at(-1)?.manifest;
    const job = this.jobs.get(record.pid);
    if (job === undefined || last === undefined) return;
    const { timeMs: savedMs, node: place, command, members } = last;
    Object.assign(job, { sizeBytes, savedMs, place, command, members });
  }

  /** The node is about to end: each is saved once more, unless that takes too long. */
  async saveAll(): Promise<void> {
    const untilMs = performance.now() + SAVE_ALL_MS;
    const all = [...this.jobs.values()].filter(({ state }) => state !== 'held');
    for (const job of all) job.plan = { ...job.plan, dueMs: 0 };
    while (all.some(({ plan }) => plan.dueMs === 0) && performance.now() < untilMs) await pause(PAUSE_MS);
  }

  // What is no job any more is not kept waiting for a save.
  private saveSoon(pid: number): void {
    const members = this.agent.awayUnits.get(pid)?.record.members ?? [];
    const [job] = [pid, ...members].flatMap((member) => this.jobs.get(member) ?? []);
    if (job === undefined) this.agent.awayUnits.endSaving(pid, undefined, true);
    else job.plan = { ...job.plan, dueMs: 0 };
  }

  // From a save that was made at home it cannot be begun again elsewhere, and where it has come since then nobody knows
  // how long its files were.
  private followMove(job: Job): void {
    const { awayUnits, peers } = this.agent;
    const place = this.placeOf(job.record);
    if (job.place === place || awayUnits.withMember(job.record.pid)?.isJoined !== true) return;
    job.place = place;
    const dueMs = place === peers.self.name ? Infinity : performance.now();
    job.plan = { ...job.plan, dueMs: Math.min(job.plan.dueMs, dueMs) };
  }

  private placeOf({ pid }: JobRecord): string {
    const { awayUnits, peers } = this.agent;
    return peers.name(awayUnits.withMember(pid)?.record.node ?? peers.self.id);
  }

  private async look(nowMs: number): Promise<void> {
    this.life.look();
    for (const job of this.jobs.values())
      await (job.state === 'held' ? this.lookForOthersWork(job) : this.lookAtEnd(job));
    for (const process of findJobs(this.agent)) this.addNew(process);
    for (const job of this.jobs.values()) if (job.state === 'runs') this.followMove(job);
    const afterMs = parseSpan(this.agent.config.survive.after);
    if (afterMs !== undefined) await this.longRunners.look(nowMs, afterMs, this.jobs);
    this.serveNext(nowMs);
  }

  private serveNext(nowMs: number): void {
    const job = nowMs < this.othersWaitMs ? undefined : nextJob(this.jobs.values(), nowMs, this.served);
    if (job !== undefined) void this.serve(job, nowMs + PATIENCE_MS);
  }

  // A user can have his own wait as long as he likes, by a file system or a stopped process.
  private async serve(job: Job, othersWaitMs: number): Promise<void> {
    const { uid } = job.record;
    const isLost = job.state === 'held';
    this.served.set(uid, Infinity);
    this.othersWaitMs = othersWaitMs;
    try {
      await (isLost ? this.begin(job) : this.save(job));
    } catch (error) {
      this.failed(
        job,
        error instanceof RefusalError
          ? error.refusal
          : { sentence: error instanceof Error ? error.message : String(error) },
      );
    }
    this.served.set(uid, performance.now());
    if (this.othersWaitMs === othersWaitMs) this.othersWaitMs = 0;
    if (isLost) this.serveNext(performance.now()); // there may be hundreds, and saves have time
  }

  private isThere({ record: { pid, startTicks } }: Job): boolean {
    const stat = readStat(pid);
    return stat?.startTicks === startTicks && stat.state !== 'Z';
  }

  // Whoever is missing for the second time has ended: when a machine dies its programs may do so a moment before the
  // agent, and have not.
  private async lookAtEnd(job: Job): Promise<void> {
    const { record } = job;
    const isThere = this.isThere(job);
    const isEnded = !isThere && job.isMissed && job.state !== 'saving';
    job.isMissed = !isThere;
    if (!isEnded || (job.savedMs > 0 && (await this.life.isEnding()))) return;
    this.jobs.delete(record.pid);
    await this.store.remove(record);
    if (job.savedMs > 0)
      this.agent.journal.add('note', `${record.pid} (${record.comm}) has ended: its saves are removed`);
  }

  // Somebody may have begun it again by `restart`: its PIDs are given to nobody else.
  private async lookForOthersWork(job: Job): Promise<void> {
    const isServed = this.served.get(job.record.uid) === Infinity;
    const process = isServed ? undefined : this.agent.table.byPid(job.record.pid);
    if (process !== undefined && hasCapability(this.parts.capabilities.sets(process).effective, 'SURVIVE'))
      await this.runsAgain(job);
  }

  private async save(job: Job): Promise<void> {
    const { agent } = this;
    job.state = 'saving';
    const saved = await saveJob(agent, this.parts.checkpoints, this.store, job.record);
    if (!saved.ok) {
      const { kind, sentence } = saved.error;
      return kind === 'busy' ? this.planned(job, 'busy', sentence) : this.failed(job, saved.error);
    }
    const { record, frozenMs, note } = saved.value;
    const isFirst = job.savedMs === 0;
    job.record = record;
    await this.store.write(record);
    await this.readSaves(record);
    this.planned(job, 'saved', note);
    if (isFirst) this.tellFirst(job, frozenMs);
  }

  private tellFirst({ record: { pid, comm }, plan, sizeBytes }: Job, frozenMs: number): void {
    const next = formatAge(plan.dueMs - performance.now());
    this.agent.journal.add(
      'note',
      `${pid} (${comm}) is saved from now on: ${bytesText(sizeBytes)}, for which it stood still for ${msText(frozenMs)}; next in ${next}`,
    );
  }

  private failed(job: Job, why: Omit<Refusal, 'kind'>): void {
    const { pid, comm } = job.record;
    const sentence = formatRefusal({ code: why.code, sentence: why.detail ?? why.sentence });
    const what = job.state === 'held' ? 'is not begun again' : 'was not saved';
    if (job.reason !== sentence && (job.state === 'held' || this.isThere(job)))
      this.agent.journal.add('refused', `${pid} (${comm}) ${what}: ${sentence}`);
    this.planned(job, 'failed', sentence);
    const unit = this.agent.awayUnits.withMember(pid);
    if (unit?.isFull === true && unit.isJoined)
      this.agent.awayUnits.endSaving(unit.record.pid, undefined, true);
  }

  private planned(job: Job, outcome: SaveOutcome, reason: string): void {
    job.plan = planAfter(job.plan, outcome, performance.now(), this.intervalMs(job.record));
    if (job.state === 'saving') job.state = 'runs';
    job.reason = reason;
  }

  // From the last save that starts: with its machine the last one may have been damaged.
  private async begin(job: Job): Promise<void> {
    const { record } = job;
    if (isBeginning(this.agent, record.pid)) return this.planned(job, 'busy', 'it is being begun again');
    const saves = await this.store.saves(record);
    if (saves.length === 0) {
      this.jobs.delete(record.pid);
      return this.store.remove(record);
    }
    const elsewhere = await whoMayRunIt(
      this.agent,
      saves.at(-1)?.manifest.members ?? [],
      awakeMs() - this.startedMs,
    );
    if (elsewhere !== undefined) return this.planned(job, 'busy', elsewhere);
    const others = [...this.jobs.values()].flatMap((other) => (other === job ? [] : other.record));
    const ofOtherJobs = (): Promise<string[]> => rewrittenByJobs(this.store, others);
    const { diedByMs = bootedMs() } = record;
    for (const save of saves.reverse()) {
      const { version, timeMs } = save.manifest;
      const appended = record.appended[version] ?? [];
      const begun = await beginAgain(this.agent, this.parts.restarts, save, {
        appended,
        ofOtherJobs,
        diedByMs,
      });
      if (begun.ok) {
        const notes = [`goes on from its save of ${formatAge(Date.now() - timeMs)} ago`, begun.value];
        this.agent.journal.add('note', `${record.pid} (${record.comm}) ${notes.filter(Boolean).join('; ')}`);
        return this.runsAgain(job);
      }
      this.failed(job, begun.error);
      if (begun.error.kind !== 'failed') return;
    }
  }

  private async runsAgain(job: Job): Promise<void> {
    const startTicks = readStat(job.record.pid)?.startTicks ?? 0;
    job.record = { ...job.record, bootId: this.bootId, startTicks, diedByMs: undefined };
    job.state = 'runs';
    this.planned(job, 'saved', '');
    await this.store.write(job.record);
  }

  /** What `krgadm jobs` shows: the jobs of all homes. */
  async cluster(): Promise<JobList> {
    const { gossip, peers } = this.agent;
    const lists = await Promise.all(
      peers.others.map(async ({ id, name }): Promise<JobList> => {
        const isThere = gossip.failureDetector.isThere(id);
        const answer = isThere ? await peers.ask(id, 'Jobs', {}, ASK_LIMIT_MS) : undefined;
        return answer?.ok === true ? { jobs: answer.value.jobs } : { unreachable: [name] };
      }),
    );
    const all = [this.own(), ...lists];
    return {
      jobs: all.flatMap(({ jobs = [] }) => jobs),
      unreachable: all.flatMap(({ unreachable = [] }) => unreachable),
    };
  }

  /** Those of this home. */
  own(): JobList {
    const now = { ms: performance.now(), unixMs: Date.now() };
    return { jobs: [...this.jobs.values()].map((job) => this.shown(job, now)) };
  }

  private shown(job: Job, now: { readonly ms: number; readonly unixMs: number }): ShownJob {
    const { record, plan, savedMs, sizeBytes, members, command } = job;
    const { awayUnits, peers } = this.agent;
    const awaited =
      job.state === 'held'
        ? undefined
        : (awayUnits.withMember(record.pid)?.whyLost() ?? inputOf(this.agent, record.pid));
    return {
      ...{ pid: record.pid, uid: record.uid, command, sizeBytes, members: [...members] },
      node: job.state === 'held' ? 0 : (awayUnits.withMember(record.pid)?.record.node ?? peers.self.id),
      savedMs: savedMs === 0 ? 0 : Math.max(1, now.unixMs - savedMs),
      nextMs: Math.max(1, plan.dueMs - now.ms),
      state: awaited === undefined ? job.state : 'waits',
      reason: awaited ?? job.reason,
    };
  }
}
