// Runs the production load table code in isolation, for comparison with gossip theory. In each round every
// node, in random order, sends its window (its freshest load reports) to one random node.
import { mergeLoadTable, selectEntries } from '../../../scheduler/load-exchange/load-table';
import { type LoadTable, type LoadEntry } from '../../../scheduler/load-exchange/types';
import { DEFAULT_GOSSIP, type GossipConfig } from '../../../scheduler/config/config';
import type { Rng } from '../workloads/workload';
import { reportOf } from './report';

export interface RoundsConfig {
  readonly nodes: number;
  readonly window: number;
  /** The capacity of a load table. Use the number of nodes when the theory assumes unbounded tables. */
  readonly tableSize: number;
  /** Whether the receiver replies with its own window. */
  readonly pushPull: boolean;
  /** The fraction of messages, including replies, that are lost. */
  readonly loss?: number;
}

/** The duration of a round. The value is arbitrary. */
export const ROUND_MS = 1_000;

export class GossipRounds {
  readonly tables: LoadTable[];
  private readonly gossip: GossipConfig;
  private now = 0;
  private round = 0;

  constructor(
    private readonly config: RoundsConfig,
    private readonly rng: Rng,
    /** Whether the node with this index adds its own report to the window that it sends. */
    private readonly hasUpdate: (node: number) => boolean = () => true,
  ) {
    this.tables = Array.from({ length: config.nodes }, (): LoadTable => emptyTable());
    this.gossip = {
      ...DEFAULT_GOSSIP,
      windowSize: config.window,
      tableSize: config.tableSize,
      entryTtlMs: Number.MAX_SAFE_INTEGER,
    };
  }

  /** Runs one round, in which every node gossips once at a random time. */
  run(): void {
    const moments = this.tables
      .map((_, node) => ({ node, at: this.rng() }))
      .sort((left, right) => left.at - right.at);
    for (const { node, at } of moments) {
      this.now = (this.round + at) * ROUND_MS;
      const other = (node + 1 + Math.floor(this.rng() * (this.tables.length - 1))) % this.tables.length;
      const delivered = this.send(node, other);
      if (delivered && this.config.pushPull) this.send(other, node);
    }
    this.round += 1;
    this.now = this.round * ROUND_MS;
  }

  /** Returns the ages of a node's reports about other nodes, in rounds, youngest first. */
  ages(node: number): number[] {
    return entriesOf(this.tables[node])
      .map(({ sampledAtMs }) => (this.now - sampledAtMs) / ROUND_MS)
      .sort((left, right) => left - right);
  }

  /** Returns the number of other nodes that have a report about `node`. */
  countInformed(node: number): number {
    return this.tables.filter(
      (table, at) => at !== node && entriesOf(table).some(({ nodeId }) => nodeId === node + 1),
    ).length;
  }

  private send(from: number, to: number): boolean {
    if (this.config.loss !== undefined && this.rng() < this.config.loss) return false;
    const ownEntry: LoadEntry | undefined = this.hasUpdate(from)
      ? { ...reportOf(from + 1), seq: Math.round(this.now * 1e6), sampledAtMs: this.now }
      : undefined;
    const window = selectEntries(this.tables[from] ?? emptyTable(), ownEntry, this.now, this.gossip);
    this.tables[to] = mergeLoadTable(this.tables[to] ?? emptyTable(), window, to + 1, this.now, this.gossip);
    return true;
  }
}

function emptyTable(): LoadTable {
  return new Map();
}

function entriesOf(table: LoadTable | undefined): LoadEntry[] {
  return table === undefined ? [] : [...table.values()];
}
