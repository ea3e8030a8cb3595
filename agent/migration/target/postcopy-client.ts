// The target node's part of post-copy. Tracks the guests (migrated process trees) that already run here while
// the helper krg-pages still fetches their memory from the source node. Kills a guest whose remaining memory
// is lost.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { PagesLink } from '../../platform/native/pages-link';
import { pagesId } from '../../platform/native/native-link';
import type { GuestRecord } from '../../platform/daemon/record-store';
import { estimatePendingBytes } from './incoming-memory';

const RPC_TIMEOUT_MS = 2000;
// The longest wait in the AwaitMemory RPC. Matches MEMORY_TIMEOUT_MS in ../home/coordinator.ts.
const COMPLETE_TIMEOUT_MS = 300_000;
const SOURCE_POLL_INTERVAL_MS = 1000; // applies while the data connection is down

interface PendingFetch {
  readonly pid: number;
  readonly generation: number;
  readonly comm: string;
  /** The node that holds the remaining memory. */
  readonly source: number;
  readonly announcedBytes: number;
  readonly pages: PagesLink;
  /** Since when the data connection has been down, on the clock of agent/platform/daemon/awake-clock.ts. */
  brokenSinceMs: number | undefined;
  isFinished: boolean;
}

/** Supervises the post-copy transfers to this node. */
export class PostcopyClient {
  private readonly pendingFetches = new Map<number, PendingFetch>();
  private lastPollMs = 0;

  constructor(
    private readonly agent: Pick<
      AgentContext,
      'guests' | 'config' | 'journal' | 'log' | 'nativeSockets' | 'peers'
    >,
  ) {}

  /**
   * Takes over the data connection of a guest that is about to resume.
   *
   * @returns a function that closes the connection unless the guest still lacks memory. Call the function after
   *   the resume, because the helper's exit would prolong the downtime.
   */
  takeOver(record: GuestRecord, pages: PagesLink | undefined): () => void {
    if (record.postcopySource === undefined || pages === undefined) return () => pages?.endAfterResume();
    this.track(record, record.postcopySource, pages);
    return () => undefined;
  }

  /**
   * Tracks a guest resumed before the agent restarted. If krg-pages is gone, no memory remains to be
   * fetched: the helper runs until the agent ends it, and if the helper dies earlier, the guest is killed
   * too.
   */
  async adopt(record: GuestRecord): Promise<void> {
    const pages = await PagesLink.find(this.agent, 'fetch', pagesId(record));
    // The previous agent may have died during the resume, before it ended the helper.
    if (record.postcopySource === undefined) pages?.endAfterResume();
    else if (pages === undefined) this.agent.guests.markMemoryComplete(record.pid, record.generation);
    else this.track(record, record.postcopySource, pages);
  }

  private track(
    { pid, generation, comm, announcedBytes = Infinity }: GuestRecord,
    source: number,
    pages: PagesLink,
  ): void {
    const entry: PendingFetch = {
      pid,
      generation,
      comm,
      source,
      announcedBytes,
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
    entry.brokenSinceMs = pages.isConnected ? undefined : (entry.brokenSinceMs ?? awakeMs());
  }

  // Completes a transfer. The guest may have exited or migrated again, in which case there is no record to
  // update.
  private finish(entry: PendingFetch): void {
    entry.isFinished = true;
    this.pendingFetches.delete(entry.pid);
    entry.pages.endAfterResume();
    this.agent.guests.markMemoryComplete(entry.pid, entry.generation);
  }

  // Handles the loss of the remaining memory. krg-pages kills the guest before exiting, so that no process
  // runs with missing pages. The agent also kills the guest, in case krg-pages failed to do so. The home
  // node then finds the guest lost, and restarts a job from its checkpoint.
  private fail(entry: PendingFetch, reason: string): void {
    entry.isFinished = true;
    this.pendingFetches.delete(entry.pid);
    entry.pages.end();
    const { guests, journal, log, peers } = this.agent;
    const message = `post-copy from ${peers.name(entry.source)} failed: ${reason}`;
    const guest = guests.get(entry.pid);
    // The guest is gone if its exit has already been reported to the home node.
    if (guest?.record.generation !== entry.generation)
      return journal.add('error', `${entry.pid} (${entry.comm}) was killed: ${message}`);
    guests
      .kill(guest, message)
      .catch((error: unknown) => log.error({ pid: entry.pid, error: String(error) }, 'cannot kill a guest'));
  }

  /** Returns a status message for the user if a guest's memory is incomplete, and undefined otherwise. */
  problemOf(pid: number): string | undefined {
    const entry = this.pendingFetches.get(pid);
    if (entry === undefined) return undefined;
    const source = this.agent.peers.name(entry.source);
    return entry.brokenSinceMs === undefined
      ? `post-copy from ${source} is in progress`
      : `post-copy from ${source} is stalled: the node is unreachable, and the process blocks on missing pages`;
  }

  /** The estimated total number of bytes still to be fetched. */
  get pendingBytes(): number {
    return [...this.pendingFetches.values()].reduce(
      (sum, { announcedBytes, pages }) => sum + estimatePendingBytes(announcedBytes, pages),
      0,
    );
  }

  /** Waits until a guest has all its memory or the transfer has ended. Resolves with a refusal on timeout. */
  async awaitComplete(pid: number): Promise<Refusal | undefined> {
    const entry = this.pendingFetches.get(pid);
    if (entry === undefined) return undefined;
    const isComplete = (): boolean => entry.isFinished || entry.pages.completion !== undefined;
    await entry.pages
      .until(isComplete, COMPLETE_TIMEOUT_MS, 'post-copy did not complete')
      .catch(() => undefined);
    return isComplete() ? undefined : refusal('post-copy-timeout', { pid });
  }

  /**
   * For each broken data connection, asks the source whether the memory still exists. Called periodically.
   */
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
    const answer = await peers.call(source, 'CheckSourcePages', { pid, generation }, RPC_TIMEOUT_MS);
    if (entry.isFinished || entry.brokenSinceMs === undefined) return;
    if (answer.ok && answer.value.refusal !== null) this.fail(entry, answer.value.refusal.message);
    else if (!answer.ok && nowMs - entry.brokenSinceMs > 1000 * config.limits.remote_timeout_s)
      this.fail(entry, `the node has been unreachable for ${config.limits.remote_timeout_s} s`);
  }

  close(): void {
    for (const { pages } of this.pendingFetches.values()) pages.detach();
  }
}
