#!/usr/bin/env node
// Assigns each test file to a tier and to a stage of scripts/test. Usage: tiers.cjs TIER STAGE prints the files.
// A new end-to-end test needs no entry here: by default, a file runs in the tier "rest", and only with privileges.
'use strict';

const { globSync, readFileSync } = require('node:fs');
const path = require('node:path');

/** The end-to-end tests that `npm test` runs. Together they may take about two minutes on two CPUs. */
const QUICK = [
  'cluster/cli/tools',
  'cluster/migration/adoption',
  'cluster/preflight/refusals',
  'cluster/processes/process-trees',
  'cluster/streams/terminal',
  'integration/closed-stdout',
  'integration/netboot-file-server',
  'integration/process-table',
  'integration/tasks',
].map((name) => `test/${name}.test.ts`);

/**
 * The end-to-end tests that do not fit into CI's 30 minutes. A file leaves the list once it is fast enough, and CI
 * must keep the tests that docs/development/testing.md names for the guarantees.
 */
const EXTENDED = readFileSync(path.join(__dirname, 'extended-tests.txt'), 'utf8').trim().split('\n');

/** The end-to-end tests that need only Node.js and dist/, and therefore run for every user. */
const UNPRIVILEGED =
  /^test\/integration\/(rootless-[^/]*|tasks|task-restart|netboot-file-server|closed-stdout)[.]test[.]ts$/;
/**
 * Nothing else may run at the same time as these tests, because they measure how CPU time is distributed,
 * keep all CPUs busy, need one of the kernel's few slots for a BPF hook, or block other readers of /proc.
 */
const ALONE =
  /^test\/(cluster\/.*\/(balancing|distant-fork|latency|agent-priority|directory-locks|tasks-balance)|security\/stalled-exec)[.]test[.]ts$/;

/**
 * The tests that run with the sanitized build of the C programs instead of the ordinary build: the integration
 * tests of those programs, and lab tests for the programs that work only with an agent.
 */
const SANITIZED = [
  'cluster/migration/modes',
  'cluster/migration/pages',
  'cluster/remote-exec/launch',
  'cluster/streams/pipes',
  'integration/appended-files',
  'integration/compressed-memory',
  'integration/dispatch',
  'integration/exec-watch',
  'integration/file-identity',
  'integration/file-rollback',
  'integration/homefs',
  'integration/homefs-locks',
  'integration/homefs-rollback',
  'integration/inject',
  'integration/native-sockets',
  'integration/netproxy',
  'integration/netproxy-faults',
  'integration/netproxy-migration',
  'integration/netproxy-recovery',
  'integration/open-file-backups',
  'integration/pages-memory',
  'integration/pages-restart',
  'integration/precopy',
  'integration/rollback-conflicts',
  'integration/shim-ordering',
  'integration/spawner',
  'integration/stream-relay',
  'integration/user-files',
  'security/file-server',
].map((name) => `test/${name}.test.ts`);

/** The sanitized tests that check memory use, which is possible only in the ordinary build. */
const REPEATED_IN_RELEASE = ['test/integration/homefs.test.ts', 'test/integration/netproxy.test.ts'];

/** Returns the stage that runs `file`, a path relative to the repository. */
function stageOf(file) {
  if (/^test\/(unit\/|sim\/|[^/]*$)/.test(file)) return 'unit';
  if (file.startsWith('test/machines/')) return 'machines';
  if (file.startsWith('test/release/')) return 'packages';
  if (SANITIZED.includes(file)) return 'sanitized';
  return ALONE.test(file) ? 'alone' : 'end-to-end';
}

/** Returns whether `file` needs root, CRIU or the native build. */
const needsPrivileges = (file) => stageOf(file) !== 'unit' && !UNPRIVILEGED.test(file);

/** Returns the tier of `file`: "quick", "rest", "extended" or "release". */
function tierOf(file) {
  if (/^test\/(machines|release)\//.test(file)) return 'release';
  if (EXTENDED.includes(file)) return 'extended';
  const isUnitTest = stageOf(file) === 'unit' && !file.startsWith('test/sim/');
  return isUnitTest || QUICK.includes(file) ? 'quick' : 'rest';
}

/** The tiers that include other tiers. */
const COMBINED = { full: ['quick', 'rest', 'extended'], release: ['extended', 'release'] };

/** Returns the test files that `tier` runs in `stage`. */
function filesOf(tier, stage) {
  const tiers = COMBINED[tier] ?? [tier];
  return globSync('test/**/*.test.ts', { cwd: path.join(__dirname, '../..') })
    .filter((file) => stageOf(file) === stage && tiers.includes(tierOf(file)))
    .concat(tier === 'release' && stage === 'end-to-end' ? REPEATED_IN_RELEASE : [])
    .sort();
}

const NAMED_FILES = [...QUICK, ...EXTENDED, ...SANITIZED, ...REPEATED_IN_RELEASE];

module.exports = { NAMED_FILES, filesOf, needsPrivileges };

if (require.main === module) process.stdout.write(filesOf(process.argv[2], process.argv[3]).join('\n'));
