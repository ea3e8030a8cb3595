// Runs one row of the crash matrix (docs/reference/crash-matrix.md), which tests one failure event at every
// failpoint (named step) of a migration. One fixture process is migrated and paused per failpoint. The event
// is then triggered once, and the fate of every fixture is recorded. A fixture keeps appending a counter and
// its current node to a file, the journal.
//
// The failpoints are armed from last to first. Each migration can therefore pass the earlier failpoints,
// which are not armed yet, and the next migration pauses at an earlier one.
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { expectedOutput, type JournalReading } from './crash-journal';
import type { CrashLab } from './crash-lab';
import {
  MIGRATION_FAILPOINTS,
  nodeOf,
  nodeOfFailpoint,
  type Cell,
  type MigrationFailpoint,
  type MigrationKind,
  type Outcome,
} from './crash-table';
import { JournalFixture } from './crash-fixtures';
import { eventually, migrateTo } from './migration';

const FAILPOINT_TIMEOUT_MS = 30_000;
const SETTLE_TIMEOUT_MS = 60_000;
const MIGRATE_TIMEOUT_MS = 90_000;
// more journal entries than this prove that the process runs, and are not just buffered writes
const MIN_PROGRESS = 10;
const AFTER_RESUME: ReadonlySet<MigrationFailpoint> = new Set([
  'source-injecting',
  'source-ended',
  'home-done',
]);
const CONCURRENCY = 4; // concurrent migrations; on a small machine, more would only slow each other down

/** A fixture whose migration is paused at a failpoint. */
export interface PausedMigration extends Cell {
  readonly fixture: JournalFixture;
}

/** What happened to one fixture. expectOutcome() compares this with the expected outcome. */
export interface Observation {
  readonly pid: number;
  readonly outcome: Outcome | 'stuck';
  readonly fault: string | undefined;
  /** The number of node changes in the journal beyond those that the requested migrations explain. */
  readonly extraMigrations: number;
  readonly status: number | undefined;
  /**
   * Whether the parent read exactly what the fixture wrote: the complete output, or a prefix of the output if
   * the fixture was killed.
   */
  readonly isOutputCorrect: boolean;
  /** The home node's reply to the migration request; undefined if no reply arrived. */
  readonly reply: JournalFixture['migrationResult'];
  /** The lines of the cluster log that report the fixture's termination. */
  readonly log: readonly string[];
}

export interface Scenario {
  readonly migration: MigrationKind;
  readonly cells: readonly Cell[];
  /** Sets up the lab before the fixtures start. */
  readonly prepare?: () => Promise<void>;
  /**
   * Triggers the failure, and then makes the repairs that an operator would make. Agents restart
   * automatically, but this function must boot nodes and heal partitions. The function must also release the
   * paused migrations.
   */
  readonly event: (paused: readonly PausedMigration[]) => Promise<void>;
}

/** Runs a scenario, and returns the observation for each of its failpoints. */
export async function runScenario(
  crashLab: CrashLab,
  program: string,
  scratch: string,
  scenario: Scenario,
): Promise<Map<MigrationFailpoint, Observation>> {
  const { migration, cells } = scenario;
  await crashLab.ensureReady();
  await scenario.prepare?.();
  // A reboot makes a node reuse PIDs, so older lines may concern other processes with the fixtures' PIDs.
  const earlierLog = await crashLab.terminationLogLines();
  const directory = mkdtempSync(join(scratch, 'play-'));
  const order = new Map(MIGRATION_FAILPOINTS.map((failpoint, index) => [failpoint, index]));
  const reversed = [...cells].sort(
    (left, right) => (order.get(right.failpoint) ?? 0) - (order.get(left.failpoint) ?? 0),
  );
  const fixtures = await JournalFixture.startAll(
    crashLab.lab,
    program,
    directory,
    reversed.map((cell) => cell.failpoint),
  );
  if (migration === 'onward') await migrateToSource(crashLab, fixtures);
  const paused: PausedMigration[] = [];
  for (const [index, cell] of reversed.entries()) {
    const fixture = fixtures[index];
    if (fixture !== undefined) paused.push(await pauseAtFailpoint(crashLab, migration, cell, fixture));
  }
  await scenario.event(paused);
  const observed = await Promise.all(
    paused.map(async (item) => [item.failpoint, await observe(crashLab, migration, item)] as const),
  );
  const log = (await crashLab.terminationLogLines()).filter((line) => !earlierLog.includes(line));
  return new Map(
    observed.map(([failpoint, item]) => [
      failpoint,
      { ...item, log: log.filter((line) => new RegExp(`\\b${item.pid}\\b`).test(line)) },
    ]),
  );
}

