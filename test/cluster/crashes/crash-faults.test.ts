// Crash tests for migrations that hit faults injected into CRIU, a CRIU or krg-inject process that is killed
// midway, a lack of memory, or a full disk. krg-inject is the helper that turns the original process into a
// deputy, the relay that stays on the home node.
//
// A "first" migration goes from the home node n1 to n2, and an "onward" migration from n2 to n3. The expected
// outcome "source" or "target" is the node on which the program must continue.
import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { defaults } from '../../../agent/platform/config/defaults';
import { CrashLab } from '../../helpers/crash-lab';
import { attemptMigration } from '../../helpers/crash-attempt';
import type { JournalFixture } from '../../helpers/crash-fixtures';
import { expectOutcome } from '../../helpers/crash-matrix';
import { nodeOf, type MigrationKind, type Outcome, type Role } from '../../helpers/crash-table';
import { compileFixture, eventually, scratchDirectory } from '../../helpers/migration';

const CRIU = existsSync('dist/criu-command')
  ? readFileSync('dist/criu-command', 'utf8').trim()
  : defaults.criu.command;

const scratch = scratchDirectory();
// Every node must see the scratch directory, which holds the wrapper scripts that replace CRIU.
const crashLab = new CrashLab({ scratch: 'everywhere' });
let program: string;

beforeAll(() => {
  program = compileFixture('journal', scratch.path);
});

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

type ReplaceableStep = 'criu-dump' | 'criu-restore' | 'krg-inject';

const roleOf = (step: ReplaceableStep): Role => (step === 'criu-restore' ? 'target' : 'source');

/**
 * Writes a bash script that an agent will run instead of CRIU or krg-inject, and returns the script's path.
 * The script finds the real program in $REAL.
 */
function wrapper(name: string, script: string): string {
  const path = join(scratch.path, name);
  writeFileSync(path, `#!/bin/bash\n${script}\n`);
  chmodSync(path, 0o755);
  return path;
}

async function migrateWithFault(
  migration: MigrationKind,
  step: ReplaceableStep,
  environment: string,
  expected: Outcome,
  extraSetup: (fixture: JournalFixture) => void = () => undefined,
): Promise<void> {
  const node = nodeOf(migration, roleOf(step));
  const observed = await attemptMigration(crashLab, program, scratch.path, {
    migration,
    expected,
    before: (fixture) => (extraSetup(fixture), crashLab.arm(node, step, environment)),
    after: () => crashLab.disarm(node, step),
  });
  expectOutcome({ expected }, observed, true);
  expect(await crashLab.findLeftovers()).toBe('');
}

// The numbers are CRIU's fault injection points:
// - 1: early in the dump
// - 2: after restoring only the root process
// - 3: while dumping pages
// - 5: when the parasite code connects
// - 6: after restoring all processes
// - 136: a crash on the error path, which has no effect here because no error occurs
describe.each([
  ['criu-dump', { 1: 'source', 2: 'target', 3: 'source', 5: 'source', 6: 'target', 136: 'target' }],
  ['criu-restore', { 1: 'target', 2: 'source', 3: 'target', 5: 'target', 6: 'source', 136: 'target' }],
] as const)('%s with CRIU_FAULT', (step, faults) => {
  test.each(Object.entries(faults))(
    'fault %s leaves the program running on the %s',
    async (fault, expected) => {
      await migrateWithFault('first', step, `CRIU_FAULT=${fault}`, expected);
    },
  );

  test('rolls back an onward migration after each of the fatal faults', async () => {
    for (const [fault, expected] of Object.entries(faults))
      if (expected === 'source') await migrateWithFault('onward', step, `CRIU_FAULT=${fault}`, expected);
  });
});

