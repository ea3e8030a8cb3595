// The source node's part of post-copy, after the commit. The process tree already runs on the target, and
// fetches its remaining pages from the helper krg-pages on this node. This module keeps the memory until the
// target has all pages or no longer needs them. Frozen processes (memory holders) keep the address spaces
// alive, and records on disk let the next agent continue after a crash.
import { join } from 'node:path';
import { isRetainedMemoryObsolete } from '../protocol/in-doubt';
import type { AgentContext } from '../../context';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { queryLocation } from '../common/query-location';
import { openMemory, openSender, type DataLink } from '../common/data-link';
import { PagesLink } from '../../platform/native/pages-link';
import { readStat } from '../../platform/linux/proc/proc';
import { RecordStore } from '../../platform/daemon/record-store';
import {
  freezeCgroupName,
  isMemoryNeeded,
  takePages,
  type FrozenTree,
  type FrozenTrees,
  type MemoryHolder,
} from './frozen-trees';

type Dependencies = Pick<
  AgentContext,
  | 'bandwidth'
  | 'cgroups'
  | 'config'
  | 'dialingHelpers'
  | 'files'
  | 'guests'
  | 'identity'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

export interface RetainedMemoryRecord {
  readonly pid: number;
  readonly comm: string;
  /** The generation of the copy that owned the memory. */
  readonly generation: number;
  /** The name of the frozen cgroup that contains the memory holders. */
  readonly cgroup: string;
  /** True if the memory comes from the original processes on the home node, and false for a guest. */
  readonly isOriginal: boolean;
  /**
   * The ID of the migration that brought the tree to this node, needed to find the tree's shim. 0 if the tree
   * started here.
   */
  readonly arrivalMigrationId: number;
  readonly data: DataLink;
  readonly memoryHolders: readonly MemoryHolder[];
}

interface RetainedMemory {
  readonly record: RetainedMemoryRecord;
  /** The sending end of the data connection. Undefined while krg-pages is not running. */
  pages: PagesLink | undefined;
  isRestarting: boolean;
  /** The number of times that krg-pages was restarted. */
  restarts: number;
  /** Since when the home node has been unreachable, on the clock of agent/platform/daemon/awake-clock.ts. */
  silentSinceMs?: number | undefined;
  /** Set once the release has started. Resolves when all resources are freed. */
  ending?: Promise<void>;
}

const RPC_TIMEOUT_MS = 1000;
const MAX_SENDER_RESTARTS = 3;

