// Writes the report of the scheduler benchmark (bench/results/scheduler.md, scheduler.json and the plots)
// from the simulation results and the lab measurements.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describeConditions } from '../report/results';
import { rowTable, type Row } from '../report/rows';
import { SIZES } from './cells';
import { metricColumn, type CellResult } from './cell';
import { formatNumber, formatCell } from './metric';
import { agePlot, awkPlot, detectionPlot, herdPlot, slowdownPlot, theoryPlot } from './plots';
import { ruleOfThree } from './statistics';
import { RESULTS_DIR } from './store';
import {
  awkTable,
  detectionTable,
  policyTable,
  sweepTable,
  targetTable,
  workloadTable,
  countVerdicts,
} from './table';
import { METRICS } from './targets';

const LAB_PATH = join(RESULTS_DIR, 'scheduler-lab.json');
const REPORT_PATH = join(RESULTS_DIR, 'scheduler.md');
const DATA_PATH = join(RESULTS_DIR, 'scheduler.json');
const LAB_HEADING = '## Lab measurements';

/**
 * The most recent measurements with real agents (see lab.ts), which are taken and stored separately from the
 * simulations.
 */
export interface LabSection {
  readonly conditions: string;
  readonly text: string;
  readonly rows: readonly Row[];
}

/**
 * Stores the lab measurements and replaces the lab section of the report. The simulation results in the
 * report are left unchanged.
 */
export function publishLab(section: LabSection): void {
  mkdirSync(RESULTS_DIR, { recursive: true });
  writeFileSync(LAB_PATH, `${JSON.stringify(section, null, 1)}\n`);
  // There is no report to update until publishAll() has created both files.
  if (!existsSync(REPORT_PATH) || !existsSync(DATA_PATH)) return;
  writeFileSync(REPORT_PATH, replaceLabSection(readFileSync(REPORT_PATH, 'utf8'), section));
  writeFileSync(
    DATA_PATH,
    `${JSON.stringify({ ...(JSON.parse(readFileSync(DATA_PATH, 'utf8')) as object), lab: section }, null, 1)}\n`,
  );
}

/** Returns the report `page` with a new lab section, which is always the last section. */
export function replaceLabSection(page: string, section: LabSection): string {
  return `${[...page.split(`\n${LAB_HEADING}`).slice(0, 1), ...labLines(section)].join('\n').trim()}\n`;
}

function labLines(lab: LabSection | undefined): [string, string] {
  return [
    LAB_HEADING,
    lab === undefined
      ? '\nNot measured yet: `npm run bench:scheduler -- lab`.'
      : `\n${lab.conditions}\n\n${lab.text}\n\n${rowTable(lab.rows)}`,
  ];
}

function readLabSection(): LabSection | undefined {
  try {
    return JSON.parse(readFileSync(LAB_PATH, 'utf8')) as LabSection;
  } catch {
    return undefined; // `npm run bench:scheduler -- lab` has not been run in this checkout
  }
}

/**
 * Writes the complete report and all plots, and returns the report's Markdown. `code` is the hash of the
 * simulated source code, and `remaining` is the number of cells (simulation runs) without a result.
 */
export function publishAll(results: readonly CellResult[], code: string, remaining: number): string {
  mkdirSync(RESULTS_DIR, { recursive: true });
  const plots = {
    'scheduler-slowdown-100.svg': slowdownPlot(results, 100),
    'scheduler-slowdown-1000.svg': slowdownPlot(results, 1_000),
    'scheduler-awk.svg': awkPlot(results, 100),
    'scheduler-age.svg': agePlot(results, SIZES),
    'scheduler-detection.svg': detectionPlot(results, SIZES),
    'scheduler-freshness.svg': herdPlot(results),
    'scheduler-theory.svg': theoryPlot(),
  };
  for (const [name, svg] of Object.entries(plots)) writeFileSync(join(RESULTS_DIR, name), svg);
  const page = sections(results, code, remaining).join('\n\n');
  writeFileSync(REPORT_PATH, `${page.trim()}\n`);
  writeFileSync(
    DATA_PATH,
    `${JSON.stringify({ code, conditions: describeConditions(), verdicts: countVerdicts(results, SIZES), table: tableData(results), lab: readLabSection() }, null, 1)}\n`,
  );
  return page;
}

