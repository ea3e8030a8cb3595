// Separate machines for a test: labs whose nodes boot Debian with systemd, as two that a user has just installed.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from './eventually';
import { startLab, type ExecOptions, type Lab } from './lab';
import type { TestProcess } from './running';
import { scratchDirectory } from './scratch';

/** Outside of the tree, and kept: fetching a Debian takes minutes. */
const CACHE = '/var/cache/krg-tests';
// What every installed Debian has, and minbase has not.
const PACKAGES = 'systemd,systemd-sysv,dbus,libpam-systemd,libkmod2,procps';
const MACHINE_SETUP = [
  'useradd -m -s /bin/bash alice',
  'systemctl mask apt-daily.timer apt-daily-upgrade.timer', // they take dpkg's lock whenever they like
  'rm -f /var/lib/dbus/machine-id /etc/apt/sources.list', // each machine has an id of its own, and reaches no archive
  ': >/etc/machine-id',
  'echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/fast', // on a busy disk apt takes ten times as long otherwise
].join(' && ');
const BOOT_TIMEOUT_MS = 60_000;

/** Why this machine cannot play several; undefined when it can. */
export function machinesSkipReason(): string | undefined {
  if (process.getuid?.() !== 0) return 'only root can start machines';
  return existsSync('/usr/sbin/debootstrap') ? undefined : 'debootstrap is not installed';
}

/** Starts a machine for each suite of Debian, n1, n2 and so on. `files` is a directory that all of them can read. */
export async function startMachines(suites: readonly string[], files: string): Promise<Lab> {
  const nodes = suites.map((_, index) => `n${index + 1}`);
  const roots = suites.map((suite, index) => `n${index + 1}=${debianTree(suite)}`);
  const shares = nodes.map((node) => `${node}=${files}`);
  const lab = await startLab({ nodes: nodes.length, systemd: true, roots, shares });
  for (const node of nodes) await waitForBoot(lab, node);
  return lab;
}

/** Waits until systemd has started everything, without a failure. */
export async function waitForBoot(lab: Lab, node: string): Promise<void> {
  const state = (): Promise<string> =>
    lab.exec(node, ['systemctl', 'is-system-running'], { cwd: '/' }).then(({ stdout }) => stdout.trim());
  await eventually(state, (output) => output === 'running', BOOT_TIMEOUT_MS);
}

/** Starts a command line as if the user had logged in to the machine and typed it. */
export function login(
  lab: Lab,
  node: string,
  user: string,
  command: string,
  options?: ExecOptions,
): TestProcess {
  return lab.spawn(node, ['su', '-l', user, '-c', command], { env: {}, cwd: '/', ...options });
}

/** A directory that machines can read, unlike one in /tmp, over which they have their own; and its removal. */
export function machineFiles(): { path: string; remove: () => void } {
  mkdirSync(CACHE, { recursive: true });
  return scratchDirectory(CACHE);
}

// The files of a machine before anybody has used it.
function debianTree(suite: string): string {
  const tree = join(CACHE, suite);
  if (existsSync(tree)) return tree;
  const { path, remove } = machineFiles();
  const fresh = join(path, suite);
  // What debootstrap mounts and starts ends with it.
  const unshareFlags = ['--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const make = 'debootstrap --variant=minbase --include="$1" "$2" "$3" && chroot "$3" sh -c "$4"';
  execFileSync('unshare', [...unshareFlags, 'sh', '-c', make, 'sh', PACKAGES, suite, fresh, MACHINE_SETUP], {
    stdio: 'pipe',
    maxBuffer: Infinity,
  });
  if (!existsSync(tree)) renameSync(fresh, tree);
  remove();
  return tree;
}
