#!/usr/bin/env node
// Assigns each test file to a tier and to a stage of scripts/test. Usage: tiers.cjs quick|rest|full STAGE prints
// the files. A new end-to-end test needs no entry here: by default, a file runs only in the full tier, and only
// with privileges.
'use strict';

const { readdirSync } = require('node:fs');
const path = require('node:path');

/**
 * The privileged end-to-end tests that `npm test` runs. Every subject must have one, and together they must take
 * about five minutes on two CPUs.
 */
const QUICK = [
  'cluster/balancing/node-switches',
  'cluster/checkpoint/running',
  'cluster/cli/tools',
  'cluster/crashes/crash-traffic',
  'cluster/drain/expel',
  'cluster/fault-tolerance/periodic-checkpoints',
  'cluster/membership/membership',
  'cluster/migration/modes',
  'cluster/netboot/netboot',
  'cluster/preflight/refusals',
  'cluster/processes/process-trees',
  'cluster/procfs/single-system-image',
  'cluster/remote-exec/launch',
  'cluster/sandbox/locks',
  'cluster/streams/pipes',
  'cluster/tasks/tasks',
  'cluster/watch/watch',
  'cluster/web/krgview',
  'integration/commands',
  'integration/homefs',
  'integration/process-table',
  'security/deputies',
].map((name) => `test/${name}.test.ts`);

/** The end-to-end tests that need only Node.js and dist/. `npm test` runs these tests for every user. */
const UNPRIVILEGED =
  /^test\/integration\/(rootless-[^/]*|tasks|task-restart|netboot-file-server|closed-stdout)[.]test[.]ts$/;
/**
 * Nothing else may run at the same time as these tests, because they measure how CPU time is distributed,
 * keep all CPUs busy, need one of the kernel's few slots for a BPF hook, or block other readers of /proc.
 */
const ALONE =
  /^test\/(cluster\/.*\/(balancing|distant-fork|latency|agent-priority|directory-locks|soak|tasks-balance)|security\/(lingering-proc-reads|locked-last-close|stalled-exec))[.]test[.]ts$/;

/**
 * The tests that the full tier runs a second time, with the sanitized build of the C programs: the integration
 * tests of those programs, and lab tests for the programs that work only with an agent.
 */
const SANITIZED = [
  'cluster/migration/modes',
  'cluster/migration/pages',
  'cluster/procfs/single-system-image',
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
  'security/exports',
  'security/free-space',
].map((name) => `test/${name}.test.ts`);

/** Returns the stage that runs `file`, a path relative to the repository. No tier runs the stage "machines". */
function stageOf(file) {
  if (/^test\/(unit\/|sim\/|[^/]*$)/.test(file)) return 'unit';
  if (/^test\/(machines|release)\//.test(file)) return 'machines';
  return ALONE.test(file) ? 'alone' : 'end-to-end';
}

/** Returns whether `file` needs root, CRIU or the native build. */
const needsPrivileges = (file) => stageOf(file) !== 'unit' && !UNPRIVILEGED.test(file);

/** Returns the test files that `tier` runs in `stage`. The tiers "quick" and "rest" partition the tier "full". */
function filesOf(tier, stage) {
  if (stage === 'sanitized') return tier === 'quick' ? [] : SANITIZED;
  const isQuick = (file) => !needsPrivileges(file) || QUICK.includes(file);
  return readdirSync(path.join(__dirname, '../../test'), { recursive: true })
    .map((name) => `test/${name}`)
    .filter((file) => file.endsWith('.test.ts') && stageOf(file) === stage)
    .filter((file) => tier === 'full' || isQuick(file) === (tier === 'quick'))
    .sort();
}

module.exports = { QUICK, filesOf, needsPrivileges };

if (require.main === module) process.stdout.write(filesOf(process.argv[2], process.argv[3]).join('\n'));
