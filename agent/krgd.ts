// The top level of krgd, the agent daemon that runs on every node. Reads the configuration and starts the
// agent. SIGHUP reloads the configuration. SIGTERM, SIGINT and the removal of the node from the cluster stop
// the agent.
//
// With --user, krgd runs as a rootless agent. A rootless agent serves one user and runs only tasks:
// JavaScript programs that migrate by serializing their own state.
import fs, { renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { format } from 'node:util';
import { setLogger } from '@grpc/grpc-js';
import { parseArguments, type CommandOutput } from '../cli/in-agent/command-line';
import { krgdCommand } from '../cli/in-agent/krgd-command';
import { writeLog } from './platform/daemon/log-output';
import { agentVersion } from './platform/daemon/version';
import { disableCoreDumps } from '../proto/core-dumps';
import { whyUpgradeLosesProcesses } from '../proto/dependent-processes';
import { formatRefusal, refusal } from '../proto/errors';
import { startRootAgent } from './root-agent';
import { LiveConfig } from './platform/config/live-config';
import { systemPaths, rootlessPaths } from './cluster/membership/node-files';
import { SystemdNotify, takeServiceEnvironment } from './platform/linux/systemd-notify';
import { startRootlessAgent } from './rootless-agent';
import { withUserPaths } from './platform/config/config';
import { upgradeText } from './upgrade/config-file';
import { describeUpgrade, planUpgrade } from './upgrade/upgrade';
import { printable } from '../proto/printable';

const NATIVE_DIRECTORY = join(__dirname, '..', '..', 'native', 'build'); // next to dist/ in the package

/** Exit status after the node was removed from its cluster. A service manager must not restart the agent. */
const EXIT_REMOVED = 3;
const MAX_REPORTED_CHARACTERS = 4000;

/**
 * Starts the agent, which then runs until a signal stops it. Exits with status 1 if the agent cannot start, 2
 * if the configuration is invalid or the agent cannot take over from another version, and 3 if the node is removed
 * from the cluster.
 */
async function main(values: {
  readonly config?: string;
  readonly user?: boolean;
  readonly check?: boolean;
}): Promise<void> {
  disableCoreDumps(process, NATIVE_DIRECTORY);
  const manager = new SystemdNotify(NATIVE_DIRECTORY, takeServiceEnvironment(process.env, process.pid));
  const isRootless = values.user === true;
  const paths = isRootless ? rootlessPaths(process.env) : systemPaths;
  const file = values.config ?? paths.config;
  if (values.config === undefined && isMissing(file))
    return fail(formatRefusal(refusal('not-in-cluster')), 1);
  const liveConfig = LiveConfig.read(
    file,
    (config) => (isRootless ? withUserPaths(config, process.env) : config),
    (text) => upgradeText(text, paths.lib, isRootless),
  );
  if (!liveConfig.ok) return fail(liveConfig.error.message, 2);
  const upgrade = planUpgrade(liveConfig.value, isRootless);
  if (!upgrade.ok) return fail(upgrade.error.message, 2);
  if (values.check) return void process.stdout.write(`${file} is valid\n${describeUpgrade(upgrade.value)}`);
  exitIfProcessesWouldBeLost(liveConfig.value);
  const status = `${liveConfig.value.config.node.name} is ready`;
  let isServing = false;
  let hasChanged = false;
  process.on('SIGHUP', () => {
    hasChanged = true;
    if (!isServing) return;
    manager.reloading(process.hrtime.bigint() / 1000n);
    liveConfig.value.reload();
    manager.ready(status);
  });
  let stop: (() => Promise<void>) | undefined; // undefined during startup and after removal
  const stopAfterRemoval = (): void => {
    const stopNow = stop;
    stop = undefined;
    if (stopNow === undefined) return;
    manager.stopping();
    renameSync(file, `${file}.removed`); // lets the machine join a cluster again
    void stopNow().finally(() =>
      fail('this node was removed from its cluster. Run `krgadm join` to rejoin.', EXIT_REMOVED),
    );
  };
  stop = await (isRootless
    ? startRootlessAgent(liveConfig.value, NATIVE_DIRECTORY, stopAfterRemoval)
    : startRootAgent(liveConfig.value, NATIVE_DIRECTORY, stopAfterRemoval, (ms) =>
        manager.extendTimeout(ms),
      ));
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    process.once(signal, () => {
      manager.stopping();
      void (stop?.() ?? Promise.resolve()).finally(() => process.exit(0));
    });
  }
  process.on('unhandledRejection', reportRejection);
  isServing = true;
  if (hasChanged) liveConfig.value.reload(); // SIGHUP arrived during startup
  manager.ready(status);
}

// A restart cannot help, because only the previous version can serve those processes. A rootless agent has none.
function exitIfProcessesWouldBeLost({ config }: LiveConfig): void {
  const loss = whyUpgradeLosesProcesses(fs, config.paths.state);
  if (loss !== undefined) fail(formatRefusal(loss), 2);
}

// A rejection ends one background operation, often one that a peer or a user has caused. Node.js would end the
// process instead, and the same input could then crash the agent after every restart.
function reportRejection(reason: unknown): void {
  const text = reason instanceof Error ? (reason.stack ?? reason.message) : String(reason);
  const lines = text.slice(0, MAX_REPORTED_CHARACTERS).split('\n').map(printable);
  writeLog(`krgd: a background operation failed. Please report this bug: ${lines.join('\n')}\n`);
}

// False for a file that exists but that this user may not see.
function isMissing(file: string): boolean {
  try {
    return statSync(file, { throwIfNoEntry: false }) === undefined;
  } catch {
    return false;
  }
}

function fail(message: string, code: number): never {
  process.stderr.write(`krgd: ${message}\n`);
  process.exit(code);
}

const OUTPUT: CommandOutput = {
  print: (text) => void process.stdout.write(text),
  printError: (message) => void process.stderr.write(`krgd: ${message}\n`),
  columns: undefined,
  standalone: () => ({ version: agentVersion() }),
};

/** Parses the command line and runs the agent. If the agent cannot start, prints the error and exits. */
export function start(): void {
  const command = krgdCommand(OUTPUT);
  process.exitCode = parseArguments(command, process.argv.slice(2), OUTPUT);
  if (process.exitCode !== undefined) return;
  setLogger({ error: (...parts: unknown[]) => writeLog(`${format(...parts)}\n`) });
  main(command.opts()).catch((error: unknown) =>
    fail(error instanceof Error ? error.message : String(error), 1),
  );
}
