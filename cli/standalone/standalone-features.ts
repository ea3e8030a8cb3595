// What commands can do because they have a process of their own.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import type { StandaloneFeatures } from '../in-agent/command';
import { ok, refuse, type Result } from '../../proto/errors';
import { parsePasswd } from '../format/name-resolver';
import { parseUsers } from './arguments/user-names';
import { toolVersion } from './version';

const LAUNCHER = join(__dirname, '../../../native/build/krg-proc-view'); // beside dist/ in the package
const PS_TIMEOUT_MS = 10_000; // one silent node costs a second; more than that is a bug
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

/** The names of this machine's users by their numbers; without the file every user is a number, which is still right. */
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

// krg-proc-view becomes the real ps, with the whole cluster for its /proc.
function runPs(options: readonly string[]): Result<string[]> {
  const done = spawnSync(LAUNCHER, options, {
    argv0: 'krgps',
    encoding: 'utf8',
    timeout: PS_TIMEOUT_MS,
    maxBuffer: MAX_OUTPUT_BYTES,
  });
  const firstLine = done.stderr?.split('\n')[0] ?? '';
  if (done.error !== undefined) return refuse('ps-failed', { error: done.error.message });
  // Status 1 without a word is ps's way of saying that no process was chosen.
  if (done.status !== 0 && done.stdout === '' && firstLine !== '')
    return refuse('ps-rejected-arguments', { error: firstLine.replace(/^(krgps|error|ps): */, '') });
  return ok(done.stdout.split('\n').filter((line) => line !== ''));
}
