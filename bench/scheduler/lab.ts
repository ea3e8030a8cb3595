// The part of the scheduler benchmark that is not simulated (`npm run bench:scheduler -- lab`). Uses two lab
// nodes, real processes, CRIU and gossip. Compares krg's balancing of twelve CPU-bound loops with other
// strategies. Also measures the commit time of a migration and the resource usage of an idle agent.
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { BenchLab } from '../measures/lab';
import { measureAgentCost, type AgentCost } from '../measures/agent-cost';
import { describeConditions } from '../report/results';
import { formatFailure, type Row } from '../report/rows';
import { startSsh, type SshPeer } from '../peers/ssh-peer';
import { readTrace } from '../report/trace';
import { bestSplit, lowerBoundSeconds, loopLengths, Loops, findGnuParallel } from './lab-loops';
import { publishLab } from './publish';

const ADDRESS = '10.77.0.2'; // n2's address in a lab
const SSH_PORT = 2223;
const IDLE_SECONDS = 30;
const IDLE_RUNS = 3;
const COMMIT_SAMPLES = 9;

interface Strategy {
  readonly name: string;
  readonly run: () => Promise<number>;
}

/**
 * Runs each strategy once, one after another on the same nodes. Then measures the idle agent. Takes about 8
 * minutes, and logs progress to stderr.
 *
 * `scale` multiplies the loop lengths for a quick trial. The results are stored only if `scale` is 1.
 */
export async function benchLab(scale: number): Promise<void> {
  const conditionsText = `${describeConditions()}${scale === 1 ? '' : `; loops of ${scale} times the normal length; trial run, results not saved`}`;
  const parts = [await benchLoops(scale), await benchIdleAgent()];
  const text = parts.map((part) => part.text).join('\n\n');
  if (scale === 1) publishLab({ conditions: conditionsText, text, rows: parts.flatMap(({ rows }) => rows) });
  process.stdout.write(`${conditionsText}\n\n${text}\n`);
}

// Progress goes to stderr, because progress is not part of the results.
function logProgress(line: string): void {
  process.stderr.write(`bench: ${line}\n`);
}

interface ReportSection {
  readonly text: string;
  readonly rows: readonly Row[];
}

async function benchLoops(scale: number): Promise<ReportSection> {
  const lengths = loopLengths().map((seconds) => seconds * scale);
  const bound = lowerBoundSeconds(lengths);
  const strategyResults: { name: string; seconds: number; why?: string }[] = [];
  await BenchLab.with(['--cpus', '0,1', '--balance', 'on'], async (lab) => {
    logProgress('calibrating the loop ...');
    const runs = new Loops(lab, await Loops.calibrate(lab), lengths);
    logProgress(`running twelve loops with six strategies, ${bound.toFixed(0)} s at least each`);
    const indexes = lengths.map((_, index) => index);
    const alternating = [
      indexes.filter((index) => index % 2 === 0),
      indexes.filter((index) => index % 2 === 1),
    ];
    const ssh = await startSsh(lab, 'n2', ADDRESS, SSH_PORT).catch((error: unknown) => {
      process.stderr.write(
        `bench: parallel is skipped: ssh to n2 does not work: ${error instanceof Error ? error.message : String(error)}\n`,
      );
      return undefined;
    });
    const strategies: Strategy[] = [
      { name: 'krg, all started on n1', run: () => runs.runOnOneNode() },
      { name: 'krg, through krgrun --best', run: () => runs.runWithKrgrun() },
      { name: 'round-robin on n1 and n2', run: () => runs.runSplit(alternating) },
      ...peers(runs, ssh),
      {
        name: 'best static split (lengths known in advance)',
        run: () => runs.runSplit(bestSplit(lengths)),
      },
    ];
    for (const { name, run } of strategies) {
      logProgress(`${name} ...`);
      const strategyResult: (typeof strategyResults)[number] = await run().then(
        (seconds) => ({ name, seconds }),
        (error: unknown) => ({ name, seconds: NaN, why: formatFailure(error) }),
      );
      logProgress(
        strategyResult.why ??
          `${strategyResult.seconds.toFixed(1)} s, ${(strategyResult.seconds / bound).toFixed(3)} of the bound`,
      );
      strategyResults.push(strategyResult);
    }
    ssh?.close();
  });
  const ratio = (name: string): { value: ReturnType<typeof spreadOf>; why?: string } => {
    const strategyResult = strategyResults.find((item) => item.name === name);
    return {
      value: spreadOf(
        strategyResult === undefined || Number.isNaN(strategyResult.seconds)
          ? []
          : [strategyResult.seconds / bound],
      ),
      ...(strategyResult?.why === undefined ? {} : { why: strategyResult.why }),
    };
  };
  const staticBaseline =
    strategyResults.find(({ name }) => name.startsWith('parallel, six')) ?? strategyResults[2];
  return {
    text:
      `Loops of ${lengths.map((item) => item.toFixed(1)).join(', ')} CPU seconds; the lower bound is ${bound.toFixed(1)} s, based on the loop speed with both nodes busy.\n\n` +
      formatTable(
        ['twelve loops', 's', 'relative to the bound'],
        strategyResults.map(({ name, seconds, why }) => [
          name,
          why ?? seconds.toFixed(1),
          why === undefined ? (seconds / bound).toFixed(3) : '-',
        ]),
      ),
    rows: [
      {
        what: '12 unequal loops started on one of two nodes: makespan / lower bound',
        unit: '',
        target: { kind: 'at most', value: 1.1 },
        ...ratio('krg, all started on n1'),
        peers: strategyResults.slice(1).map(({ name }) => ({ name, ...ratio(name) })),
      },
      {
        what: `makespan relative to ${staticBaseline?.name ?? 'static spreading'}`,
        unit: '',
        target: { kind: 'below', value: 1 },
        value: spreadOf(
          [(strategyResults[0]?.seconds ?? NaN) / (staticBaseline?.seconds ?? NaN)].filter(Number.isFinite),
        ),
      },
    ],
  };
}