/** Migrates the fixtures to n2, which is the source node of an `onward` migration. */
export async function migrateToSource(
  crashLab: CrashLab,
  fixtures: readonly JournalFixture[],
): Promise<void> {
  const waiting = [...fixtures];
  const migrateNext = async (): Promise<void> => {
    for (let fixture = waiting.pop(); fixture !== undefined; fixture = waiting.pop())
      await migrateTo(crashLab.lab, fixture.pid, 'n2');
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, migrateNext));
}

async function pauseAtFailpoint(
  crashLab: CrashLab,
  migration: MigrationKind,
  cell: Cell,
  fixture: JournalFixture,
): Promise<PausedMigration> {
  const node = nodeOfFailpoint(migration, cell.failpoint);
  crashLab.arm(node, cell.failpoint);
  fixture.startMigration(crashLab.lab, nodeOf(migration, 'target'));
  await eventually(
    () => Promise.resolve(crashLab.isReached(node, cell.failpoint) || fixture.migrationResult !== undefined),
    (isTrue) => isTrue,
    FAILPOINT_TIMEOUT_MS,
  );
  if (fixture.migrationResult !== undefined)
    throw new Error(`${cell.failpoint} was not reached: ${errorMessageOf(fixture.migrationResult)}`);
  // After the commit, the source and the target proceed concurrently. Wait until the target has finished with
  // this fixture. Otherwise this migration could still reach a target failpoint that is armed next, and would
  // be mistaken for the next fixture's migration.
  const target = nodeOf(migration, 'target');
  if (AFTER_RESUME.has(cell.failpoint))
    await eventually(
      () => Promise.resolve(crashLab.hasImages(target, fixture.pid)),
      (has) => !has,
      FAILPOINT_TIMEOUT_MS,
    );
  return { ...cell, fixture };
}

/**
 * Waits until the fate of a fixture is clear, makes the fixture exit if it is still running, and returns the
 * observation.
 */
export async function observe(
  crashLab: CrashLab,
  migration: MigrationKind,
  item: Pick<PausedMigration, 'fixture' | 'expected'>,
): Promise<Observation> {
  const { fixture, expected } = item;
  if (expected === 'gone')
    return buildObservation(fixture, migration, (await isGone(crashLab)) ? 'gone' : 'stuck');
  await eventually(
    () => Promise.resolve(fixture.migrationResult),
    (migrated) => migrated !== undefined,
    MIGRATE_TIMEOUT_MS,
  ).catch(() => undefined);
  const base = fixture.journal.lastCount;
  const locationOf = (reading: JournalReading): Outcome =>
    reading.visitedNodes.at(-1) === nodeOf(migration, 'target') ? 'target' : 'source';
  const hasProgressed = (reading: JournalReading): boolean => reading.lastCount > base + MIN_PROGRESS;
  const isSettled = (reading: JournalReading): boolean =>
    fixture.status !== undefined ||
    (hasProgressed(reading) && (expected === 'either' || locationOf(reading) === expected));
  await eventually(() => Promise.resolve(fixture.journal), isSettled, SETTLE_TIMEOUT_MS).catch(
    () => undefined,
  );
  if (fixture.status !== undefined) return buildObservation(fixture, migration, 'killed');
  fixture.requestExit();
  if (!hasProgressed(fixture.journal)) return buildObservation(fixture, migration, 'stuck');
  await eventually(
    () => Promise.resolve(fixture.status),
    (status) => status !== undefined,
    SETTLE_TIMEOUT_MS,
  ).catch(() => undefined);
  return buildObservation(fixture, migration, locationOf(fixture.journal));
}

