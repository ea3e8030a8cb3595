// krgd: reads its configuration and starts the agent; SIGHUP reads the configuration anew, SIGTERM and SIGINT
// stop it, and so does the removal of its node. With --user it is the agent of one user, for tasks alone.
import { existsSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { startRootAgent } from './root-agent';
import { LiveConfig } from './platform/config/live-config';
import { systemPaths, rootlessPaths } from './cluster/membership/node-files';
import { SystemdNotify, takeServiceEnvironment } from './platform/linux/systemd-notify';
import { startRootlessAgent } from './rootless-agent';
import { withUserPaths } from './platform/config/config';

const NATIVE_DIRECTORY = join(__dirname, '..', '..', 'native', 'build'); // beside dist/ in the package

/** A service manager must not start it again: the node was removed from its cluster. */
const EXIT_REMOVED = 3;

/**
 * Runs until it is told to stop. Exit 2 when the configuration is wrong, 1 when the agent cannot start, 3
 * when the node was removed.
 */
async function main(): Promise<void> {
  const manager = new SystemdNotify(NATIVE_DIRECTORY, takeServiceEnvironment(process.env, process.pid));
  const { values } = parseArgs({
    options: { config: { type: 'string' }, user: { type: 'boolean', default: false } },
  });
  const file = values.config ?? (values.user ? rootlessPaths(process.env) : systemPaths).config;
  if (values.user && !existsSync(file))
    return fail(
      `${file} does not exist. Run \`krgadm init --user\` to create a cluster, or \`krgadm join --user\` to join one.`,
      1,
    );
  const liveConfig = LiveConfig.read(file, (config) =>
    values.user ? withUserPaths(config, process.env) : config,
  );
  if (!liveConfig.ok) return fail(liveConfig.error.message, 2);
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
  let stop: (() => Promise<void>) | undefined; // not before it serves, and once
  const stopAfterRemoval = (): void => {
    const stopNow = stop;
    stop = undefined;
    if (stopNow === undefined) return;
    manager.stopping();
    renameSync(file, `${file}.removed`); // so that the machine is free to join again
    void stopNow().finally(() =>
      fail('this node was removed from its cluster. Run `krgadm join` to rejoin.', EXIT_REMOVED),
    );
  };
  stop = await (values.user ? startRootlessAgent : startRootAgent)(
    liveConfig.value,
    NATIVE_DIRECTORY,
    stopAfterRemoval,
  );
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    process.once(signal, () => {
      manager.stopping();
      void (stop?.() ?? Promise.resolve()).finally(() => process.exit(0));
    });
  }
  isServing = true;
  if (hasChanged) liveConfig.value.reload(); // since it was read
  manager.ready(status);
}

function fail(message: string, code: number): never {
  process.stderr.write(`krgd: ${message}\n`);
  process.exit(code);
}

/** Runs until it is told to stop, and says on stderr why it cannot. */
export function start(): void {
  main().catch((error: unknown) => fail(error instanceof Error ? error.message : String(error), 1));
}
