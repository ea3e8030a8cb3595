// Checks the ages of load reports in the agents' load tables, whenever reports arrive in a small simulated
// cluster. Unless a clock has jumped, an agent must not overestimate a report's age. Ages do not include
// network transit time, so an agent may underestimate an age by at most the report's total transit time.
import type { LoadUpdates, NodeReport } from '../../../../scheduler/load-exchange/types';
import { SortedLoadTable } from '../../../../scheduler/load-exchange/sorted-load-table';
import { GossipWindow } from '../../../../scheduler/load-exchange/window';
import type { Agent } from '../agents/agent';
import type { InvariantChecker } from './invariants';
import type { World } from '../world';

/**
 * This checker stores a value for each pair of nodes, so larger clusters disable it. In those clusters, ages
 * are checked only when a decision uses a report (invariants.ts).
 */
const MAX_NODES = 128;

interface Sent {
  readonly atUs: number;
  readonly transitUs: readonly number[];
}

export class ReportAgeChecker {
  /**
   * `transitUs[a][b]` is the total transit time, over all hops, of the report about node b that node a holds.
   */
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

  /** Records that an agent sends load reports, in a gossip message or attached to an RPC response. */
  recordSent(from: number, updates: LoadUpdates): void {
    const transitUs = this.transitUs[from]?.slice();
    if (transitUs === undefined) return;
    transitUs[from] = 0;
    this.sent.set(updates, { atUs: this.world.nowUs, transitUs });
  }

  /**
   * Checks the ages of received reports. Call this after the agent has merged the reports into its load
   * table.
   */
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
    // If the same report arrives by two routes, the load table keeps the higher age. Track the transit time
    // of the route whose age was kept.
    if (atMs === claimedMs) transitByNode[nodeId] = transitUs;
    this.invariants.checkAge(
      agent,
      { nodeId, bootEpoch, seq, sampledAtMs: atMs },
      transitByNode[nodeId] ?? 0,
    );
  }
}

// Visits the reports in place. Iterating over the window itself would allocate a new object for each entry.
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
