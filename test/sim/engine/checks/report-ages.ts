// Checks that news is as old as boards say: never older than it is, and younger by no more than the time it
// was under way, which no age counts. In small clusters, at every message.
import type { LoadUpdates, NodeReport } from '../../../../scheduler/load-exchange/types';
import { SortedLoadTable } from '../../../../scheduler/load-exchange/sorted-load-table';
import { GossipWindow } from '../../../../scheduler/load-exchange/window';
import type { Agent } from '../agents/agent';
import type { InvariantChecker } from './invariants';
import type { World } from '../world';

/**
 * In larger clusters decisions alone are looked at (audit.ts): this remembers a figure for each pair of
 * nodes.
 */
const MAX_NODES = 128;

interface Sent {
  readonly atUs: number;
  readonly transitUs: readonly number[];
}

export class ReportAgeChecker {
  /** By node: how long what it knows of each other was under way in all, in microseconds. */
  private readonly transitUs: readonly number[][];
  private readonly sent = new WeakMap<LoadUpdates, Sent>();
  readonly isEnabled: boolean;

  constructor(
    private readonly world: World,
    private readonly invariants: InvariantChecker,
  ) {
    this.isEnabled = world.size <= MAX_NODES;
    this.transitUs = this.isEnabled
      ? Array.from({ length: world.size + 1 }, () => new Array<number>(world.size + 1).fill(0))
      : [];
  }

  /** An agent tells others, unasked or with an answer. */
  recordSent(from: number, updates: LoadUpdates): void {
    const transitUs = this.transitUs[from]?.slice();
    if (transitUs === undefined) return;
    transitUs[from] = 0;
    this.sent.set(updates, { atUs: this.world.nowUs, transitUs });
  }

  /** An agent has heard it, and its board is what came of it. */
  checkReceived(agent: Agent, updates: LoadUpdates): void {
    const sent = this.sent.get(updates);
    const transitByNode = this.transitUs[agent.id];
    if (sent === undefined || transitByNode === undefined) return;
    const nowMs = agent.clock.nowMs(this.world.nowUs);
    const visit = (report: NodeReport, ageMs: number): void =>
      this.compare(
        agent,
        report,
        nowMs - ageMs,
        transitByNode,
        this.world.nowUs - sent.atUs + (sent.transitUs[report.nodeId] ?? 0),
      );
    if (updates instanceof GossipWindow) return forEachEntry(updates, visit);
    for (const entry of updates) visit(entry, entry.ageMs);
  }

  private compare(
    agent: Agent,
    { nodeId, bootEpoch, seq }: NodeReport,
    claimedMs: number,
    transitByNode: number[],
    transitUs: number,
  ): void {
    const { nodeIds, reports, sampledAtMs } = SortedLoadTable.of(agent.scheduler.loadTable);
    const position = nodeIds.indexOf(nodeId);
    const report = reports[position];
    if (report?.seq !== seq || report.bootEpoch !== bootEpoch) return;
    const atMs = sampledAtMs[position] as number;
    // Of the same news by two ways the older age is believed, and with it its way.
    if (atMs === claimedMs) transitByNode[nodeId] = transitUs;
    this.invariants.checkAge(
      agent,
      { nodeId, bootEpoch, seq, sampledAtMs: atMs },
      transitByNode[nodeId] ?? 0,
    );
  }
}

// Its entries are made for each who asks for them: they are left where they are.
function forEachEntry(window: GossipWindow, visit: (report: NodeReport, ageMs: number) => void): void {
  const {
    selfEntry,
    otherCount,
    loadTable: { reports, sampledAtMs },
  } = window;
  if (selfEntry !== undefined) visit(selfEntry, window.ageMs(selfEntry.sampledAtMs));
  for (let position = 0; position < otherCount; position += 1)
    visit(reports[position] as NodeReport, window.ageMs(sampledAtMs[position] as number));
}
