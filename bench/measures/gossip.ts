// What the agents' talk about loads and life costs, with three nodes: while all idle, and while one is busy
// and news are in a hurry.
import { shown, spreadOf, table, type Spread } from '../report/figures';
import { BenchLab } from './lab';
import { agentCost, type AgentCost } from './agent-cost';
import { conditions, publish } from '../report/results';
import type { Row } from '../report/rows';

// the load that others are told rises at once, and they are in a hurry as soon as they hear of it
const SETTLE_MS = 5000;
const SECONDS = 10;
const TIMES = 3;
const MOST_BYTES = 3000; // a second, each way: the agents' share of a link of a cluster of three

interface Talk {
  readonly cpuPercent: Spread;
  readonly sentPerS: Spread;
  readonly receivedPerS: Spread;
}

async function listen(lab: BenchLab): Promise<Talk> {
  await new Promise((resolve) => setTimeout(resolve, SETTLE_MS));
  const costs: AgentCost[] = [];
  for (let time = 0; time < TIMES; time++) costs.push(await agentCost(lab, SECONDS));
  const of = (figure: (cost: AgentCost) => number): Spread => spreadOf(costs.map(figure));
  return {
    cpuPercent: of((cost) => cost.cpuPercent),
    sentPerS: of((cost) => cost.sentPerS),
    receivedPerS: of((cost) => cost.receivedPerS),
  };
}

/**
 * Bytes are those of n1's interface; n2 is the busy one, so that the agent of n1 has its CPU to itself in
 * both.
 */
export async function benchChatter(): Promise<void> {
  const where = conditions();
  await BenchLab.with(['--balance', 'off', '--nodes', '3'], async (lab) => {
    const idle = await listen(lab);
    const loop = lab.spawn('n2', ['sh', '-c', 'while :; do :; done & read -r _; kill $!']);
    const busy = await listen(lab);
    loop.stdin?.end('\n');
    const lines = (
      [
        ['idle', idle],
        ['one node is busy', busy],
      ] as const
    ).map(([name, talk]) => [name, shown(talk.cpuPercent), shown(talk.sentPerS), shown(talk.receivedPerS)]);
    const text = table(
      [
        `chatter of three nodes, ${TIMES} times ${SECONDS} s`,
        'agent, % of a CPU',
        'sent, bytes/s',
        'received, bytes/s',
      ],
      lines,
    );
    const rows: Row[] = [
      {
        what: 'bytes a node sends to two others, news in a hurry',
        unit: 'bytes/s',
        target: { kind: 'at most', value: MOST_BYTES },
        value: busy.sentPerS,
      },
      { what: 'the same while the cluster idles', unit: 'bytes/s', value: idle.sentPerS },
    ];
    publish('chatter', [where, text].join('\n\n'), rows);
  });
}
