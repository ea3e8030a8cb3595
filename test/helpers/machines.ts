// Simulates separate machines for tests. Starts a lab (a virtual test cluster) whose nodes boot Debian with
// systemd, like freshly installed machines without krg.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from './eventually';
import { startLab, type ExecOptions, type Lab } from './lab';
import type { TestProcess } from './running';
import { scratchDirectory } from './scratch';

/** A persistent cache outside the source tree, because bootstrapping Debian takes minutes. */
const CACHE = '/var/cache/krg-tests';
// Packages that every normal Debian installation has, but debootstrap's minbase variant lacks. The package also
// depends on libatomic1 for Node.js 26, and the machines have no apt sources.
const PACKAGES = 'systemd,systemd-sysv,dbus,libpam-systemd,libkmod2,procps,iproute2,nftables,libatomic1';
const MACHINE_SETUP = [
  'useradd -m -s /bin/bash alice',
  // these timers take dpkg's lock at unpredictable times
  'systemctl mask apt-daily.timer apt-daily-upgrade.timer',
  // remove the ID, so that each machine gets its own, and the apt sources, which a machine cannot reach
  'rm -f /var/lib/dbus/machine-id /etc/apt/sources.list',
  ': >/etc/machine-id',
  'echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/fast', // with fsync, apt takes ten times as long on a busy disk
].join(' && ');
const BOOT_TIMEOUT_MS = 60_000;

/** Returns the reason why these tests cannot run on this machine, or undefined if they can. */
export function machinesSkipReason(): string | undefined {
  if (process.getuid?.() !== 0) return 'only root can start machines';
  return existsSync('/usr/sbin/debootstrap') ? undefined : 'debootstrap is not installed';
}

/**
 * Boots one machine (n1, n2, ...) per Debian suite in `suites`. The directory `files` is mounted on all of
 * the machines.
 */
export async function startMachines(suites: readonly string[], files: string): Promise<Lab> {
  const nodes = suites.map((_, index) => `n${index + 1}`);
  const roots = suites.map((suite, index) => `n${index + 1}=${debianTree(suite)}`);
  const shares = nodes.map((node) => `${node}=${files}`);
  const lab = await startLab({ nodes: nodes.length, systemd: true, roots, shares });
  for (const node of nodes) await waitForBoot(lab, node);
  return lab;
}

/** Waits until systemd has started all units without a failure. */
export async function waitForBoot(lab: Lab, node: string): Promise<void> {
  const state = (): Promise<string> =>
    lab.exec(node, ['systemctl', 'is-system-running'], { cwd: '/' }).then(({ stdout }) => stdout.trim());
  await eventually(state, (output) => output === 'running', BOOT_TIMEOUT_MS);
}

/** Starts a command line in a login shell of `user`, as if the user had logged in and typed the command. */
export function login(
  lab: Lab,
  node: string,
  user: string,
  command: string,
  options?: ExecOptions,
): TestProcess {
  return lab.spawn(node, ['su', '-l', user, '-c', command], { env: {}, cwd: '/', ...options });
}

/**
 * Creates a temporary directory that can be shared with the machines, and returns the path and a cleanup
 * function. A directory in /tmp would not work, because each machine mounts its own /tmp.
 */
export function machineFiles(): { path: string; remove: () => void } {
  mkdirSync(CACHE, { recursive: true });
  return scratchDirectory(CACHE);
}

/** Returns the root file system of a pristine Debian installation, and builds it with debootstrap on first use. */
export function debianTree(suite: string, extraPackages: readonly string[] = []): string {
  const packages = [PACKAGES, ...extraPackages].join(',');
  const tree = join(CACHE, `${suite}-${createHash('sha256').update(packages).digest('hex').slice(0, 8)}`);
  if (existsSync(tree)) return tree;
  const { path, remove } = machineFiles();
  const fresh = join(path, suite);
  // Use new namespaces, so that debootstrap's mounts and child processes disappear when it exits.
  const unshareFlags = ['--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const make = 'debootstrap --variant=minbase --include="$1" "$2" "$3" && chroot "$3" sh -c "$4"';
  execFileSync('unshare', [...unshareFlags, 'sh', '-c', make, 'sh', packages, suite, fresh, MACHINE_SETUP], {
    stdio: 'pipe',
    maxBuffer: Infinity,
  });
  if (!existsSync(tree)) renameSync(fresh, tree);
  remove();
  return tree;
}
