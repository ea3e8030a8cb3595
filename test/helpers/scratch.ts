// Temporary directories and cgroups for tests, which are removed even if the test is killed. Each node of a
// lab (a virtual test cluster) has a separate disk, but the scratch directories are mounted on the home node,
// so a test can share files with its processes.
import { spawn } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { findCgroup2Mount } from '../../agent/platform/linux/proc/proc';
import { privateDirectory } from '../../scripts/jest/private-directory.cjs';

// The cleanup scripts, which run when their stdin reaches EOF. Both ignore SIGTERM, so they survive the
// termination of a whole test run. The first script also unmounts anything that a killed test has left
// mounted in the directory.
const REMOVE =
  'trap "" TERM; cat >/dev/null; grep -o " $1/[^ ]*" /proc/self/mounts | xargs -r umount -l; rm -rf --one-file-system -- "$1"';
const REMOVE_CGROUP =
  'trap "" TERM; cat >/dev/null; echo 1 > "$1/cgroup.kill"; for try in 1 2 3 4 5; do find "$1" -type d -delete && break; sleep 0.2; done';

/**
 * Returns the parent of all scratch directories. All tests of a user have the same parent, because a lab must
 * know the directory to mount when the lab starts.
 */
export function scratchRoot(): string {
  return privateDirectory('krg-tests');
}

/**
 * Creates a temporary directory in `root`, and returns the path and a cleanup function. A watchdog process
 * also removes the directory if the test is killed.
 */
export function scratchDirectory(root = scratchRoot()): { path: string; remove: () => void } {
  const path = mkdtempSync(join(root, 'krg-test-'));
  return { path, remove: startCleanupWatchdog(REMOVE, path) };
}

/**
 * Creates a temporary cgroup, and returns the path and a cleanup function. The cleanup kills the cgroup's
 * processes and removes its descendants, and also runs if the test is killed.
 */
export function scratchCgroup(): { path: string; remove: () => void } {
  const path = mkdtempSync(join(findCgroup2Mount() ?? '', 'krg-test-'));
  return { path, remove: startCleanupWatchdog(REMOVE_CGROUP, path) };
}

function startCleanupWatchdog(script: string, path: string): () => void {
  const watchdog = spawn('sh', ['-c', script, 'sh', path], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  watchdog.unref();
  (watchdog.stdin as unknown as { unref: () => void }).unref();
  return () => void watchdog.stdin.end();
}
