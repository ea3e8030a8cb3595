// The real thing: two lab nodes of one CPU each, real processes, CRIU and gossip. Twelve loops against static
// spreading, and what an idle agent costs.
import { shown, spreadOf, table } from '../report/figures';
import { BenchLab } from '../measures/lab';
import { agentCost, type AgentCost } from '../measures/agent-cost';
import { conditions } from '../report/results';
import { failure, type Row } from '../report/rows';
import { startSsh, type SshPeer } from '../peers/ssh-peer';
import { readTrace } from '../report/trace';
import { bestSplit, boundOf, loopLengths, Loops, parallelProgram } from './lab-loops';
import { publishLab } from './publish';

const ADDRESS = '10.77.0.2'; // of n2 in a lab
const SSH_PORT = 2223;
const IDLE_SECONDS = 30;
const IDLE_TIMES = 3;
const COMMIT_MOVES = 9;

interface Way {
  readonly name: string;
  readonly run: () => Promise<number>;
}

/**
 * One run of each way, after another on the same nodes; ratios, since the machine may be busy. `scale`: of
 * the loops' lengths, to try it out; then nothing is written. It takes some 8 minutes, and says what it is
 * at.
 */
export async function benchLab(scale: number): Promise<void> {
  const where = `${conditions()}${scale === 1 ? '' : `; loops of ${scale} of their length, a trial that is not kept`}`;
  const parts = [await loops(scale), await quiet()];
  const text = parts.map((part) => part.text).join('\n\n');
  if (scale === 1) publishLab({ conditions: where, text, rows: parts.flatMap(({ rows }) => rows) });
  process.stdout.write(`${where}\n\n${text}\n`);
}

// What is being done, for whoever waits; not part of the figures.
function tell(line: string): void {
  process.stderr.write(`bench: ${line}\n`);
}

interface Part {
  readonly text: string;
  readonly rows: readonly Row[];
}

async function loops(scale: number): Promise<Part> {
  const lengths = loopLengths().map((seconds) => seconds * scale);
  const bound = boundOf(lengths);
  const ways: { name: string; seconds: number; why?: string }[] = [];
  await BenchLab.with(['--cpus', '0,1', '--balance', 'on'], async (lab) => {
    tell('the speed of a loop ...');
    const runs = new Loops(lab, await Loops.calibrate(lab), lengths);
    tell(`twelve loops six ways, ${bound.toFixed(0)} s at least each`);
    const odd = lengths.map((_, index) => index);
    const fixed = [odd.filter((index) => index % 2 === 0), odd.filter((index) => index % 2 === 1)];
    const ssh = await startSsh(lab, 'n2', ADDRESS, SSH_PORT).catch((error: unknown) => {
      process.stderr.write(
        `bench: parallel is left out: ssh to n2 does not work: ${error instanceof Error ? error.message : String(error)}\n`,
      );
      return undefined;
    });
    const all: Way[] = [
      { name: 'krg, all started on n1', run: () => runs.onOneNode() },
      { name: 'krg, through krgrun --best', run: () => runs.throughKrgrun() },
      { name: 'in turns on n1 and n2 by our own script', run: () => runs.split(fixed) },
      ...peers(runs, ssh),
      {
        name: 'the best split that is fixed beforehand (lengths known)',
        run: () => runs.split(bestSplit(lengths)),
      },
    ];
    for (const { name, run } of all) {
      tell(`${name} ...`);
      const way: (typeof ways)[number] = await run().then(
        (seconds) => ({ name, seconds }),
        (error: unknown) => ({ name, seconds: NaN, why: failure(error) }),
      );
      tell(way.why ?? `${way.seconds.toFixed(1)} s, ${(way.seconds / bound).toFixed(3)} of the bound`);
      ways.push(way);
    }
    ssh?.close();
  });
  const ratio = (name: string): { value: ReturnType<typeof spreadOf>; why?: string } => {
    const way = ways.find((one) => one.name === name);
    return {
      value: spreadOf(way === undefined || Number.isNaN(way.seconds) ? [] : [way.seconds / bound]),
      ...(way?.why === undefined ? {} : { why: way.why }),
    };
  };
  const static12 = ways.find(({ name }) => name.startsWith('parallel, six')) ?? ways[2];
  return {
    text:
      `Loops of ${lengths.map((one) => one.toFixed(1)).join(', ')} CPU seconds; the bound is ${bound.toFixed(1)} s, by the speed of a loop on both nodes at once.\n\n` +
      table(
        ['twelve loops', 's', 'over the bound'],
        ways.map(({ name, seconds, why }) => [
          name,
          why ?? seconds.toFixed(1),
          why === undefined ? (seconds / bound).toFixed(3) : '-',
        ]),
      ),
    rows: [
      {
        what: '12 unequal loops started on one of two nodes: makespan over bound',
        unit: '',
        target: { kind: 'at most', value: 1.1 },
        ...ratio('krg, all started on n1'),
        peers: ways.slice(1).map(({ name }) => ({ name, ...ratio(name) })),
      },
      {
        what: `the same over ${static12?.name ?? 'static spreading'}`,
        unit: '',
        target: { kind: 'below', value: 1 },
        value: spreadOf([(ways[0]?.seconds ?? NaN) / (static12?.seconds ?? NaN)].filter(Number.isFinite)),
      },
    ],
  };
}

