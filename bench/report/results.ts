// bench/results: latest.json has for each figure what its last run found; latest.md is made from it: the one
// table, why targets are missed, then a section for each figure with its own conditions.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, release, totalmem } from 'node:os';
import { join } from 'node:path';
import { rowTable, summary, type Row } from './rows';
import { shortfalls } from './shortfalls';

const RESULTS = join(__dirname, '../../../bench/results');
const MARKDOWN_PATH = join(RESULTS, 'latest.md');
const JSON_PATH = join(RESULTS, 'latest.json');

/** What the last run of one figure found. */
export interface Section {
  readonly name: string;
  /** Begins with the conditions. */
  readonly body: string;
  readonly rows: readonly Row[];
}

/** The sections with that one replaced; a new one goes where `order` puts it. Pure. */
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

/** All of latest.md. Pure. */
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

/** What a figure must be read with: date, machine, kernel and how busy it was when the bench began. */
export function describeConditions(): string {
  const [load = 0] = loadavg();
  return (
    `${new Date().toISOString().slice(0, 16).replace('T', ' ')} UTC, ${availableParallelism()} CPUs (${cpus()[0]?.model ?? 'unknown'}), ${Math.round(totalmem() / 2 ** 30)} GiB, Linux ${release()}, ` +
    `Node.js ${process.version}, initial load average ${load.toFixed(1)}`
  );
}

/** The sections written down so far. */
export function readSections(): Section[] {
  const text = readFileOrEmpty(JSON_PATH);
  // JSON has no NaN and writes null
  return text === '' ? [] : (JSON.parse(text, (_key, value: unknown) => value ?? NaN) as Section[]);
}

/** Prints the section and its rows and writes both down. */
export function publish(name: string, body: string, rows: readonly Row[] = []): void {
  process.stdout.write(`${name}\n\n${body.trim()}\n\n${rows.length === 0 ? '' : `${rowTable(rows)}\n`}`);
  mkdirSync(RESULTS, { recursive: true });
  const sections = withSection(readSections(), { name, body: body.trim(), rows }, ORDER);
  writeFileSync(JSON_PATH, `${JSON.stringify(sections, null, 1)}\n`);
  writeFileSync(MARKDOWN_PATH, report(sections));
}

/** The order of the figures in the table and on the page. */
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

export function publishPicture(name: string, svg: string): void {
  mkdirSync(RESULTS, { recursive: true });
  writeFileSync(join(RESULTS, name), svg);
}

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // the first bench of this tree
  }
}
