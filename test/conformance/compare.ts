// Compares the runs of a conformance module with the run at home, and formats the report. Does no I/O.

/** `home`: without krg. `remote`: started on another node. `migrated`: migrated again and again. */
export type Mode = 'home' | RemoteMode;
export type RemoteMode = 'remote' | 'migrated';
export const REMOTE_MODES: readonly RemoteMode[] = ['remote', 'migrated'];

export interface TestResult {
  readonly outcome: 'pass' | 'fail' | 'skip' | 'hang' | 'crash' | 'not run';
  /** The end of the traceback or output, or the reason for a skip. */
  readonly detail: string;
  /** The node on which the test started, unless the test hung or crashed. */
  readonly node?: string;
}

/** One run of one module. */
export interface ModuleRun {
  /** The results by test name. */
  readonly results: Map<string, TestResult>;
  /** The number of successful migrations. */
  migrations: number;
  /** The message of each refused or failed migration. */
  readonly refusals: string[];
}

export interface AllowedDifference {
  /** The full name of one test, as the report prints the name. */
  readonly test: string;
  readonly modes: readonly RemoteMode[];
  readonly reason: string;
}

export interface Difference {
  readonly test: string;
  readonly home: TestResult;
  readonly away: TestResult;
  /** The reason from the list of allowed differences, if the list has the test. */
  readonly allowedBecause: string | undefined;
}

export interface Comparison {
  readonly mode: RemoteMode;
  /** The number of tests in either run. */
  readonly tests: number;
  readonly differences: readonly Difference[];
  /** The reasons why the comparison proves nothing, such as a run without any migration. */
  readonly defects: readonly string[];
  readonly migrations: number;
  readonly refusals: readonly string[];
}

const NOT_RUN: TestResult = { outcome: 'not run', detail: '' };
const isAborted = ({ outcome }: TestResult): boolean => outcome === 'hang' || outcome === 'crash';

/** Compares two runs of a module. A hang or a crash counts as a difference even if both runs have it. */
export function compareRuns(
  mode: RemoteMode,
  homeRun: ModuleRun,
  run: ModuleRun,
  allowed: readonly AllowedDifference[],
): Comparison {
  const tests = [...new Set([...homeRun.results.keys(), ...run.results.keys()])];
  const differences = tests.flatMap((test) => {
    const home = homeRun.results.get(test) ?? NOT_RUN;
    const away = run.results.get(test) ?? NOT_RUN;
    if (isAborted(home) || isAborted(away)) return [{ test, home, away, allowedBecause: undefined }];
    const entry = allowed.find((candidate) => candidate.test === test && candidate.modes.includes(mode));
    return home.outcome === away.outcome ? [] : [{ test, home, away, allowedBecause: entry?.reason }];
  });
  const { migrations, refusals } = run;
  const defects = findDefects(mode, homeRun, run);
  return { mode, tests: tests.length, differences, defects, migrations, refusals };
}

function findDefects(mode: RemoteMode, homeRun: ModuleRun, run: ModuleRun): string[] {
  const nodes = [...run.results.values()].flatMap(({ node }) => node ?? []);
  const defects = [];
  if (![...homeRun.results.values()].some(({ outcome }) => outcome === 'pass'))
    defects.push('no test passed at home');
  if (mode === 'remote' && nodes.includes('n1')) defects.push('tests ran on the home node');
  if (mode === 'migrated' && (run.migrations === 0 || nodes.every((node) => node === 'n1')))
    defects.push('no migration took the tests to another node');
  return defects;
}

/** Returns one line for each defect and each difference that is not allowed. */
export function failuresOf({ mode, defects, differences }: Comparison): string[] {
  return [
    ...defects.map((defect) => `${mode}: ${defect}`),
    ...differences
      .filter(({ allowedBecause }) => allowedBecause === undefined)
      .map((difference) => headline(mode, difference)),
  ];
}

const codeOf = (refusal: string): string => /\[([a-z0-9-]+)\]\s*$/.exec(refusal)?.[1] ?? 'without a code';

const headline = (mode: RemoteMode, { test, home, away }: Difference): string =>
  `${mode}: ${test}: ${away.outcome}, at home ${home.outcome}`;

/** Formats the outcomes at home, and names the failed tests, because those tests cannot show a fault of krg. */
export function formatHomeRuns(runs: readonly ModuleRun[]): string {
  const results = runs.flatMap((run) => [...run.results]);
  const named = (outcome: string): string[] =>
    results.filter(([, result]) => result.outcome === outcome).map(([test]) => test);
  const failed = named('fail');
  const counts = `home: ${named('pass').length} passed, ${named('skip').length} skipped, ${failed.length} failed`;
  return [counts, ...failed.map((test) => `    ${test}`)].join('\n');
}

/** Formats the score of a module in one mode, followed by every defect and difference, and one refusal of each code. */
export function formatComparison(module: string, comparison: Comparison): string {
  const { mode, defects, differences, refusals } = comparison;
  const examples = new Map(refusals.map((message) => [codeOf(message), `for example, ${message}`]));
  const lines = differences.flatMap((difference) => {
    const { allowedBecause, home, away } = difference;
    if (allowedBecause !== undefined) return [`${headline(mode, difference)} (allowed: ${allowedBecause})`];
    const detail = away.detail || home.detail;
    return [headline(mode, difference), ...(detail ? detail.split('\n').map((line) => `    ${line}`) : [])];
  });
  return [`${module}, ${formatScore(mode, [comparison])}`, ...examples.values(), ...defects, ...lines].join(
    '\n  ',
  );
}

/** Formats the totals of those `comparisons` that belong to `mode`, with the refusals counted by code. */
export function formatScore(mode: RemoteMode, comparisons: readonly Comparison[]): string {
  const ofMode = comparisons.filter((comparison) => comparison.mode === mode);
  const tests = ofMode.reduce((sum, comparison) => sum + comparison.tests, 0);
  const differences = ofMode.flatMap((comparison) => comparison.differences);
  const allowed = differences.filter(({ allowedBecause }) => allowedBecause !== undefined).length;
  const hangs = differences.filter(({ away }) => away.outcome === 'hang').length;
  const score = `${mode}: ${differences.length} of ${tests} tests differ (${allowed} allowed, ${hangs} hung)`;
  if (mode === 'remote') return score;
  const migrations = ofMode.reduce((sum, comparison) => sum + comparison.migrations, 0);
  const codes = ofMode.flatMap(({ refusals }) => refusals).map(codeOf);
  const counts = [...new Set(codes)].map((code) => `${codes.filter((each) => each === code).length} ${code}`);
  return `${score}; ${migrations} migrations; refused: ${counts.join(', ') || 'none'}`;
}
