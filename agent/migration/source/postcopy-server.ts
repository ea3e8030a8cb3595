// The source after the commit of a post-copy move: keeps memory that the target still needs, until it has all
// of it or nobody wants it any more. The memory is held by processes that never run; records outlive the agent.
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
  /** Incarnation of the copy whose memory this was. */
  readonly generation: number;
  /** Name of the frozen cgroup with all that is left of it. */
  readonly cgroup: string;
  readonly isOriginal: boolean;
  /** Number of the attempt that had brought it here, by which its shim is found; 0: it was born here. */
  readonly arrivalMigrationId: number;
  readonly data: DataLink;
  readonly memoryHolders: readonly MemoryHolder[];
}

interface RetainedMemory {
  readonly record: RetainedMemoryRecord;
  /** The sending side of the data connection; undefined while krg-pages is gone. */
  pages: PagesLink | undefined;
  isRestarting: boolean;
  /** How often krg-pages was started anew. */
  restarts: number;
  /** Since when its home could not be asked; in awake time (agent/platform/daemon/awake-clock.ts). */
  silentSinceMs?: number | undefined;
  /** It is being let go; resolves when nothing of it is left. */
  ending?: Promise<void>;
}

const RPC_TIMEOUT_MS = 1000;
const MAX_SENDER_RESTARTS = 3;

export class PostcopyServer {
  private readonly recordStore: RecordStore<RetainedMemoryRecord>;
  private readonly retained = new Map<number, RetainedMemory>();

  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
  ) {
    this.recordStore = new RecordStore(join(agent.config.paths.state, 'following'), 'agent');
  }

  /** Finds the memory again that an earlier agent kept. */
  async adopt(): Promise<void> {
    for (const record of this.recordStore.readAll())
      this.add(record, await PagesLink.find(this.agent, 'serve', record.data.id));
  }

  /**
   * Takes over what is left of a unit when none of its originals is: its data connection, its cgroup and
   * `keepers` in that, which are holders or the frozen body itself. They end when nobody needs the memory.
   */
  async takeOver(tree: FrozenTree, memoryHolders: readonly MemoryHolder[]): Promise<void> {
    const { pid, comm, generation, isOriginal, data } = tree.record;
    // an earlier agent may have died in the middle of this
    if (this.get(pid)?.generation !== generation) {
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
   * Whether memory of this incarnation is here that its target still needs, as far as is known here: kept, or
   * of a unit that is frozen yet.
   */
  isNeeded(pid: number, generation: number): boolean {
    const tree = this.frozen.get(pid);
    if (tree?.record.generation === generation) return isMemoryNeeded(tree);
    const memory = this.retained.get(pid);
    return memory?.record.generation === generation && memory.pages?.completion === undefined;
  }

  /** Whether memory is here that others still need. */
  get isServing(): boolean {
    return this.retained.size > 0 || this.frozen.all().some(isMemoryNeeded);
  }

  /** Which node fetches the memory of a unit that has left. */
  targetOf(pid: number): number | undefined {
    const tree = this.frozen.get(pid);
    return tree?.record.isPostcopy === true ? tree.record.target : this.get(pid)?.data.target;
  }

  private watchSender(memory: RetainedMemory): void {
    memory.pages?.on('changed', () => void this.checkSender(memory));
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

  // An earlier agent died before it had taken over: there may be originals in the cgroup.
  private isStillFrozenTree({ record: { pid, generation } }: RetainedMemory): boolean {
    return this.frozen.get(pid)?.record.generation === generation;
  }

  // krg-pages was killed: the memory is still here.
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
      memory.pages = undefined; // the next look tries again: the memory is still here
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

  /** Nobody needs the memory any more: what kept it ends. */
  private async release(pid: number): Promise<void> {
    const memory = this.retained.get(pid);
    if (memory === undefined) return;
    memory.ending ??= Promise.resolve().then(() => this.releaseResources(memory)); // `changed` comes while it ends
    await memory.ending;
  }

  private async releaseResources({ record, pages }: RetainedMemory): Promise<void> {
    const { pid, generation, cgroup, isOriginal, arrivalMigrationId, data, memoryHolders } = record;
    const { completion } = pages ?? {};
    if (completion !== undefined) this.agent.bandwidth.record(data.target, completion.bytes, completion.ms);
    pages?.end();
    try {
      await this.agent.files.clearRobustLists(memoryHolders.map(({ outerPid }) => outerPid));
      await this.agent.cgroups.killAndRemove(cgroup);
      if (!isOriginal)
        await this.agent.guests.dismissShim({ pid, generation, migrationId: arrivalMigrationId });
    } finally {
      this.retained.delete(pid);
      this.recordStore.remove(pid);
      this.hideHolders();
    }
  }

  /** Resolves when nothing of a unit that has left is here any more, or after the time. */
  async waitUntilReleased(pid: number, timeoutMs: number): Promise<void> {
    const isHere = (): boolean => this.retained.has(pid) || this.frozen.get(pid)?.record.isPostcopy === true;
    for (const deadlineMs = performance.now() + timeoutMs; isHere() && performance.now() < deadlineMs;)
      await new Promise((resolve) => setTimeout(resolve, 5));
  }

  /** Whose processes these are matters to nobody else on this node. */
  private hideHolders(): void {
    const outerPids = this.all().flatMap(({ cgroup }) => this.agent.cgroups.pidsBelow(cgroup));
    this.agent.table.setMemoryHolders(new Set(outerPids));
  }

  /** Ends what nobody needs any more: the program has ended, or runs elsewhere by now. Periodic. */
  async check(): Promise<void> {
    for (const memory of [...this.retained.values()]) {
      await this.checkSender(memory); // an earlier agent's krg-pages may have ended before this one began
      if (!this.isStillFrozenTree(memory) && (await this.isObsolete(memory)))
        await this.release(memory.record.pid);
    }
  }

  // A home that is silent for long has ended the program as well, if it is there at all.
  private async isObsolete(memory: RetainedMemory): Promise<boolean> {
    const { generation, data } = memory.record;
    const answer = await queryLocation(this.agent, memory.record, RPC_TIMEOUT_MS);
    memory.silentSinceMs = answer === undefined ? (memory.silentSinceMs ?? awakeMs()) : undefined;
    if (answer !== undefined) return isRetainedMemoryObsolete({ target: data.target, generation }, answer);
    return (
      memory.pages?.isLinked !== true &&
      awakeMs() - (memory.silentSinceMs ?? 0) > 1000 * this.agent.config.limits.home_timeout_s
    );
  }

  close(): void {
    for (const { pages } of this.retained.values()) pages?.detach();
  }
}
