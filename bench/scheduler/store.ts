// Stores the results of cells (simulation runs) in bench/results/scheduler-cells.json, so that a benchmark
// run of several hours can be interrupted and resumed. A hash of the simulator's source code identifies
// results that a different version produced.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { keyOf, type Cell, type CellResult } from './cell';

export const REPO_ROOT = join(__dirname, '..', '..', '..');
export const RESULTS_DIR = join(REPO_ROOT, 'bench', 'results');
const CELLS_PATH = join(RESULTS_DIR, 'scheduler-cells.json');

/**
 * The entry point that simulates a cell. A change to the entry point or to any of its imports invalidates the
 * stored results.
 */
const SIMULATION_ENTRY = 'bench/scheduler/one-cell.ts';
const IMPORT_PATTERN = /^(?:import|export|}).* from '(\.[^']+)';/gm;

interface StoreFile {
  readonly code: string;
  readonly done: readonly CellResult[];
}

/** Returns a hash, as 16 hex digits, of all source files that can affect a simulation. */
export function codeHash(): string {
  const hash = createHash('sha256');
  for (const path of transitiveSources(join(REPO_ROOT, SIMULATION_ENTRY)).sort())
    hash.update(path.slice(REPO_ROOT.length)).update(readFileSync(path));
  return hash.digest('hex').slice(0, 16);
}

// Returns `start` and all files of this repository that `start` imports, directly or indirectly.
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

/** The stored results for one code hash. Every add() rewrites the file atomically. */
export class ResultStore {
  /**
   * Results that were stored under a different code hash. They are kept apart, so that a report never mixes
   * results from two versions.
   */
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

// Writes one line per cell, so that diffs of the file are readable.
function serialize({ code, done }: StoreFile): string {
  return `{"code":${JSON.stringify(code)},"done":[\n${done.map((result) => JSON.stringify(result, jsonReplacer)).join(',\n')}\n]}\n`;
}

/**
 * A JSON.stringify() replacer that rounds numbers to six significant digits, and writes NaN and infinities as
 * strings because JSON cannot represent them.
 */
export function jsonReplacer(_key: string, value: unknown): unknown {
  if (typeof value !== 'number') return value;
  return Number.isFinite(value) ? Number(value.toPrecision(6)) : String(value);
}

/** A JSON.parse() reviver that restores the NaN and infinite values that jsonReplacer() wrote as strings. */
export function jsonReviver(_key: string, value: unknown): unknown {
  return value === 'Infinity' ? Infinity : value === '-Infinity' ? -Infinity : value === 'NaN' ? NaN : value;
}

function readStoreFile(): StoreFile {
  try {
    return JSON.parse(readFileSync(CELLS_PATH, 'utf8'), jsonReviver) as StoreFile;
  } catch {
    return { code: '', done: [] }; // no results are stored in this checkout yet
  }
}