function tableData(results: readonly CellResult[]): unknown[] {
  return METRICS.map((metric) => ({
    name: metric.name,
    unit: metric.unit,
    kind: metric.kind,
    bySize: SIZES.map((nodes) => ({
      nodes,
      target: metric.targets[nodes],
      ...metric.measure(results, nodes),
      shown: formatCell(metric, nodes, metric.measure(results, nodes)),
    })),
  }));
}

function sections(results: readonly CellResult[], code: string, remaining: number): string[] {
  const { yes, no, unmeasured, missed } = countVerdicts(results, SIZES);
  return [
    '# Scheduler benchmark results\n\nWritten by `npm run bench:scheduler`; docs/design/scheduler.md explains the results. Simulation results do not depend on the load of the machine, but wall times and lab measurements do.',
    `${describeConditions()}. Simulated code ${code}. ${results.length} runs stored${remaining === 0 ? '' : `, ${remaining} more did not fit in the time budget; run the command again to continue`}.`,
    `${yes} of ${yes + no + unmeasured} targets reached${unmeasured === 0 ? '' : `, ${unmeasured} not measured`}.${missed.length === 0 ? '' : ` Missed: ${missed.join('; ')}.`}`,
    '## Targets\n\nEach cell shows the mean over seeds, [95 % confidence interval], (target), verdict, and n, the number of runs or percentile samples. A `?` means that the interval contains the target. 1 % of messages are lost, and the migration downtime is 0.5 s (for awk, 60 ms, as measured for krg).',
    targetTable(results, SIZES),
    safetySummary(results),
    speedSummary(results),
    '## Policies\n\nMean slowdown (99th percentile) {migrations per process} by policy, with process arrivals and message loss as above.',
    policyTable(results, SIZES),
    '## Awk',
    awkTable(results, SIZES),
    '## Detection',
    detectionTable(results, SIZES),
    '## Freshness of load reports',
    sweepTable(results, 'herd'),
    sweepTable(results, 'sampling'),
    '## Migration cost',
    sweepTable(results, 'freeze'),
    '## Effect of disabling each rule',
    sweepTable(results, 'rules'),
    '## Workloads\n\nOn 100 nodes; {migrations per process}. The oracle runs bursts without their sleep, so their ratio is meaningful only between policies.',
    workloadTable(results),
    labLines(readLabSection()).join('\n'),
  ];
}

// Summarizes the invariant violations. Every cell runs with the simulator's invariant checks enabled, and a
// violation fails the cell.
function safetySummary(results: readonly CellResult[]): string {
  const events = metricColumn(results, 'events')
    .filter(Number.isFinite)
    .reduce((sum, value) => sum + value, 0);
  const failed = results.filter((result) => result.failed !== undefined);
  const list = failed
    .slice(0, 10)
    .map(({ key, failed: why }) => `\n- ${key}: ${why ?? ''}`)
    .join('');
  return (
    `Invariants were checked in all runs (at most one running copy, no process lost unless its node fails, epochs, reservations, bounds, ages): ${failed.length} violations or failures in ${formatNumber(events)} events` +
    `${failed.length === 0 ? ` (at 95 % confidence fewer than ${ruleOfThree(events).toExponential(1)} per event)` : ''}; the target is 10^9 events.${list}`
  );
}

function speedSummary(results: readonly CellResult[]): string {
  const runs = results.filter(({ figure, failed }) => figure === 'speed' && failed === undefined);
  if (runs.length === 0) return 'The simulation of 10,000 nodes for 60 s has not been run.';
  return (
    `10,000 nodes for 60 s took ${runs.map(({ figures }) => formatNumber(figures['wall'] ?? NaN)).join(', ')} s of wall time (target 120) and ${runs.map(({ figures }) => formatNumber(figures['cpu'] ?? NaN)).join(', ')} s of CPU time, ` +
    `${formatNumber(Math.max(...runs.map(({ rssMb }) => rssMb)))} MB at most, ${formatNumber(runs[0]?.figures['heapPerNodeKb'] ?? NaN)} KiB of heap per node, simulator included.`
  );
}
