// How fast one change becomes known to all, by the product's own board: nobody else has news. Pure.
import { mergeLoadTable, selectEntries } from '../../../scheduler/load-exchange/load-table';
import { type LoadTable } from '../../../scheduler/load-exchange/types';
import { DEFAULT_GOSSIP } from '../../../scheduler/config/config';
import type { Rng } from '../workloads/workload';
import { reportOf } from './report';

export interface DisseminationOptions {
  /** Whether who was told answers with what he knows. */
  readonly pushPull: boolean;
  /** Share of messages that are lost: a question that is lost has no answer either. */
  readonly loss?: number;
}

const MAX_ROUNDS = 1_000;

/**
 * Rounds until every node has the report of the first. In a round each node has one exchange, with what it
 * knew when the round began: rounds of synchronous gossip, as the literature counts them.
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

// 1 when that was news to the listener.
function deliver(
  tables: LoadTable[],
  receiver: number,
  before: readonly LoadTable[],
  sender: number,
): number {
  const table = before[sender] ?? new Map();
  const wasInformed = receiver === 0 || tables[receiver]?.has(1) === true;
  // nothing to tell, or nothing new: the merge would change nothing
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
