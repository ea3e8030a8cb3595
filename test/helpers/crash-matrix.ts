// One event at all moments of a move: a victim is held at each, the event happens once, and every victim
// tells what became of it. The last moment is armed first, so that each later victim stops at an earlier one.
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
const MIN_PROGRESS = 10; // so many counts more are no remainder in a buffer
const AFTER_RESUME: ReadonlySet<MigrationFailpoint> = new Set([
  'source-injecting',
  'source-ended',
  'home-done',
]);
const CONCURRENCY = 4; // moves; more only wait for each other on a small machine

/** A victim and the move it is held in. */
export interface PausedMigration extends Cell {
  readonly fixture: JournalFixture;
}

/** What became of one victim; a test compares it with what should have. */
export interface Observation {
  readonly pid: number;
  readonly outcome: Outcome | 'stuck';
  readonly fault: string | undefined;
  /** How often it changed nodes beyond the moves that were made. */
  readonly extraMigrations: number;
  readonly status: number | undefined;
  /** Whether its parent has read exactly what it wrote: all of it, or when it was killed nothing else. */
  readonly isOutputCorrect: boolean;
  /** What its home said of the move; undefined when nothing came. */
  readonly reply: JournalFixture['migrationResult'];
  /** What the log says about its end. */
  readonly log: readonly string[];
}

export interface Scenario {
  readonly migration: MigrationKind;
  readonly cells: readonly Cell[];
  /** What must run in the lab before the programs. */
  readonly prepare?: () => Promise<void>;
  /**
   * The event, and putting right what a person would: agents come back by themselves, power and cables do
   * not. Must release.
   */
  readonly event: (paused: readonly PausedMigration[]) => Promise<void>;
}

/** Plays a scenario. The map has what was seen at every moment of it. */
export async function runScenario(
  crashLab: CrashLab,
  program: string,
  scratch: string,
  scenario: Scenario,
): Promise<Map<MigrationFailpoint, Observation>> {
  const { migration, cells } = scenario;
  await crashLab.ensureReady();
  await scenario.prepare?.();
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
  const log = await crashLab.terminationLogLines();
  return new Map(
    observed.map(([failpoint, item]) => [
      failpoint,
      { ...item, log: log.filter((line) => new RegExp(`\\b${item.pid}\\b`).test(line)) },
    ]),
  );
}

/** Moves victims to n2, to be moved on from there. */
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
  // After the commit source and target go on side by side: it must have passed all that is armed next, or it
  // is taken for the next victim.
  const target = nodeOf(migration, 'target');
  if (AFTER_RESUME.has(cell.failpoint))
    await eventually(
      () => Promise.resolve(crashLab.hasImages(target, fixture.pid)),
      (has) => !has,
      FAILPOINT_TIMEOUT_MS,
    );
  return { ...cell, fixture };
}

/** Waits until it is clear what became of a victim, lets it end, and tells. */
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

// Its parent went with its home; what counts is that it runs nowhere any more.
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
 * What `seen` must be for a cell. `migrateKnows`: the agent that coordinated lived, so the tool's answer must
 * be the truth. `isLogged`: the end of a program has one line in the log; a user's own kill of one that is
 * not away has none.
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
  // one sentence, and none of gRPC's
  if (!isMigrated) expect(errorMessageOf(observed.reply)).toMatch(/^(?!.*\d [A-Z_]{6,}:)[^\n]*\S$/);
  if (isReplyReliable && observed.outcome === 'source') expect(isMigrated).toBe(false);
  if (isReplyReliable && observed.outcome === 'target')
    expect({ isMoved: isMigrated, said: errorMessageOf(observed.reply) }).toMatchObject({ isMoved: true });
  if (isMigrated) expect(observed.outcome).not.toBe('source');
}

function errorMessageOf(migrated: JournalFixture['migrationResult']): string {
  return migrated?.ok === false ? migrated.error.message : '';
}
