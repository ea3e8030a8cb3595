// Starts the agent (krgd) for `krgadm init` and `krgadm join`. With systemd, the service is started and
// enabled for every boot. Without a service manager, as in a krglab node, the agent runs as a detached
// background process.
import { spawn, spawnSync } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, openSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { ok, refuse, type Result } from '../../../proto/errors';
import { withAgent } from '../connection';
import { APT_PACKAGE_DIR, SYSTEMD_TARGETS } from './install-plan';

const SYSTEMD = '/run/systemd/system'; // exists only if systemd is the init system
const LOG_FILE = '/run/krg/krgd.log';
const AGENT = join(__dirname, '../../../../bin/krgd');
const START_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 100;
/**
 * The environment variables that a background agent inherits: those that an init system would set, and krg's
 * own. The rest of the shell's environment is dropped.
 */
const INHERITED_ENV = /^(PATH|HOME|LANG|LC_\w+|TZ|KRG\w*|CRIU_FAULT)$/;

/**
 * Returns whether this machine runs systemd but lacks krgd.service, so that `krgadm install` must run first.
 */
export function needsInstalling(): boolean {
  const isAptInstall = join(__dirname, '../../../..') === APT_PACKAGE_DIR;
  return existsSync(SYSTEMD) && !isAptInstall && !existsSync(SYSTEMD_TARGETS['krgd.service']);
}

/**
 * Starts the agent and waits until the agent responds. Resolves to a message that says how the agent was
 * started.
 */
export async function startService(): Promise<Result<string>> {
  const started = existsSync(SYSTEMD) ? startUnit() : startBackground();
  if (!started.ok) return started;
  const deadlineMs = performance.now() + START_TIMEOUT_MS;
  while (performance.now() < deadlineMs) {
    if ((await withAgent((agent) => agent.nodes())).ok) return started;
    await pause(POLL_INTERVAL_MS);
  }
  return refuse('agent-start-timeout', {
    seconds: START_TIMEOUT_MS / 1000,
    log: existsSync(SYSTEMD) ? 'journalctl -u krgd' : LOG_FILE,
  });
}

function startUnit(): Result<string> {
  const done = spawnSync('systemctl', ['enable', '--now', 'krgd.service'], { encoding: 'utf8' });
  if (done.status !== 0)
    return refuse('agent-service-failed', { error: (done.error?.message ?? done.stderr).trim() });
  return ok('The krgd service is running and will start at boot.');
}

function startBackground(): Result<string> {
  mkdirSync(dirname(LOG_FILE), { recursive: true, mode: 0o755 });
  const log = openSync(LOG_FILE, 'a', 0o600);
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => INHERITED_ENV.test(name)));
  const child = spawn(AGENT, [], { cwd: '/', detached: true, env, stdio: ['ignore', log, log] });
  child.on('error', () => undefined); // `startService` reports the failure when the agent does not respond.
  child.unref();
  closeSync(log);
  return ok(
    `krgd is running in the background and logs to ${LOG_FILE}.\nThis machine has no systemd, so you must start krgd again after each reboot.`,
  );
}
