// Measures how fast gossip spreads a single load report to all nodes, using the production load table code.
// No other node has anything to report.
import { mergeLoadTable, selectEntries } from '../../../scheduler/load-exchange/load-table';
import { type LoadTable } from '../../../scheduler/load-exchange/types';
import { DEFAULT_GOSSIP } from '../../../scheduler/config/config';
import type { Rng } from '../workloads/workload';
import { reportOf } from './report';

export interface DisseminationOptions {
  /** Whether the receiver of a gossip message replies with its own entries. */
  readonly pushPull: boolean;
  /** The fraction of messages that are lost. A lost message also gets no reply. */
  readonly loss?: number;
}

const MAX_ROUNDS = 1_000;

/**
 * Returns the number of rounds until every node has the first node's report, or Infinity if `MAX_ROUNDS` is
 * not enough. Rounds are synchronous, as in the literature: each node starts one exchange per round, and
 * sends only what it knew at the start of the round.
 */
export function roundsToDisseminate(
  nodes: number,
  rng: Rng,
  { pushPull, loss = 0 }: DisseminationOptions,
): number {
  let tables: LoadTable[] = Array.from({ length: nodes }, (): LoadTable => new Map());
  let informed = 1;
  for (let round = 1; round <= MAX_ROUNDS; round++) {
    const before = tables;
    tables = [...before];
    for (let node = 0; node < nodes; node++) {
      const other = (node + 1 + Math.floor(rng() * (nodes - 1))) % nodes;
      if (loss > 0 && rng() < loss) continue;
      informed += deliver(tables, other, before, node);
      if (pushPull && !(loss > 0 && rng() < loss)) informed += deliver(tables, node, before, other);
    }
    if (informed === nodes) return round;
  }
  return Infinity;
}

// Merges the sender's entries into the receiver's table. Returns 1 if the receiver has just learned the
// report, and otherwise 0.
function deliver(
  tables: LoadTable[],
  receiver: number,
  before: readonly LoadTable[],
  sender: number,
): number {
  const table = before[sender] ?? new Map();
  const wasInformed = receiver === 0 || tables[receiver]?.has(1) === true;
  // Skip the merge if the receiver already has the report or the sender does not have it.
  if (wasInformed || (sender !== 0 && table.size === 0)) return 0;
  const ownEntry = sender === 0 ? { ...reportOf(1), sampledAtMs: 0 } : undefined;
  tables[receiver] = mergeLoadTable(
    tables[receiver] ?? new Map(),
    selectEntries(table, ownEntry, 0, DEFAULT_GOSSIP),
    receiver + 1,
    0,
    DEFAULT_GOSSIP,
  );
  return tables[receiver]?.has(1) === true ? 1 : 0;
}
