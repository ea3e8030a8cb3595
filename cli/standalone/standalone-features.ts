// Implements the features that a command can use only in its own process, not inside the agent: reading
// stdin, signaling the command's process group, and running programs such as ps. See cli/in-agent/command.ts.
import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import type { StandaloneFeatures } from '../in-agent/command';
import { ok, refuse, type Result } from '../../proto/errors';
import { parsePasswd } from '../format/name-resolver';
import { parseUsers } from './arguments/user-names';
import { toolVersion } from './version';

// native/ is a sibling of dist/ in the package
const LAUNCHER = join(__dirname, '../../../native/build/krg-proc-view');
// An unresponsive node delays ps by a second; a much longer run indicates a bug.
const PS_TIMEOUT_MS = 10_000;
const MAX_OUTPUT_BYTES = 64 * 2 ** 20;

export const STANDALONE_FEATURES: StandaloneFeatures = {
  get version() {
    return toolVersion();
  },
  signalGroup: (signal) => void process.kill(0, signal),
  pause,
  readLine,
  parseUsers,
  runPs,
};

/**
 * Returns this machine's user names by UID. If /etc/passwd is unreadable, returns an empty map, and users are
 * then shown by UID.
 */
export function readUsers(): ReadonlyMap<number, string> {
  try {
    return parsePasswd(readFileSync('/etc/passwd', 'utf8'));
  } catch {
    return new Map();
  }
}

function readLine(): Promise<string | undefined> {
  const lines = createInterface({ input: process.stdin });
  return new Promise<string | undefined>((resolve) => {
    lines.once('line', resolve);
    lines.once('close', () => resolve(undefined));
  }).finally(() => lines.close());
}

/** Runs the real ps or pgrep with a /proc that shows the whole cluster, and collects the output. */
export function runInProcView(
  name: 'krgps' | 'krgpgrep',
  options: readonly string[],
): SpawnSyncReturns<string> {
  return spawnSync(LAUNCHER, options, {
    argv0: name,
    encoding: 'utf8',
    timeout: PS_TIMEOUT_MS,
    maxBuffer: MAX_OUTPUT_BYTES,
  });
}

function runPs(options: readonly string[]): Result<string[]> {
  const done = runInProcView('krgps', options);
  const firstLine = done.stderr?.split('\n')[0] ?? '';
  if (done.error !== undefined) return refuse('ps-failed', { error: done.error.message });
  // ps exits with status 1 and no message when no process matches, which is not an error.
  if (done.status !== 0 && done.stdout === '' && firstLine !== '')
    return refuse('ps-rejected-arguments', { error: firstLine.replace(/^(krgps|error|ps): */, '') });
  return ok(done.stdout.split('\n').filter((line) => line !== ''));
}