test("delays a migration until CRIU's first kernel feature check after boot has finished", async () => {
  const slow = wrapper('slow-check', 'sleep 1; exec "$REAL" "$@"');
  const observed = await attemptMigration(crashLab, program, scratch.path, {
    migration: 'first',
    expected: 'target',
    before: async () => {
      crashLab.arm('n2', 'criu-check', `REAL=${CRIU} KRG_CRIU_COMMAND=${slow}`);
      const killed = await crashLab.killAgent('n2');
      await crashLab.shell('n2').run('rm -f /run/criu.kdat');
      await crashLab.waitForAgentRestart('n2', killed);
    },
    after: () => crashLab.disarm('n2', 'criu-check'),
  });
  expectOutcome({ expected: 'target' }, observed, true);
});

describe.each<[MigrationKind]>([['first'], ['onward']])('%s migration', (migration) => {
  const killedAfter = (step: ReplaceableStep, afterMs: number): string => {
    // The killer is double-forked, so that it does not become a child for which CRIU would wait.
    const path = wrapper(
      `${migration}-${step}-${afterMs}`,
      `( ( sleep ${afterMs / 1000}; kill -9 $$ ) & ); exec "$REAL" "$@"`,
    );
    return `REAL=${CRIU} KRG_CRIU_COMMAND=${path}`;
  };

  test('rolls back when criu dump is killed before it starts', async () => {
    await migrateWithFault(
      migration,
      'criu-dump',
      `REAL=${CRIU} KRG_CRIU_COMMAND=${wrapper(`${migration}-none`, 'kill -9 $$')}`,
      'source',
    );
  });

  // If CRIU is killed while its parasite code is inside the program, nothing can repair the program, which
  // may then die of SIGTRAP or SIGSEGV. No other damage is acceptable. The kill may also come too late, in
  // which case the migration succeeds. The unharmed program exits with status 7.
  test.each([4, 8, 12])(
    'neither duplicates the program nor corrupts its output when criu dump is killed after %d ms',
    async (afterMs) => {
      const node = nodeOf(migration, 'source');
      const observed = await attemptMigration(crashLab, program, scratch.path, {
        migration,
        expected: 'either',
        before: () => crashLab.arm(node, 'criu-dump', killedAfter('criu-dump', afterMs)),
        after: () => crashLab.disarm(node, 'criu-dump'),
      });
      expect(observed).toMatchObject({ fault: undefined, extraMigrations: 0, isOutputCorrect: true });
      expect([7, 128 + constants.signals.SIGTRAP, 128 + constants.signals.SIGSEGV]).toContain(
        observed.status,
      );
      if (observed.status !== 7)
        console.warn(`criu killed after ${afterMs} ms: the program ended with status ${observed.status}`);
      expect(await crashLab.findLeftovers()).toBe('');
    },
  );

  // On a busy machine the kill may come late, so a failpoint keeps the home node from committing until the
  // kill has happened. If the restore has succeeded by then, the failpoint is released only after the home
  // node has reached the failpoint, so that the home node always confirms the target's vote.
  test.each([3, 8, 15])('rolls back when criu restore is killed after %d ms', async (afterMs) => {
    // The killer is the only process that still runs the wrapper. A marker file would be unreliable, because
    // the cleanup of the failed restore can end the killer immediately after the kill.
    const findKiller = ['bash', '-c', `pgrep -f '${migration}-[c]riu-restore-${afterMs}' || true`];
    const isKillerGone = async (): Promise<boolean> =>
      (await crashLab.lab.output(nodeOf(migration, 'target'), findKiller)).trim() === '';
    let killed: Promise<unknown> | undefined;
    const holdCommit = (fixture: JournalFixture): void => {
      const setupResult = fixture.migrationResult;
      const hasEnded = (): boolean => ![setupResult, undefined].includes(fixture.migrationResult);
      crashLab.arm('n1', 'home-restored', 'pause');
      killed = eventually(
        async () => (crashLab.isReached('n1', 'home-restored') || hasEnded()) && (await isKillerGone()),
        (isTrue) => isTrue,
      ).finally(() => crashLab.disarm('n1', 'home-restored'));
    };
    const environment = killedAfter('criu-restore', afterMs);
    await migrateWithFault(migration, 'criu-restore', environment, 'source', holdCommit);
    await killed;
  });

  // A tracer keeps the shim from reaping CRIU, which prolongs the time between a kill and its effect.
  test('rolls back when criu restore has been killed but has not finished exiting', async () => {
    const killer = `import ctypes, os, sys
pid = int(sys.argv[1])
assert ctypes.CDLL(None).ptrace(0x4206, pid, 0, 0) == 0 # PTRACE_SEIZE
os.kill(pid, 9)
print("killed", flush=True)
sys.stdin.read()`;
    const line = `exec python3 -c '${killer}' $(pgrep -o -f '[c]riu: restore --rpc')`;
    const killSlowly = async (fixture: JournalFixture): Promise<void> => {
      await eventually(
        () => Promise.resolve(crashLab.isReached('n1', 'home-restored')),
        (isTrue) => isTrue,
      );
      const tracer = crashLab.lab.spawn(nodeOf(migration, 'target'), ['bash', '-c', line]);
      await tracer.waitForOutput(/killed/).finally(() => crashLab.disarm('n1', 'home-restored'));
      await eventually(
        () => Promise.resolve(fixture.migrationResult),
        (result) => result !== undefined,
      ).finally(() => tracer.stdin.end());
    };
    let killed: Promise<void> | undefined;
    await migrateWithFault(migration, 'criu-restore', '', 'source', (fixture) => {
      crashLab.arm('n1', 'home-restored', 'pause');
      killed = killSlowly(fixture);
      killed.catch(() => undefined); // a rejection surfaces at `await killed` below
    });
    await killed;
  });

  test('rolls back when the source agent is killed during the dump and CRIU keeps running', async () => {
    const node = nodeOf(migration, 'source');
    const [started, pauseFile] = ['started', 'held'].map((name) =>
      join(scratch.path, `${migration}-${name}`),
    ) as [string, string];
    const slow = wrapper(
      `${migration}-slow`,
      `touch ${started}; while [ -e ${pauseFile} ]; do sleep 0.01; done; exec "$REAL" "$@"`,
    );
    let event: Promise<void> = Promise.resolve();
    const killInTheMiddle = async (): Promise<void> => {
      await eventually(
        () => Promise.resolve(existsSync(started)),
        (isTrue) => isTrue,
      );
      const oldAgentPid = await crashLab.killAgent(node);
      crashLab.disarm(node, 'criu-dump');
      await crashLab.waitForAgentRestart(node, oldAgentPid);
      // The new agent must wait for CRIU to exit. If the agent thawed the program now, CRIU would leave the
      // program frozen permanently at the end of the dump.
      await eventually(
        () => crashLab.lab.output(node, ['krgps', '--no-headers', '-o', 'cantmove']),
        (text) => text.includes('frozen until the CRIU dump exits'),
      );
      rmSync(pauseFile);
    };
    const observed = await attemptMigration(crashLab, program, scratch.path, {
      migration,
      expected: 'source',
      before: () => {
        writeFileSync(pauseFile, '');
        crashLab.arm(node, 'criu-dump', `REAL=${CRIU} KRG_CRIU_COMMAND=${slow}`);
        event = killInTheMiddle();
        event.catch(() => undefined); // a rejection surfaces at `await event` below
      },
      after: () => undefined,
    });
    await event;
    expectOutcome({ expected: 'source' }, observed, migration === 'onward');
    expect(await crashLab.findLeftovers()).toBe('');
  });

  test('rolls back when the restore runs out of memory', async () => {
    const starved = wrapper(`${migration}-starved`, 'ulimit -v 16000; exec "$REAL" "$@"');
    await migrateWithFault(migration, 'criu-restore', `REAL=${CRIU} KRG_CRIU_COMMAND=${starved}`, 'source');
  });
});

