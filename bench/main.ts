// Entry point of `npm run bench [-- NAME...]`. Runs the named benchmarks, or else those marked
// `runsByDefault`. Prints a summary of the results. With `--compare`, as in `npm run bench:compare`, the
// benchmarks are those of compare/. See docs/reference/performance.md.
import { COMPARISONS } from './compare/comparisons';
import { benchGossip } from './measures/gossip';
import { benchDistantFork } from './measures/remote-exec';
import { benchDirtying, dirtyingTargetRow } from './measures/dirtying';
import { benchDowntime } from './measures/downtime';
import { downtimeTargetRows } from './report/downtime-report';
import { benchHomeFiles } from './measures/home-files';
import { benchBusy, busyTargetRows } from './measures/busy';
import { benchIdle, idleTargetRows } from './measures/idle';
import { benchMakespan, makespanTargetRows } from './measures/makespan';
import { benchSimulator, simulatorTargetRow } from './measures/simulator';
import { benchSmall, smallTargetRows } from './measures/small';
import { benchTools, toolsTargetRows } from './measures/tools';
import { benchOverhead } from './measures/overhead';
import { benchProc, procTargetRows } from './measures/proc';
import { benchRelay } from './measures/relay';
import { describeConditions, readSections, publish } from './report/results';
import { formatFailure, hasFailed, rowTable, summary, type Row } from './report/rows';
import { benchHomefs } from './measures/homefs';
import { benchCheckpoint, checkpointTargetRows } from './measures/checkpoint';
import { benchCheckpointOverhead, checkpointOverheadTargetRows } from './measures/checkpoint-overhead';
import { benchSparse, sparseTargetRow } from './measures/sparse';
import { benchStall, stallTargetRows } from './measures/stall';
import { benchTasks, tasksTargetRows } from './measures/tasks';
import { benchTransfer, transferTargetRow } from './measures/transfer';
import { benchView, viewTargetRow } from './measures/view';
import { benchWatch, watchTargetRow } from './measures/watch';

interface Benchmark {
  readonly run: (budgetMs: number) => Promise<void> | void;
  /**
   * The benchmark's time budget, out of about 40 minutes for the default set. The budget is soft: a round in
   * progress is completed, and at least one round always runs. Some benchmarks ignore the budget.
   */
  readonly seconds: number;
  readonly runsByDefault: boolean;
  /** The rows to publish, without values, if the benchmark throws. */
  readonly targetRows?: readonly Row[];
}

const BENCHMARKS: Readonly<Record<string, Benchmark>> = {
  tools: { run: benchTools, seconds: 15, runsByDefault: true, targetRows: toolsTargetRows },
  small: { run: benchSmall, seconds: 70, runsByDefault: true, targetRows: smallTargetRows },
  busy: { run: benchBusy, seconds: 260, runsByDefault: true, targetRows: busyTargetRows },
  idle: { run: benchIdle, seconds: 110, runsByDefault: true, targetRows: idleTargetRows },
  makespan: { run: benchMakespan, seconds: 300, runsByDefault: true, targetRows: makespanTargetRows },
  simulator: { run: benchSimulator, seconds: 150, runsByDefault: true, targetRows: [simulatorTargetRow] },
  gap: { run: benchDowntime, seconds: 300, runsByDefault: true, targetRows: downtimeTargetRows },
  dirtying: { run: benchDirtying, seconds: 50, runsByDefault: true, targetRows: [dirtyingTargetRow] },
  stall: { run: benchStall, seconds: 100, runsByDefault: true, targetRows: stallTargetRows },
  saving: { run: benchCheckpoint, seconds: 120, runsByDefault: true, targetRows: checkpointTargetRows },
  share: {
    run: benchCheckpointOverhead,
    seconds: 90,
    runsByDefault: true,
    targetRows: checkpointOverheadTargetRows,
  },
  transfer: { run: benchTransfer, seconds: 70, runsByDefault: true, targetRows: [transferTargetRow] },
  sparse: { run: benchSparse, seconds: 40, runsByDefault: true, targetRows: [sparseTargetRow] },
  relay: { run: benchRelay, seconds: 160, runsByDefault: true },
  overhead: { run: benchOverhead, seconds: 150, runsByDefault: true },
  chatter: { run: benchGossip, seconds: 80, runsByDefault: true },
  proc: { run: benchProc, seconds: 60, runsByDefault: true, targetRows: procTargetRows },
  room: { run: benchHomefs, seconds: 20, runsByDefault: true },
  watch: { run: benchWatch, seconds: 320, runsByDefault: false, targetRows: [watchTargetRow] },
  tasks: { run: benchTasks, seconds: 120, runsByDefault: true, targetRows: tasksTargetRows },
  view: { run: benchView, seconds: 40, runsByDefault: true, targetRows: [viewTargetRow] },
  'home-files': { run: benchHomeFiles, seconds: 240, runsByDefault: false },
  distant: { run: benchDistantFork, seconds: 240, runsByDefault: false },
};

// Runs one benchmark and returns whether it succeeded. An error is published as the result instead of being
// thrown, so that the remaining benchmarks still run.
async function runBenchmark(
  name: string,
  { run, seconds, targetRows = [{ what: name, unit: '' }] }: Benchmark,
  scale: number,
): Promise<boolean> {
  const runConditions = describeConditions();
  try {
    await run(1000 * seconds * scale);
    return (
      readSections()
        .find((section) => section.name === name)
        ?.rows.some(hasFailed) !== true
    );
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    publish(
      name,
      `${runConditions}\n\nFailed:\n\n\`\`\`\n${reason.trim()}\n\`\`\``,
      targetRows.map((row) => ({ ...row, why: formatFailure(error) })),
    );
    return false;
  }
}

/**
 * Runs the named benchmarks. KRG_BENCH_SECONDS sets the total time of the default set, and scales every
 * benchmark's budget accordingly.
 *
 * @returns the exit code: 2 for an unknown benchmark name, 1 if a benchmark failed, otherwise 0
 */
export async function main(args: readonly string[]): Promise<number> {
  const benchmarks: typeof BENCHMARKS = args.includes('--compare') ? COMPARISONS : BENCHMARKS;
  const names = args.filter((arg) => arg !== '--compare');
  const totalS = Object.values(benchmarks).reduce(
    (sum, { runsByDefault, seconds }) => sum + (runsByDefault ? seconds : 0),
    0,
  );
  const unknown = names.find((name) => benchmarks[name] === undefined);
  if (unknown !== undefined) {
    process.stderr.write(
      `bench: unknown benchmark ${unknown}. Available: ${Object.keys(benchmarks).join(', ')}\n`,
    );
    return 2;
  }
  const scale = Number(process.env['KRG_BENCH_SECONDS'] ?? totalS) / totalS;
  const chosen = Object.entries(benchmarks).filter(([name, { runsByDefault }]) =>
    names.length === 0 ? runsByDefault : names.includes(name),
  );
  let failed = 0;
  for (const [name, benchmark] of chosen) failed += (await runBenchmark(name, benchmark, scale)) ? 0 : 1;
  const rows = readSections()
    .filter((section) => chosen.some(([name]) => name === section.name))
    .flatMap((section) => section.rows);
  process.stdout.write(
    `${chosen.length > 1 ? `${rowTable(rows)}\n` : ''}${summary(rows)}\nFull report: bench/results/latest.md.\n`,
  );
  return failed === 0 ? 0 : 1;
}

main(process.argv.slice(2))
  .then((code) => {
    process.exitCode = code;
  })
  .catch((error: unknown) => {
    process.stderr.write(`bench: ${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  });
