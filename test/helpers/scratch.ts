// Directories that a test and the home of its programs have in common, though each node has a disk of its own.
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findCgroup2Mount } from '../../agent/platform/linux/proc/proc';

// A test that was killed may have mounted something there. Whoever ends a whole run by SIGTERM does not end this.
const REMOVE =
  'trap "" TERM; cat >/dev/null; grep -o " $1/[^ ]*" /proc/self/mounts | xargs -r umount -l; rm -rf --one-file-system -- "$1"';
const REMOVE_CGROUP =
  'trap "" TERM; cat >/dev/null; echo 1 > "$1/cgroup.kill"; for try in 1 2 3 4 5; do find "$1" -type d -delete && break; sleep 0.2; done';

/** Where they are; one for all tests, since a lab is told of it when it starts. */
export function scratchRoot(): string {
  const root = join(tmpdir(), 'krg-tests');
  mkdirSync(root, { recursive: true });
  return root;
}

/** A directory of the test's own in `root`, and its removal. A guardian removes it when the test is killed. */
export function scratchDirectory(root = scratchRoot()): { path: string; remove: () => void } {
  const path = mkdtempSync(join(root, 'krg-test-'));
  return { path, remove: startCleanupWatchdog(REMOVE, path) };
}

/** A cgroup of the test's own, and its removal with all below it, likewise. */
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
