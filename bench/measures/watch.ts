// Benchmark: the agent's CPU usage with and without a client that continuously watches the cluster, as an
// open krgview page does.
import { connect } from '../../cli/standalone/client';
import { formatSpread, spreadOf, formatTable, type Spread } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { BenchLab, pollUntil } from './lab';
import { measureAgentCost } from './agent-cost';

const SLEEPING = 3000;
const BUSY = 20;
const SECONDS = 30;
const SAMPLE_COUNT = 3;
const SETTLE_MS = 15_000; // agents keep sending updates for 10 s after the last watcher leaves
const START_TIMEOUT_MS = 300_000;

/** The result row with its target, before the value is measured. */
export const watchTargetRow: Row = {
  what: `extra agent CPU use with krgview open, ${SLEEPING} processes`,
  unit: '% of a CPU',
  target: { kind: 'at most', value: 1 },
};

const sleep = (ms: number): Promise<unknown> => new Promise((resolve) => setTimeout(resolve, ms));

// Runs `body` while a watch is open on the agent that listens on `socket`.
async function whileWatching<T>(socket: string, body: () => Promise<T>): Promise<T> {
  const agent = connect(socket);
  const stop = new AbortController();
  const done = agent.watch(() => undefined, stop.signal);
  try {
    return await body();
  } finally {
    stop.abort();
    await done;
    agent.close();
  }
}

async function socketOf(lab: BenchLab, node: string): Promise<string> {
  const line = (await lab.krglab(['status'])).split('\n').find((item) => item.startsWith(`${node} `)) ?? '';
  return `/proc/${line.split(/ +/)[3]}/root/run/krg/krgd.sock`;
}

/**
 * Measures the agent on n1, which has 3,000 sleeping and 20 busy processes. The watcher connects first to n1,
 * and then to n2, whose agent gets the updates from n1.
 */
export async function benchWatch(): Promise<void> {
  const runConditions = describeConditions();
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    await lab.shell(
      'n1',
      `setsid -f bash -c 'for i in $(seq ${SLEEPING}); do sleep 10000 & done; wait' </dev/null >/dev/null 2>&1`,
    );
    await pollUntil(
      async () => (await lab.shell('n1', 'pgrep -cx sleep')).trim() === String(SLEEPING) || undefined,
      START_TIMEOUT_MS,
    );
    await lab.shell(
      'n1',
      `for i in $(seq ${BUSY}); do setsid -f nice -n 19 bash -c 'while :; do :; done' </dev/null >/dev/null 2>&1; done`,
    );
    const costs: { none: number[]; here: number[]; there: number[] } = { none: [], here: [], there: [] };
    const cost = async (): Promise<number> => (await measureAgentCost(lab, SECONDS)).cpuPercent;
    const sockets = { here: await socketOf(lab, 'n1'), there: await socketOf(lab, 'n2') };
    for (let time = 0; time < SAMPLE_COUNT; time++) {
      await sleep(SETTLE_MS);
      costs.none.push(await cost());
      for (const location of ['here', 'there'] as const)
        costs[location].push(await whileWatching(sockets[location], cost));
    }
    const extraCost = (location: 'here' | 'there'): Spread =>
      spreadOf(costs[location].map((percent, time) => percent - (costs.none[time] ?? NaN)));
    const text = formatTable(
      [`agent of a node with ${SLEEPING} processes that sleep and ${BUSY} that compute`, '% of a CPU'],
      [
        ['no page open', formatSpread(spreadOf(costs.none))],
        ['page open on this node', formatSpread(spreadOf(costs.here))],
        ['page open on another node', formatSpread(spreadOf(costs.there))],
      ],
    );
    publish('watch', [runConditions, text].join('\n\n'), [{ ...watchTargetRow, value: extraCost('here') }]);
  });
}
