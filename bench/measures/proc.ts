// Benchmark: the cost of listing the processes of the whole cluster. Compares krgps, krgtop and krgpstree
// with ps, top and pstree on a single machine that has the same number of processes. The krg command and the
// plain command run alternately.
import { spawn, type ChildProcess } from 'node:child_process';
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { BenchLab } from './lab';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';

const MAX_RATIO = 2;
const SIZES = [300, 3000] as const;
const NODES = ['n1', 'n2'] as const;
const MIN_ROUNDS = 7;

/**
 * Pairs of a krg command and its plain equivalent. The second pair runs the ordinary ps on the live FUSE
 * mount /run/krg/proc, which is not designed for such bulk reads.
 */
const PAIRS = [
  ['krgps -ef', 'ps -ef'],
  ['ps -ef at /run/krg/proc', 'ps -ef'],
  ['krgps -eLf', 'ps -eLf'],
  ['krgpstree -p', 'pstree -p'],
  ['krgtop -b -n1', 'top -b -n1'],
] as const;
const LIVE_PROC_COMMAND =
  'unshare -m sh -c "mount --bind /proc /run/krg/proc/.krg/real; mount --rbind /run/krg/proc /proc; exec ps -ef"';

// A shell loop that runs each input line as a command and prints the elapsed microseconds.
const TIMING_SCRIPT =
  'while read -r line; do a=$EPOCHREALTIME; eval "$line" >/dev/null; b=$EPOCHREALTIME; echo $(( ${b/./} - ${a/./} )); done';

/** One result row per process count, with its target, before values are measured. */
export const procTargetRows: readonly Row[] = SIZES.map((size) => ({
  what: `krgps -ef relative to plain ps -ef, ${size} processes`,
  unit: '',
  target: { kind: 'at most', value: MAX_RATIO },
}));

class Stopwatch {
  private text = '';
  private onData: () => void = () => undefined;

  constructor(private readonly shell: ChildProcess) {
    shell.stdout?.setEncoding('utf8').on('data', (text: string) => {
      this.text += text;
      this.onData();
    });
  }

  /** Runs a shell command line and returns the elapsed milliseconds. */
  async run(line: string): Promise<number> {
    this.text = '';
    this.shell.stdin?.write(`${line}\n`);
    while (!this.text.endsWith('\n'))
      await new Promise<void>((resolve) => {
        this.onData = resolve;
      });
    return Number(this.text) / 1000;
  }

  async end(): Promise<void> {
    const ended = new Promise((resolve) => this.shell.once('close', resolve));
    this.shell.stdin?.end();
    await ended;
  }
}

interface Round {
  readonly krg: number;
  readonly plain: number;
}

const startSleepersScript = (count: number): string =>
  `for i in $(seq ${count}); do setsid -f sleep 100000 </dev/null >/dev/null 2>&1; done`;

// Starts `count` sleeping processes and a timing shell in a new PID namespace outside the lab, so that the
// plain tools see only those processes.
function startBaselineNamespace(count: number): ChildProcess {
  const script = `for i in $(seq ${count}); do sleep 100000 >/dev/null & done; ${TIMING_SCRIPT}`;
  return spawn('unshare', ['--pid', '--fork', '--mount-proc', '--kill-child', 'bash', '-c', script], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
}

async function measure(size: number, budgetMs: number): Promise<Map<string, Round[]>> {
  return BenchLab.with(['--balance', 'off'], async (lab) => {
    for (const node of NODES) await lab.shell(node, startSleepersScript(size / NODES.length));
    const krg = new Stopwatch(lab.spawn('n1', ['bash', '-c', TIMING_SCRIPT]));
    const plain = new Stopwatch(startBaselineNamespace(size));
    const rounds = new Map<string, Round[]>(PAIRS.map(([name]) => [name, []]));
    for (const [name, command] of PAIRS) {
      const endMs = performance.now() + budgetMs / PAIRS.length;
      const found = rounds.get(name) ?? [];
      const line = name.startsWith('krg') ? name : LIVE_PROC_COMMAND;
      await krg.run(line); // warm up, to exclude data that is read only once
      while (found.length < MIN_ROUNDS || performance.now() < endMs)
        found.push({ krg: await krg.run(line), plain: await plain.run(command) });
    }
    await krg.end();
    await plain.end();
    return rounds;
  });
}

/** Runs the benchmark. Each result row is the median of the per-round ratios of krgps to ps. */
export async function benchProc(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const rows: Row[] = [];
  const tables: string[] = [];
  for (const [index, size] of SIZES.entries()) {
    const rounds = await measure(size, budgetMs / SIZES.length);
    const ratios = (found: readonly Round[]) => spreadOf(found.map(({ krg, plain }) => krg / plain));
    const targetRow = procTargetRows[index];
    if (targetRow !== undefined) rows.push({ ...targetRow, value: ratios(rounds.get('krgps -ef') ?? []) });
    tables.push(
      formatTable(
        [`${size} processes`, 'ms', 'plain', 'ms', 'ratio'],
        PAIRS.map(([name, plain]) => {
          const found = rounds.get(name) ?? [];
          return [
            name,
            formatSpread(spreadOf(found.map((round) => round.krg))),
            plain,
            formatSpread(spreadOf(found.map((round) => round.plain))),
            formatSpread(ratios(found), true),
          ];
        }),
      ),
    );
  }
  publish('proc', [runConditions, ...tables].join('\n\n'), rows);
}