function peers(runs: Loops, ssh: SshPeer | undefined): Way[] {
  const program = parallelProgram();
  if (program === undefined || ssh === undefined) return [];
  return [
    { name: 'parallel, six at once on each node (--sshlogin)', run: () => runs.byParallel(program, ssh, 6) },
    { name: 'parallel, one at a time on each node', run: () => runs.byParallel(program, ssh, 1) },
  ];
}

// With balancing off nothing happens by itself.
async function quiet(): Promise<Part> {
  return BenchLab.with(['--balance', 'off'], async (lab) => {
    tell(`${COMMIT_MOVES} moves, and ${IDLE_TIMES * IDLE_SECONDS} s of idling ...`);
    const commits: number[] = [];
    const pid = Number(
      (
        await lab.shell('n1', 'krgcapset -d +CAN_MIGRATE; sleep 10000 </dev/null >/dev/null 2>&1 & echo $!')
      ).trim(),
    );
    for (let move = 0; move < COMMIT_MOVES; move++) {
      const trace = readTrace(
        await lab.exec('n1', ['migrate', '--trace', String(pid), move % 2 === 0 ? 'n2' : 'n1']),
      );
      commits.push(trace.steps.find(({ name }) => name === 'commit')?.ms ?? NaN);
    }
    await lab.exec('n1', ['kill', String(pid)]);
    const costs: AgentCost[] = [];
    for (let time = 0; time < IDLE_TIMES; time++) costs.push(await agentCost(lab, IDLE_SECONDS));
    const [cpu, rss, commit] = [
      spreadOf(costs.map(({ cpuPercent }) => cpuPercent)),
      spreadOf(costs.map(({ rssMb }) => rssMb)),
      spreadOf(commits.filter(Number.isFinite)),
    ];
    return {
      text: table(
        ['', ''],
        [
          ['idle agent of two, % of a CPU', shown(cpu)],
          ['its resident memory, MB', shown(rss)],
          ['commit of a move (home record, fsync), ms', shown(commit)],
        ],
      ),
      rows: [
        { what: 'idle agent', unit: '% of a CPU', target: { kind: 'at most', value: 0.5 }, value: cpu },
        { what: 'its resident memory', unit: 'MB', target: { kind: 'at most', value: 90 }, value: rss },
        { what: 'commit of a move', unit: 'ms', target: { kind: 'at most', value: 3 }, value: commit },
      ],
    };
  });
}