// The agent retries a failed run of krg-inject. The retry must cope with whatever state the failed run left
// the process in.
describe('krg-inject is killed', () => {
  test.each([0, 1, 2, 4, 8, 12])(
    'completes the migration when the kill comes after %d ms',
    async (afterMs) => {
      const once = join(scratch.path, `injected-${afterMs}`);
      const killed = wrapper(
        `inject-${afterMs}`,
        `[ -e ${once} ] && exec "$REAL" "$@"; touch ${once}; "$REAL" "$@" & sleep ${afterMs / 1000}; kill -9 $!; wait $!`,
      );
      await migrateWithFault(
        'first',
        'krg-inject',
        `REAL=${join(__dirname, '../../../native/build/krg-inject')} KRG_INJECT_COMMAND=${killed}`,
        'target',
      );
    },
  );

  test('reports repeated failures, keeps the program running on the target, and creates the deputy once it can', async () => {
    let noticed: Promise<unknown> = Promise.resolve();
    const readReasons = (): Promise<string> =>
      crashLab.shell('n1').run("krgps --no-headers -o comm,cantmove | grep '^journal.*deputy'");
    const observed = await attemptMigration(crashLab, program, scratch.path, {
      migration: 'first',
      expected: 'target',
      before: () => {
        crashLab.arm('n1', 'krg-inject', 'KRG_INJECT_COMMAND=/bin/false');
        noticed = eventually(readReasons, (text) => text !== '', 30_000).finally(() =>
          crashLab.disarm('n1', 'krg-inject'),
        );
        noticed.catch(() => undefined); // a rejection surfaces at `await noticed` below
      },
      after: () => undefined,
    });
    expect(await noticed).toMatch(/runs on n2, but has no deputy yet/);
    expectOutcome({ expected: 'target' }, observed, true);
    expect(await crashLab.findLeftovers()).toBe('');
  });
});

