// Results of cells, kept so that a run of hours can be ended at any time and continued:
// bench/results/scheduler-cells.json. The hash of the code tells those of other code apart.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { keyOf, type Cell, type CellResult } from './cell';

export const REPO_ROOT = join(__dirname, '..', '..', '..');
export const RESULTS_DIR = join(REPO_ROOT, 'bench', 'results');
const CELLS_PATH = join(RESULTS_DIR, 'scheduler-cells.json');

/**
 * Simulates one cell: figures of one state of all that it reaches are not those of another. What only shows
 * them is not of it.
 */
const SIMULATION_ENTRY = 'bench/scheduler/one-cell.ts';
const IMPORT_PATTERN = /^(?:import|export|}).* from '(\.[^']+)';/gm;

interface StoreFile {
  readonly code: string;
  readonly done: readonly CellResult[];
}

/** Sixteen digits of what is simulated. */
export function codeHash(): string {
  const hash = createHash('sha256');
  for (const path of transitiveSources(join(REPO_ROOT, SIMULATION_ENTRY)).sort())
    hash.update(path.slice(REPO_ROOT.length)).update(readFileSync(path));
  return hash.digest('hex').slice(0, 16);
}

// A file and all it imports of this tree, directly or not.
function transitiveSources(start: string): string[] {
  const paths = new Set([start]);
  for (const path of paths) {
    for (const [, name = ''] of readFileSync(path, 'utf8').matchAll(IMPORT_PATTERN))
      paths.add(resolveSourceFile(resolve(dirname(path), name)));
  }
  return [...paths];
}

function resolveSourceFile(path: string): string {
  return (
    [`${path}.ts`, join(path, 'index.ts'), path].find(
      (name) => existsSync(name) && statSync(name).isFile(),
    ) ?? path
  );
}

export class ResultStore {
  /** Results of other code: they would be mixed with those of this one. */
  readonly staleResults: readonly CellResult[];
  private readonly done = new Map<string, CellResult>();

  constructor(private readonly code: string) {
    const { code: storedCode, done } = readStoreFile();
    this.staleResults = storedCode === code ? [] : done;
    if (storedCode === code) for (const result of done) this.done.set(result.key, result);
  }

  has(cell: Cell): boolean {
    return this.done.has(keyOf(cell));
  }

  all(): CellResult[] {
    return [...this.done.values()];
  }

  add(...added: readonly CellResult[]): void {
    for (const result of added) this.done.set(result.key, result);
    mkdirSync(RESULTS_DIR, { recursive: true });
    writeFileSync(`${CELLS_PATH}.new`, serialize({ code: this.code, done: this.all() }));
    renameSync(`${CELLS_PATH}.new`, CELLS_PATH);
  }
}

// A line a cell, so that a difference between two states of the file can be read.
function serialize({ code, done }: StoreFile): string {
  return `{"code":${JSON.stringify(code)},"done":[\n${done.map((result) => JSON.stringify(result, jsonReplacer)).join(',\n')}\n]}\n`;
}

/** JSON has no Infinity; six digits are enough. */
export function jsonReplacer(_key: string, value: unknown): unknown {
  if (typeof value !== 'number') return value;
  return Number.isFinite(value) ? Number(value.toPrecision(6)) : String(value);
}

/** What `rounded` wrote, as it was. */
export function jsonReviver(_key: string, value: unknown): unknown {
  return value === 'Infinity' ? Infinity : value === '-Infinity' ? -Infinity : value === 'NaN' ? NaN : value;
}

function readStoreFile(): StoreFile {
  try {
    return JSON.parse(readFileSync(CELLS_PATH, 'utf8'), jsonReviver) as StoreFile;
  } catch {
    return { code: '', done: [] }; // the first run of this tree
  }
}
