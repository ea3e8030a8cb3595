// Tests that migration is invisible to ordinary shell scripts. Each script runs once undisturbed and once
// while its child processes are migrated at random. The output and the exit status must be the same.
import { writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { scratchDirectory } from '../../helpers/migration';
import { runWithAndWithoutMigrations } from '../../helpers/random-migrations';
import { sample } from '../../helpers/sample';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
let lab: Lab;
let runs = 0;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const SIGNALS =
  'HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM 16 XCPU XFSZ VTALRM PROF IO PWR SYS 34 64';

const scripts: readonly (readonly [string, string])[] = [
  [
    'exit statuses',
    'for s in {0..7} 42 126 127 128 129 254 255; do (sleep 2; exit $s) & p+=($!); done; for q in "${p[@]}"; do wait $q; echo -n "$? "; done',
  ],
  [
    'terminating signals',
    `exec 2>/dev/null; ulimit -c 0; for s in ${SIGNALS}; do env --default-signal sh -c "sleep 2.5; kill -$s \\$\\$" & p+=($!); done; for q in "\${p[@]}"; do wait $q; echo -n "$? "; done`,
  ],
  [
    'PIPESTATUS',
    'for n in 1 2; do (sleep 1; seq 9; exit 3) | (sleep 1; cat; exit 4) | (tail -1; exit 5); echo ${PIPESTATUS[@]}; done; set -o pipefail; sleep 1 | false | cat; echo $?',
  ],
  [
    'set -e and traps',
    `trap 'echo end $?' EXIT; trap 'n=$((n+1))' CHLD; for i in 1 2 3 4; do sleep 1; done; echo children $n; trap 'echo int' INT; sleep 1; kill -INT $$; sleep 1; set -e; sh -c 'sleep 4; exit 7'; echo not here`,
  ],
  [
    'xargs -P',
    `seq 12 | xargs -P 4 -I{} sh -c 'sleep 0.7; echo {}; [ {} != 5 ]' | sort -n; echo \${PIPESTATUS[1]}`,
  ],
  [
    'wait -n and time',
    // Files fix the order of the exits, because migrations can delay any job by seconds.
    'TIMEFORMAT=; for n in 7 1 4; do (sleep $n; until [ -e go$n ]; do sleep 0.1; done; exit $n) & done; for n in 1 4 7; do : > go$n; wait -n; echo $?; done; time sh -c "sleep 1; exit 9"; echo $?',
  ],
  [
    'find -exec and substitution',
    `touch a b c; find . -name '[abc]' -exec sh -c 'sleep 0.8; echo found "$1"; [ "$1" != ./b ]' sh {} \\; -exec echo good {} \\; | sort; x=$(sleep 1; echo sub; exit 6); echo $x $?; cat <(sleep 1; echo process)`,
  ],
  [
    'timeout',
    `exec 2>/dev/null; timeout 1 sleep 60; echo $?; timeout -s KILL 1 sleep 60; echo $?; timeout -k 1 4 sh -c 'trap "" TERM; sleep 60'; echo $?; timeout 60 sh -c 'sleep 1; exit 3'; echo $?`,
  ],
];

const MAX_SLOWDOWN = 4;

// Runs the script with and without random migrations, expects equal results, and returns the output. On a
// busy machine, a script can finish before any of its processes has migrated. The script is then run again
// with longer sleeps and timeouts.
async function expectUnaffectedByMigration(script: string): Promise<string> {
  for (
    let migrations = 0, attemptsLeft = 5, slowdown = 1;
    ;
    attemptsLeft--, slowdown = Math.min(2 * slowdown, MAX_SLOWDOWN)
  ) {
    const slower = script.replaceAll(
      /\b(sleep|timeout(?: -s KILL| -k 1)?) (\d+\.?\d*)/g,
      (_all, command: string, seconds: string) => `${command} ${Number(seconds) * slowdown}`,
    );
    const comparison = await runWithAndWithoutMigrations(lab, `${scratch.path}/${++runs}`, slower, runs);
    expect(comparison.migrated).toEqual(comparison.baseline);
    migrations += comparison.migrationCount;
    if (migrations > 0) return comparison.migrated.text;
    expect(attemptsLeft).toBeGreaterThan(0);
  }
}

test.each(sample(scripts, 5))('gives the same result with random migrations: %s', async (_name, script) => {
  await expectUnaffectedByMigration(script);
});

test('completes make -j 4 while the recipes migrate', async () => {
  writeFileSync(
    `${scratch.path}/Makefile`,
    `all: sum\n%.n:\n\t@sleep 0.6; echo $* > $@\nsum: ${Array.from({ length: 12 }, (_unused, index) => `${index + 1}.n`).join(' ')}\n\t@cat $^ | awk '{s+=$$1}END{print s}'\nbad:\n\t@sleep 1; exit 3\n`,
  );
  const text = await expectUnaffectedByMigration(
    `m="make -f ${scratch.path}/Makefile"; $m -j 4; echo $?; $m bad 2>/dev/null; echo $?`,
  );
  expect(text).toBe('78\n0\n2\n');
});
