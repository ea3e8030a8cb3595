// The target's side of post-copy: bodies that run while krg-pages still fetches memory of theirs from the
// source.
import type { Refusal } from '../../proto';
import { refusal } from '../../proto/errors';
import type { Machine } from './machine';
import { awakeMs } from '../daemon/awake-clock';
import { Cgroups } from '../linux/cgroups';
import { Pages } from '../native/pages-link';
import { pagesId } from '../native/native-link';
import type { BodyRecord } from '../daemon/record-store';

const ASK_LIMIT_MS = 2000;
const COMPLETE_LIMIT_MS = 300_000; // that a home waits before it moves the body on
const ASK_EVERY_MS = 1000; // while the connection is broken

interface Incomplete {
  readonly pid: number;
  readonly incarnation: number;
  readonly comm: string;
  /** Node that has the rest. */
  readonly from: number;
  readonly pages: Pages;
  /** Since when the connection has been broken, in awake time (agent/daemon/awake-clock.ts). */
  brokenSinceMs: number | undefined;
  isOver: boolean;
}

export class PostcopyClient {
  private readonly incomplete = new Map<number, Incomplete>();
  private lastAskedMs = 0;

  constructor(
    private readonly agent: Pick<
      Machine,
      'bodies' | 'config' | 'journal' | 'log' | 'nativeSockets' | 'peers'
    >,
  ) {}

  /** A body is let go; its data connection is of no more use unless memory of it is still missing. */
  take(record: BodyRecord, pages: Pages | undefined): void {
    if (record.memoryFrom === undefined || pages === undefined) pages?.end();
    else this.follow(record, record.memoryFrom, pages);
  }

  /**
   * A body that an earlier agent has let go. Without krg-pages nothing is left to be fetched: that stays
   * until it is told to end, and if it dies before, so does the body.
   */
  async adopt(record: BodyRecord): Promise<void> {
    if (record.memoryFrom === undefined) return;
    const pages = await Pages.find(this.agent, 'fetch', pagesId(record));
    if (pages === undefined) this.agent.bodies.memoryComplete(record.pid, record.incarnation);
    else this.follow(record, record.memoryFrom, pages);
  }

  private follow({ pid, incarnation, comm }: BodyRecord, from: number, pages: Pages): void {
    const entry: Incomplete = {
      pid,
      incarnation,
      comm,
      from,
      pages,
      brokenSinceMs: undefined,
      isOver: false,
    };
    this.incomplete.set(pid, entry);
    pages.on('changed', () => this.look(entry));
    this.look(entry);
  }

  private look(entry: Incomplete): void {
    const { pages } = entry;
    if (entry.isOver) return;
    if (pages.completion !== undefined) return this.finish(entry);
    if (pages.failure !== undefined) return this.lose(entry, pages.failure);
    entry.brokenSinceMs = pages.isLinked ? undefined : (entry.brokenSinceMs ?? awakeMs());
  }

  // The body may have ended, or have moved on and been forgotten here; then there is no record to put right.
  private finish(entry: Incomplete): void {
    entry.isOver = true;
    this.incomplete.delete(entry.pid);
    entry.pages.end();
    this.agent.bodies.memoryComplete(entry.pid, entry.incarnation);
  }

  // krg-pages kills what is left of the body before its end, so that nothing runs on with holes; should that
  // have gone wrong, so do we.
  private lose(entry: Incomplete, why: string): void {
    entry.isOver = true;
    this.incomplete.delete(entry.pid);
    if (!entry.pages.closed) entry.pages.end();
    this.agent.journal.add(
      'error',
      `${entry.pid} (${entry.comm}) is ended here: the rest of its memory was on ${this.agent.peers.name(entry.from)} and cannot come any more: ${why}`,
    );
    const body = this.agent.bodies.get(entry.pid); // its home may have heard of the end already
    if (body?.record.incarnation !== entry.incarnation) return;
    this.agent.bodies.memoryComplete(entry.pid, entry.incarnation);
    if (this.agent.bodies.populated(entry))
      Cgroups.kill(this.agent.bodies.cgroupOf(entry)).catch((error: unknown) =>
        this.agent.log.error({ pid: entry.pid, error: String(error) }, 'cannot end a body'),
      );
  }

  /** What a user reads about a body whose memory is not all here; undefined when it is. */
  troubleOf(pid: number): string | undefined {
    const entry = this.incomplete.get(pid);
    if (entry === undefined) return undefined;
    const from = this.agent.peers.name(entry.from);
    return entry.brokenSinceMs === undefined
      ? `its memory still follows from ${from}`
      : `its memory still follows from ${from}, which cannot be reached; where it needs that it waits`;
  }

  /** How much is still to come, as far as krg-pages has said. */
  get missingBytes(): number {
    return [...this.incomplete.values()].reduce((sum, { pages }) => sum + (pages.missingBytes ?? 0), 0);
  }

  /** Resolves when all memory of a body is here, or it has ended; with a refusal when that takes too long. */
  async awaitComplete(pid: number): Promise<Refusal | undefined> {
    const entry = this.incomplete.get(pid);
    if (entry === undefined) return undefined;
    const isComplete = (): boolean => entry.isOver || entry.pages.completion !== undefined;
    await entry.pages.until(isComplete, COMPLETE_LIMIT_MS, 'its memory is not here').catch(() => undefined);
    return isComplete() ? undefined : refusal('post-copy-timeout', { pid });
  }

  /** Asks the sources of broken connections whether they still have the memory. Periodic. */
  async check(nowMs: number): Promise<void> {
    if (nowMs - this.lastAskedMs < ASK_EVERY_MS) return;
    this.lastAskedMs = nowMs;
    const broken = [...this.incomplete.values()].filter(({ brokenSinceMs }) => brokenSinceMs !== undefined);
    await Promise.all(broken.map((entry) => this.ask(entry, nowMs)));
  }

  private async ask(entry: Incomplete, nowMs: number): Promise<void> {
    const { peers, config } = this.agent;
    const { pid, incarnation, from } = entry;
    const answer = await peers.ask(from, 'Kept', { pid, incarnation: incarnation - 1 }, ASK_LIMIT_MS);
    if (entry.isOver || entry.brokenSinceMs === undefined) return;
    if (answer.ok && answer.value.refusal !== null) this.lose(entry, answer.value.refusal.sentence);
    else if (!answer.ok && nowMs - entry.brokenSinceMs > 1000 * config.limits.host_lost_s)
      this.lose(entry, `it has been unreachable for ${config.limits.host_lost_s} s`);
  }

  close(): void {
    for (const { pages } of this.incomplete.values()) pages.leave();
  }
}