function peers(runs: Loops, ssh: SshPeer | undefined): Strategy[] {
  const program = findGnuParallel();
  if (program === undefined || ssh === undefined) return [];
  return [
    {
      name: 'parallel, six concurrent jobs per node (--sshlogin)',
      run: () => runs.runWithParallel(program, ssh, 6),
    },
    { name: 'parallel, one at a time on each node', run: () => runs.runWithParallel(program, ssh, 1) },
  ];
}

// Measures the commit time of a migration and the resource usage of an idle agent. Balancing is off, so
// nothing migrates automatically.
async function benchIdleAgent(): Promise<ReportSection> {
  return BenchLab.with(['--balance', 'off'], async (lab) => {
    logProgress(`${COMMIT_SAMPLES} migrations, and ${IDLE_RUNS * IDLE_SECONDS} s of idling ...`);
    const commits: number[] = [];
    const pid = Number(
      (
        await lab.shell('n1', 'krgcapset -d +CAN_MIGRATE; sleep 10000 </dev/null >/dev/null 2>&1 & echo $!')
      ).trim(),
    );
    for (let migration = 0; migration < COMMIT_SAMPLES; migration++) {
      const trace = readTrace(
        await lab.exec('n1', ['migrate', '--trace', String(pid), migration % 2 === 0 ? 'n2' : 'n1']),
      );
      commits.push(trace.steps.find(({ name }) => name === 'commit')?.ms ?? NaN);
    }
    await lab.exec('n1', ['kill', String(pid)]);
    const costs: AgentCost[] = [];
    for (let time = 0; time < IDLE_RUNS; time++) costs.push(await measureAgentCost(lab, IDLE_SECONDS));
    const [cpu, rss, commit] = [
      spreadOf(costs.map(({ cpuPercent }) => cpuPercent)),
      spreadOf(costs.map(({ rssMb }) => rssMb)),
      spreadOf(commits.filter(Number.isFinite)),
    ];
    return {
      text: formatTable(
        ['', ''],
        [
          ['idle agent in a two-node cluster, % of a CPU', formatSpread(cpu)],
          ['agent resident memory, MB', formatSpread(rss)],
          ['migration commit (home record, fsync), ms', formatSpread(commit)],
        ],
      ),
      rows: [
        { what: 'idle agent', unit: '% of a CPU', target: { kind: 'at most', value: 0.5 }, value: cpu },
        { what: 'agent resident memory', unit: 'MB', target: { kind: 'at most', value: 90 }, value: rss },
        { what: 'migration commit', unit: 'ms', target: { kind: 'at most', value: 3 }, value: commit },
      ],
    };
  });
}
