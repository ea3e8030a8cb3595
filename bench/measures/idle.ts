// What an agent costs that has nothing to do, in a cluster of three, beside a Node.js that only wakes up.
import { setTimeout as sleep } from 'node:timers/promises';
import { shown, spreadOf, table, type Spread } from '../report/figures';
import { conditions, publish } from '../report/results';
import { ROUNDS, type Row } from '../report/rows';
import { agentCost, processCost, type AgentCost } from './agent-cost';
import { BenchLab } from './lab';

const PROCESSES = 200;
const SECONDS = 10;
// What a start leaves is collected, and what runs often is compiled, by then.
const SETTLE_MS = 30_000;
const PEER = 'Node.js that wakes ten times a second';
const PEER_SCRIPT = 'setInterval(() => {}, 100)';

const CPU: Row = {
  what: `idle agent, 3 nodes, ${PROCESSES} processes`,
  unit: '% of a CPU',
  target: { kind: 'at most', value: 0.4 },
};
const MEMORY: Row = { what: 'memory of its own', unit: 'MB', target: { kind: 'at most', value: 25 } };

/** The rows without their figures. */
export const idleAims: readonly Row[] = [CPU, MEMORY];

/** The agent of n1 and its peer over the same seconds. */
export async function benchIdle(): Promise<void> {
  const where = conditions();
  const agent: AgentCost[] = [];
  const peer: AgentCost[] = [];
  await BenchLab.with(['--nodes', '3'], async (lab) => {
    await lab.shell(
      'n1',
      `for i in $(seq ${PROCESSES}); do setsid -f sleep 10000 </dev/null >/dev/null 2>&1; done`,
    );
    const pid = await lab.shell('n2', `${process.execPath} -e '${PEER_SCRIPT}' >/dev/null 2>&1 & echo $!`);
    await sleep(SETTLE_MS);
    for (let round = 0; round < ROUNDS; round++) {
      const [own, other] = await Promise.all([
        agentCost(lab, SECONDS),
        processCost(lab, 'n2', pid.trim(), SECONDS),
      ]);
      agent.push(own);
      peer.push(other);
    }
  });
  const of = (costs: readonly AgentCost[], figure: keyof AgentCost): Spread =>
    spreadOf(costs.map((cost) => cost[figure]));
  const row = (aim: Row, figure: keyof AgentCost): Row => ({
    ...aim,
    value: of(agent, figure),
    peers: [{ name: PEER, value: of(peer, figure) }],
  });
  const resident = table(
    ['resident, with the program file that all Node.js share', 'MB'],
    [
      ['agent', shown(of(agent, 'rssMb'))],
      [PEER, shown(of(peer, 'rssMb'))],
    ],
  );
  publish('idle', `${where}\n\n${resident}`, [row(CPU, 'cpuPercent'), row(MEMORY, 'ownMb')]);
}