// Simulates a full disk by mounting a full 16 KiB tmpfs over a directory of one node. Files that the agent
// has open or wrote earlier stay intact beneath the mount.
async function fillDisk(node: string, directory: string): Promise<void> {
  await crashLab
    .shell(node)
    .run(
      `mount -t tmpfs -o size=16k,mode=700 full ${directory} && head -c 20000 /dev/zero >${directory}/full; ls ${directory}`,
    );
}

async function freeDisk(node: string, directory: string): Promise<void> {
  await crashLab.shell(node).run(`umount -l ${directory}`);
}

test("rolls back when the source's disk is full and CRIU crashes on its error path", async () => {
  const observed = await attemptMigration(crashLab, program, scratch.path, {
    migration: 'first',
    expected: 'source',
    before: () => {
      crashLab.arm('n1', 'criu-dump', 'CRIU_FAULT=136');
      return fillDisk('n1', '/run/krg/images');
    },
    after: () => {
      crashLab.disarm('n1', 'criu-dump');
      return freeDisk('n1', '/run/krg/images');
    },
  });
  expectOutcome({ expected: 'source' }, observed, true);
  expect(await crashLab.findLeftovers()).toBe('');
});

describe.each<[Role, string, readonly MigrationKind[]]>([
  ['source', '/run/krg/images', ['first', 'onward']],
  ['target', '/run/krg/images', ['first', 'onward']],
  ['target', '/run/krg/state/guests', ['first', 'onward']],
  ['home', '/run/krg/state/homes', ['first']],
  ['source', '/run/krg/state/frozen', ['first', 'onward']],
])('disk full on the %s node in %s', (role, directory, migrations) => {
  test.each(migrations.map((migration) => [migration]))('rolls back the %s migration', async (migration) => {
    const node = nodeOf(migration, role);
    const observed = await attemptMigration(crashLab, program, scratch.path, {
      migration,
      expected: 'source',
      before: () => fillDisk(node, directory),
      after: () => freeDisk(node, directory),
    });
    expectOutcome({ expected: 'source' }, observed, true);
    expect(await crashLab.findLeftovers()).toBe('');
  });
});
