// Benchmark: the CPU and memory usage of an idle agent in a three-node cluster. The baseline is a Node.js
// process that only runs an empty timer.
import { setTimeout as sleep } from 'node:timers/promises';
import { formatSpread, spreadOf, formatTable, type Spread } from '../report/format';
import { describeConditions, publish } from '../report/results';
import { ratios, ROUNDS, type Row } from '../report/rows';
import { measureAgentCost, measureProcessCost, type AgentCost } from './agent-cost';
import { BenchLab } from './lab';

const PROCESSES = 200;
const SECONDS = 10;
// Time for V8 to collect the garbage from startup and to compile the hot code.
const SETTLE_MS = 30_000;
const BASELINE_NAME = 'bare Node.js, ten wakeups per second';
const BASELINE_SCRIPT = 'setInterval(() => {}, 100)';

const CPU: Row = {
  what: `idle agent, 3 nodes, ${PROCESSES} processes`,
  unit: '% of a CPU',
  target: { kind: 'at most', value: 0.4 },
};
const CPU_RATIO: Row = {
  what: 'idle agent, over an idle Node.js timer loop',
  unit: '',
  target: { kind: 'at most', value: 2 },
};
const MEMORY: Row = {
  what: 'idle agent, private memory',
  unit: 'MB',
  target: { kind: 'at most', value: 25 },
};

/** The result rows with their targets, before values are measured. */
export const idleTargetRows: readonly Row[] = [CPU, CPU_RATIO, MEMORY];

/** Measures the agent on n1 and the baseline process on n2 concurrently. */
export async function benchIdle(): Promise<void> {
  const runConditions = describeConditions();
  const agent: AgentCost[] = [];
  const peer: AgentCost[] = [];
  await BenchLab.with(['--nodes', '3'], async (lab) => {
    await lab.shell(
      'n1',
      `for i in $(seq ${PROCESSES}); do setsid -f sleep 10000 </dev/null >/dev/null 2>&1; done`,
    );
    const pid = await lab.shell(
      'n2',
      `${process.execPath} -e '${BASELINE_SCRIPT}' >/dev/null 2>&1 & echo $!`,
    );
    await sleep(SETTLE_MS);
    for (let round = 0; round < ROUNDS; round++) {
      const [agentSample, peerSample] = await Promise.all([
        measureAgentCost(lab, SECONDS),
        measureProcessCost(lab, 'n2', pid.trim(), SECONDS),
      ]);
      agent.push(agentSample);
      peer.push(peerSample);
    }
  });
  const spreadBy = (costs: readonly AgentCost[], metric: keyof AgentCost): Spread =>
    spreadOf(costs.map((cost) => cost[metric]));
  const row = (template: Row, metric: keyof AgentCost): Row => ({
    ...template,
    value: spreadBy(agent, metric),
    peers: [{ name: BASELINE_NAME, value: spreadBy(peer, metric) }],
  });
  const resident = formatTable(
    ['resident memory, including the shared Node.js binary', 'MB'],
    [
      ['agent', formatSpread(spreadBy(agent, 'rssMb'))],
      [BASELINE_NAME, formatSpread(spreadBy(peer, 'rssMb'))],
    ],
  );
  const cpuOf = (costs: readonly AgentCost[]): number[] => costs.map(({ cpuPercent }) => cpuPercent);
  const ratio = { ...CPU_RATIO, value: spreadOf(ratios(cpuOf(agent), cpuOf(peer))) };
  publish('idle', `${runConditions}\n\n${resident}`, [row(CPU, 'cpuPercent'), ratio, row(MEMORY, 'ownMb')]);
}