// The parent shell died with the home node, so there is no exit status to check. Instead, wait until no
// fixture runs on any node.
async function isGone(crashLab: CrashLab): Promise<boolean> {
  const alive = async (): Promise<string> =>
    (await Promise.all(crashLab.nodes.map((node) => crashLab.shell(node).run(`pgrep -x journal`)))).join('');
  return eventually(alive, (text) => text === '', SETTLE_TIMEOUT_MS).then(
    () => true,
    () => false,
  );
}

function buildObservation(
  fixture: JournalFixture,
  migration: MigrationKind,
  outcome: Observation['outcome'],
): Observation {
  const { journal, parentOutput, status, migrationResult } = fixture;
  const expectedMigrations = (migration === 'onward' ? 1 : 0) + (outcome === 'source' ? 0 : 1);
  const wasKilled = outcome === 'killed' || outcome === 'gone';
  return {
    pid: fixture.pid,
    outcome,
    fault: journal.fault,
    status,
    reply: migrationResult,
    extraMigrations: Math.max(0, journal.visitedNodes.length - 1 - expectedMigrations),
    log: [],
    isOutputCorrect: wasKilled
      ? expectedOutput(journal.lastCount).startsWith(parentOutput.replace(/status \d+\n$/, ''))
      : parentOutput === `${expectedOutput(journal.lastCount)}status ${status ?? '?'}\n`,
  };
}

/**
 * Asserts that an observation matches the expected outcome of a cell of the crash matrix.
 *
 * @param isReplyReliable true if the home node's agent survived, in which case its reply must match the real
 *   outcome
 * @param isLogged true if a killed process must have exactly one line in the cluster log. No line is logged
 *   when a user kills a process that is still on its home node.
 */
export function expectOutcome(
  cell: Pick<Cell, 'expected'>,
  observed: Observation | undefined,
  isReplyReliable: boolean,
  isLogged = true,
): void {
  expect(observed).toMatchObject({ fault: undefined, extraMigrations: 0, isOutputCorrect: true });
  if (observed === undefined) return;
  if (cell.expected === 'either') expect(['source', 'target']).toContain(observed.outcome);
  else
    expect({ outcome: observed.outcome, said: errorMessageOf(observed.reply) }).toMatchObject({
      outcome: cell.expected,
    });
  if (observed.outcome === 'gone') return;
  expect(observed.status).toBe(observed.outcome === 'killed' ? 137 : 7);
  if (observed.outcome === 'killed')
    expect(observed.log).toHaveLength(isLogged ? 1 : Math.min(observed.log.length, 1));
  expectConsistentReply(observed, isReplyReliable);
}

function expectConsistentReply(observed: Observation, isReplyReliable: boolean): void {
  if (observed.reply === undefined) return expect(isReplyReliable).toBe(false);
  const { ok: isMigrated } = observed.reply;
  // The error must be a single line, and must not be a raw gRPC status such as "14 UNAVAILABLE:".
  if (!isMigrated) expect(errorMessageOf(observed.reply)).toMatch(/^(?!.*\d [A-Z_]{6,}:)[^\n]*\S$/);
  if (isReplyReliable && observed.outcome === 'source') expect(isMigrated).toBe(false);
  if (isReplyReliable && observed.outcome === 'target')
    expect({ isMoved: isMigrated, said: errorMessageOf(observed.reply) }).toMatchObject({ isMoved: true });
  if (isMigrated) expect(observed.outcome).not.toBe('source');
}

function errorMessageOf(migrated: JournalFixture['migrationResult']): string {
  return migrated?.ok === false ? migrated.error.message : '';
}
