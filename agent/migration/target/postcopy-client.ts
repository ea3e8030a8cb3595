// The target's side of post-copy: bodies that run while krg-pages still fetches memory of theirs from the
// source.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { Cgroups } from '../../platform/linux/cgroups';
import { PagesLink } from '../../platform/native/pages-link';
import { pagesId } from '../../platform/native/native-link';
import type { GuestRecord } from '../../platform/daemon/record-store';

const RPC_TIMEOUT_MS = 2000;
const COMPLETE_TIMEOUT_MS = 300_000; // that a home waits before it moves the body on
const SOURCE_POLL_INTERVAL_MS = 1000; // while the connection is broken

interface PendingFetch {
  readonly pid: number;
  readonly generation: number;
  readonly comm: string;
  /** Node that has the rest. */
  readonly source: number;
  readonly pages: PagesLink;
  /** Since when the connection has been broken, in awake time (agent/platform/daemon/awake-clock.ts). */
  brokenSinceMs: number | undefined;
  isFinished: boolean;
}

export class PostcopyClient {
  private readonly pendingFetches = new Map<number, PendingFetch>();
  private lastPollMs = 0;

  constructor(
    private readonly agent: Pick<
      AgentContext,
      'guests' | 'config' | 'journal' | 'log' | 'nativeSockets' | 'peers'
    >,
  ) {}

  /** A body is let go; its data connection is of no more use unless memory of it is still missing. */
  takeOver(record: GuestRecord, pages: PagesLink | undefined): void {
    if (record.postcopySource === undefined || pages === undefined) pages?.end();
    else this.track(record, record.postcopySource, pages);
  }

  /**
   * A body that an earlier agent has let go. Without krg-pages nothing is left to be fetched: that stays
   * until it is told to end, and if it dies before, so does the body.
   */
  async adopt(record: GuestRecord): Promise<void> {
    if (record.postcopySource === undefined) return;
    const pages = await PagesLink.find(this.agent, 'fetch', pagesId(record));
    if (pages === undefined) this.agent.guests.markMemoryComplete(record.pid, record.generation);
    else this.track(record, record.postcopySource, pages);
  }

  private track({ pid, generation, comm }: GuestRecord, source: number, pages: PagesLink): void {
    const entry: PendingFetch = {
      pid,
      generation,
      comm,
      source,
      pages,
      brokenSinceMs: undefined,
      isFinished: false,
    };
    this.pendingFetches.set(pid, entry);
    pages.on('changed', () => this.onPagesChanged(entry));
    this.onPagesChanged(entry);
  }

  private onPagesChanged(entry: PendingFetch): void {
    const { pages } = entry;
    if (entry.isFinished) return;
    if (pages.completion !== undefined) return this.finish(entry);
    if (pages.failure !== undefined) return this.fail(entry, pages.failure);
    entry.brokenSinceMs = pages.isLinked ? undefined : (entry.brokenSinceMs ?? awakeMs());
  }

  // The body may have ended, or have moved on and been forgotten here; then there is no record to put right.
  private finish(entry: PendingFetch): void {
    entry.isFinished = true;
    this.pendingFetches.delete(entry.pid);
    entry.pages.end();
    this.agent.guests.markMemoryComplete(entry.pid, entry.generation);
  }

  // krg-pages kills what is left of the body before its end, so that nothing runs on with holes; should that
  // have gone wrong, so do we.
  private fail(entry: PendingFetch, reason: string): void {
    entry.isFinished = true;
    this.pendingFetches.delete(entry.pid);
    if (!entry.pages.closed) entry.pages.end();
    this.agent.journal.add(
      'error',
      `${entry.pid} (${entry.comm}) was killed: post-copy from ${this.agent.peers.name(entry.source)} failed: ${reason}`,
    );
    const guest = this.agent.guests.get(entry.pid); // its home may have heard of the end already
    if (guest?.record.generation !== entry.generation) return;
    this.agent.guests.markMemoryComplete(entry.pid, entry.generation);
    if (this.agent.guests.isPopulated(entry))
      Cgroups.kill(this.agent.guests.cgroupOf(entry)).catch((error: unknown) =>
        this.agent.log.error({ pid: entry.pid, error: String(error) }, 'cannot kill a guest'),
      );
  }

  /** What a user reads about a body whose memory is not all here; undefined when it is. */
  problemOf(pid: number): string | undefined {
    const entry = this.pendingFetches.get(pid);
    if (entry === undefined) return undefined;
    const source = this.agent.peers.name(entry.source);
    return entry.brokenSinceMs === undefined
      ? `post-copy from ${source} is in progress`
      : `post-copy from ${source} is stalled: the node is unreachable, and the process blocks on missing pages`;
  }

  /** How much is still to come, as far as krg-pages has said. */
  get missingBytes(): number {
    return [...this.pendingFetches.values()].reduce((sum, { pages }) => sum + (pages.missingBytes ?? 0), 0);
  }

  /** Resolves when all memory of a body is here, or it has ended; with a refusal when that takes too long. */
  async awaitComplete(pid: number): Promise<Refusal | undefined> {
    const entry = this.pendingFetches.get(pid);
    if (entry === undefined) return undefined;
    const isComplete = (): boolean => entry.isFinished || entry.pages.completion !== undefined;
    await entry.pages
      .until(isComplete, COMPLETE_TIMEOUT_MS, 'post-copy did not complete')
      .catch(() => undefined);
    return isComplete() ? undefined : refusal('post-copy-timeout', { pid });
  }

  /** Asks the sources of broken connections whether they still have the memory. Periodic. */
  async check(nowMs: number): Promise<void> {
    if (nowMs - this.lastPollMs < SOURCE_POLL_INTERVAL_MS) return;
    this.lastPollMs = nowMs;
    const broken = [...this.pendingFetches.values()].filter(
      ({ brokenSinceMs }) => brokenSinceMs !== undefined,
    );
    await Promise.all(broken.map((entry) => this.querySource(entry, nowMs)));
  }

  private async querySource(entry: PendingFetch, nowMs: number): Promise<void> {
    const { peers, config } = this.agent;
    const { pid, generation, source } = entry;
    const answer = await peers.call(
      source,
      'CheckSourcePages',
      { pid, generation: generation - 1 },
      RPC_TIMEOUT_MS,
    );
    if (entry.isFinished || entry.brokenSinceMs === undefined) return;
    if (answer.ok && answer.value.refusal !== null) this.fail(entry, answer.value.refusal.message);
    else if (!answer.ok && nowMs - entry.brokenSinceMs > 1000 * config.limits.remote_timeout_s)
      this.fail(entry, `the node has been unreachable for ${config.limits.remote_timeout_s} s`);
  }

  close(): void {
    for (const { pages } of this.pendingFetches.values()) pages.detach();
  }
}