/** Retains the memory of migrated trees, and supervises the krg-pages processes that send the memory. */
export class PostcopyServer {
  private readonly recordStore: RecordStore<RetainedMemoryRecord>;
  private readonly retained = new Map<number, RetainedMemory>();

  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
  ) {
    this.recordStore = new RecordStore(join(agent.config.paths.state, 'following'), 'agent');
  }

  /** Loads the previous agent's records, and reconnects to the krg-pages processes. */
  async adopt(): Promise<void> {
    for (const record of this.recordStore.readAll())
      this.add(record, await PagesLink.find(this.agent, 'serve', record.data.id));
  }

  /**
   * Takes over a frozen tree's data connection, cgroup and memory holders after the commit. Any original
   * processes must already have become deputies. The holders are killed when the memory is no longer needed.
   *
   * @param memoryHolders the krg-holder processes, or the frozen guest processes themselves
   */
  async takeOver(tree: FrozenTree, memoryHolders: readonly MemoryHolder[]): Promise<void> {
    const { pid, comm, generation, isOriginal, data } = tree.record;
    // The record already exists if the previous agent crashed in the middle of this method.
    if (this.get(pid)?.data.id !== data.id) {
      await this.release(pid);
      const arrivalMigrationId = this.agent.guests.get(pid)?.record.migrationId ?? 0;
      const cgroup = freezeCgroupName(tree.record);
      const record = { pid, comm, generation, cgroup, isOriginal, arrivalMigrationId, data, memoryHolders };
      this.recordStore.write(pid, record);
      this.add(record, takePages(tree));
    }
    if (!isOriginal) this.agent.guests.forget(pid, generation, true);
    this.frozen.forget(tree);
    const memory = this.retained.get(pid);
    if (memory !== undefined) await this.checkSender(memory);
  }

  private add(record: RetainedMemoryRecord, pages: PagesLink | undefined): void {
    const memory: RetainedMemory = { record, pages, isRestarting: false, restarts: 0 };
    this.retained.set(record.pid, memory);
    this.watchSender(memory);
    this.hideHolders();
  }

  get(pid: number): RetainedMemoryRecord | undefined {
    return this.retained.get(pid)?.record;
  }

  all(): RetainedMemoryRecord[] {
    return [...this.retained.values()].map(({ record }) => record);
  }

  /**
   * Returns whether the target still needs memory from this node, as far as this node knows. Covers both retained
   * memory and trees that are still frozen.
   */
  isNeeded(pid: number, targetGeneration: number): boolean {
    const tree = this.frozen.get(pid);
    if (tree?.record.data.targetGeneration === targetGeneration) return isMemoryNeeded(tree);
    const memory = this.retained.get(pid);
    return (
      memory?.record.data.targetGeneration === targetGeneration && memory.pages?.completion === undefined
    );
  }

  /** Whether any other node still needs memory from this node. */
  get isServing(): boolean {
    return this.retained.size > 0 || this.frozen.all().some(isMemoryNeeded);
  }

  /** Returns the node that is fetching the memory of a migrated tree, if any. */
  targetOf(pid: number): number | undefined {
    const tree = this.frozen.get(pid);
    return tree?.record.isPostcopy === true ? tree.record.target : this.get(pid)?.data.target;
  }

  private watchSender(memory: RetainedMemory): void {
    if (memory.pages === undefined) return;
    memory.pages.on('changed', () => void this.checkSender(memory));
    this.agent.dialingHelpers.add(memory.pages.link, memory.record.data.target);
  }

  private async checkSender(memory: RetainedMemory): Promise<void> {
    const { pages, record } = memory;
    if (this.retained.get(record.pid) !== memory || this.isStillFrozenTree(memory)) return;
    try {
      if (pages?.completion !== undefined) await this.release(record.pid);
      else if (pages === undefined || pages.closed || pages.failure !== undefined)
        await this.restartSender(memory);
    } catch (error) {
      this.agent.log.error(
        { pid: record.pid, error: String(error) },
        'cannot stop the post-copy memory holder',
      );
    }
  }

  // True if the previous agent crashed before `takeOver` finished. The cgroup may then still contain original
  // processes, which must not be killed.
  private isStillFrozenTree({ record: { pid, data } }: RetainedMemory): boolean {
    return this.frozen.get(pid)?.record.data.id === data.id;
  }

  // Restarts krg-pages after the helper has died. The holders still have the memory.
  private async restartSender(memory: RetainedMemory): Promise<void> {
    if (memory.ending !== undefined || memory.isRestarting) return;
    if (memory.restarts++ >= MAX_SENDER_RESTARTS) return this.abandon(memory, 'krg-pages failed to start');
    memory.isRestarting = true;
    await this.startSender(memory).finally(() => (memory.isRestarting = false));
  }

  private async startSender(memory: RetainedMemory): Promise<void> {
    const { record } = memory;
    const { agent } = this;
    const liveHolders = record.memoryHolders.filter(
      (memoryHolder) => readStat(memoryHolder.outerPid)?.startTicks === memoryHolder.startTicks,
    );
    memory.pages?.detach();
    memory.pages = undefined;
    if (liveHolders.length < record.memoryHolders.length || liveHolders.length === 0)
      return this.abandon(memory);
    agent.journal.add('error', `krg-pages of ${record.pid} (${record.comm}) exited and was restarted`);
    try {
      const pages = await openSender(agent, record.data);
      memory.pages = pages;
      await openMemory(pages, liveHolders);
      this.watchSender(memory);
    } catch (error) {
      agent.log.error({ pid: record.pid, error: String(error) }, 'cannot restart krg-pages');
      memory.pages?.end();
      memory.pages = undefined; // The next check retries, because the holders still have the memory.
    }
  }

  private async abandon(
    memory: RetainedMemory,
    reason = 'the process that held the memory has exited',
  ): Promise<void> {
    const { pid, comm, data } = memory.record;
    this.agent.journal.add(
      'error',
      `lost the memory of ${pid} (${comm}) before post-copy to ${this.agent.peers.name(data.target)} completed: ${memory.pages?.failure ?? reason}`,
    );
    await this.release(pid);
  }

  /** Kills the memory holders and removes the record. Idempotent. */
  private async release(pid: number): Promise<void> {
    const memory = this.retained.get(pid);
    if (memory === undefined) return;
    // Deferred so that `ending` is set first: the release emits `changed`, which calls this method again.
    memory.ending ??= Promise.resolve().then(() => this.releaseResources(memory));
    await memory.ending;
  }

  private async releaseResources({ record, pages }: RetainedMemory): Promise<void> {
    const { pid, generation, cgroup, isOriginal, arrivalMigrationId, data, memoryHolders } = record;
    const { completion } = pages ?? {};
    if (completion !== undefined) this.agent.bandwidth.record(data.target, completion.bytes, completion.ms);
    pages?.end();
    try {
      await this.agent.files.clearRobustLists(memoryHolders);
      await this.agent.cgroups.killAndRemove(cgroup);
      if (!isOriginal)
        await this.agent.guests.dismissShim({ pid, generation, migrationId: arrivalMigrationId });
    } finally {
      this.retained.delete(pid);
      this.recordStore.remove(pid);
      this.hideHolders();
    }
  }

  /** Resolves when this node no longer holds memory of a migrated tree, or after `timeoutMs`. */
  async waitUntilReleased(pid: number, timeoutMs: number): Promise<void> {
    const isHere = (): boolean => this.retained.has(pid) || this.frozen.get(pid)?.record.isPostcopy === true;
    for (const deadlineMs = performance.now() + timeoutMs; isHere() && performance.now() < deadlineMs;)
      await new Promise((resolve) => setTimeout(resolve, 5));
  }

  /**
   * Marks the memory holders in the process table, so that the rest of the agent does not treat them as
   * users' processes.
   */
  private hideHolders(): void {
    const outerPids = this.all().flatMap(({ cgroup }) => this.agent.cgroups.pidsBelow(cgroup));
    this.agent.table.setMemoryHolders(new Set(outerPids));
  }

  /**
   * Releases memory that is no longer needed because the tree has exited or has migrated again. Called
   * periodically.
   */
  async check(): Promise<void> {
    for (const memory of [...this.retained.values()]) {
      // A krg-pages of the previous agent may have exited before this agent started.
      await this.checkSender(memory);
      if (this.isStillFrozenTree(memory) || !(await this.isObsolete(memory))) continue;
      // During the query, the tree may have returned and left again. The later migration's memory must stay.
      if (this.retained.get(memory.record.pid) === memory) await this.release(memory.record.pid);
    }
  }

  // Queries the home node to find out whether the memory is still needed. After a long silence with no data
  // connection, the memory is obsolete too: the home node has either failed or given up the tree.
  private async isObsolete(memory: RetainedMemory): Promise<boolean> {
    const answer = await queryLocation(this.agent, memory.record, RPC_TIMEOUT_MS);
    memory.silentSinceMs = answer === undefined ? (memory.silentSinceMs ?? awakeMs()) : undefined;
    if (answer !== undefined) return isRetainedMemoryObsolete(memory.record.data, answer);
    return (
      memory.pages?.isConnected !== true &&
      awakeMs() - (memory.silentSinceMs ?? 0) > 1000 * this.agent.config.limits.home_timeout_s
    );
  }

  close(): void {
    for (const { pages } of this.retained.values()) pages?.detach();
  }
}
