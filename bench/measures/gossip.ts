// Benchmark: the CPU and network cost of gossip (load reports and failure detection) in a three-node cluster.
// The cost is measured with all nodes idle, and with one busy node, which makes the agents gossip at their
// fast rate.
import { formatSpread, spreadOf, formatTable, type Spread } from '../report/format';
import { BenchLab } from './lab';
import { measureAgentCost, type AgentCost } from './agent-cost';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';

// A short wait is enough: a node's reported load rises immediately, and the other agents switch to the fast
// gossip rate as soon as they receive the report.
const SETTLE_MS = 5000;
const SECONDS = 10;
const SAMPLE_COUNT = 3;
const MAX_BYTES_PER_S = 3000; // target for the agents' traffic in each direction, with three nodes

interface GossipCost {
  readonly cpuPercent: Spread;
  readonly sentPerS: Spread;
  readonly receivedPerS: Spread;
}

async function measureGossipCost(lab: BenchLab): Promise<GossipCost> {
  await new Promise((resolve) => setTimeout(resolve, SETTLE_MS));
  const costs: AgentCost[] = [];
  for (let time = 0; time < SAMPLE_COUNT; time++) costs.push(await measureAgentCost(lab, SECONDS));
  const spreadBy = (metric: (cost: AgentCost) => number): Spread => spreadOf(costs.map(metric));
  return {
    cpuPercent: spreadBy((cost) => cost.cpuPercent),
    sentPerS: spreadBy((cost) => cost.sentPerS),
    receivedPerS: spreadBy((cost) => cost.receivedPerS),
  };
}

/**
 * Runs the benchmark. All metrics are taken on n1. The busy loop runs on n2, so that the agent on n1 has its
 * CPU to itself in both measurements.
 */
export async function benchGossip(): Promise<void> {
  const runConditions = describeConditions();
  await BenchLab.with(['--balance', 'off', '--nodes', '3'], async (lab) => {
    const idle = await measureGossipCost(lab);
    const loop = lab.spawn('n2', ['sh', '-c', 'while :; do :; done & read -r _; kill $!']);
    const busy = await measureGossipCost(lab);
    loop.stdin?.end('\n');
    const lines = (
      [
        ['idle', idle],
        ['one node is busy', busy],
      ] as const
    ).map(([name, cost]) => [
      name,
      formatSpread(cost.cpuPercent),
      formatSpread(cost.sentPerS),
      formatSpread(cost.receivedPerS),
    ]);
    const text = formatTable(
      [
        `gossip among three nodes, ${SAMPLE_COUNT} times ${SECONDS} s`,
        'agent, % of a CPU',
        'sent, bytes/s',
        'received, bytes/s',
      ],
      lines,
    );
    const rows: Row[] = [
      {
        what: 'gossip sent per node to two peers, one node busy',
        unit: 'bytes/s',
        target: { kind: 'at most', value: MAX_BYTES_PER_S },
        value: busy.sentPerS,
      },
      { what: 'gossip sent per node to two peers, cluster idle', unit: 'bytes/s', value: idle.sentPerS },
    ];
    publish('chatter', [runConditions, text].join('\n\n'), rows);
  });
}
