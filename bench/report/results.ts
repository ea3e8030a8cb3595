// Stores benchmark results in bench/results. latest.json holds the result of each benchmark's most recent
// run. latest.md is generated from latest.json, and contains a summary table, explanations of missed targets,
// and one section per benchmark with the conditions of its run.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, release, totalmem } from 'node:os';
import { join } from 'node:path';
import { rowTable, summary, type Row } from './rows';
import { shortfalls } from './shortfalls';

const RESULTS = join(__dirname, '../../../bench/results');
const MARKDOWN_PATH = join(RESULTS, 'latest.md');
const JSON_PATH = join(RESULTS, 'latest.json');

/** The result of the most recent run of one benchmark. */
export interface Section {
  readonly name: string;
  /** Markdown text that starts with the run conditions (see describeConditions). */
  readonly body: string;
  readonly rows: readonly Row[];
}

/**
 * Returns a copy of `sections` in which `section` replaces any section of the same name. The copy is sorted
 * by `order`, with unlisted names last.
 */
export function withSection(
  sections: readonly Section[],
  section: Section,
  order: readonly string[],
): Section[] {
  const positionOf = ({ name }: Section): number =>
    order.includes(name) ? order.indexOf(name) : order.length;
  return [...sections.filter((item) => item.name !== section.name), section].sort(
    (item, other) => positionOf(item) - positionOf(other),
  );
}

/** Returns the complete text of latest.md. */
export function report(sections: readonly Section[]): string {
  const rows = sections.flatMap((section) => section.rows);
  const head =
    '# Latest benchmark results\n\nWritten by `npm run bench`; docs/reference/performance.md explains the methods and the limiting factors. Each section below states the conditions for its rows. ' +
    'Within one full run, only the time and the load differ.';
  return [
    head,
    ...(rows.length === 0 ? [] : [summary(rows), rowTable(rows).trim()]),
    ...shortfalls(rows),
    ...sections.map(({ name, body }) => `## ${name}\n\n${body.trim()}`),
    '',
  ]
    .join('\n\n')
    .replace(/\n+$/, '\n');
}

/**
 * Describes the conditions of a run: date, hardware, kernel, Node.js version and current load average. Call
 * this at the start of a benchmark.
 */
export function describeConditions(): string {
  const [load = 0] = loadavg();
  return (
    `${new Date().toISOString().slice(0, 16).replace('T', ' ')} UTC, ${availableParallelism()} CPUs (${cpus()[0]?.model ?? 'unknown'}), ${Math.round(totalmem() / 2 ** 30)} GiB, Linux ${release()}, ` +
    `Node.js ${process.version}, initial load average ${load.toFixed(1)}`
  );
}

/** Returns the sections stored in latest.json, or an empty array if the file does not exist. */
export function readSections(): Section[] {
  const text = readFileOrEmpty(JSON_PATH);
  // JSON.stringify() writes NaN as null, so convert null back to NaN.
  return text === '' ? [] : (JSON.parse(text, (_key, value: unknown) => value ?? NaN) as Section[]);
}

/** Prints a benchmark's report and result rows, and stores both in latest.json and latest.md. */
export function publish(name: string, body: string, rows: readonly Row[] = []): void {
  process.stdout.write(`${name}\n\n${body.trim()}\n\n${rows.length === 0 ? '' : `${rowTable(rows)}\n`}`);
  mkdirSync(RESULTS, { recursive: true });
  const sections = withSection(readSections(), { name, body: body.trim(), rows }, ORDER);
  writeFileSync(JSON_PATH, `${JSON.stringify(sections, null, 1)}\n`);
  writeFileSync(MARKDOWN_PATH, report(sections));
}

/** The order of the benchmarks in the summary table and sections of latest.md. Unlisted ones come last. */
export const ORDER = [
  'tools',
  'small',
  'busy',
  'idle',
  'makespan',
  'simulator',
  'gap',
  'dirtying',
  'stall',
  'saving',
  'share',
  'transfer',
  'sparse',
  'relay',
  'overhead',
  'chatter',
  'proc',
  'room',
  'home-files',
  'tasks',
  'distant',
] as const;

/** Writes an SVG plot to the file `name` in bench/results. */
export function publishPicture(name: string, svg: string): void {
  mkdirSync(RESULTS, { recursive: true });
  writeFileSync(join(RESULTS, name), svg);
}

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // no benchmark has run in this checkout yet
  }
}
