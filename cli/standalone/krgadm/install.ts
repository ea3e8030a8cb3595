// `krgadm install` and `krgadm uninstall`: add or remove the files that a machine needs to become a node
// (CRIU, systemd units, manual pages and shell completion).
import { execFileSync, spawnSync } from 'node:child_process';
import fs, { cpSync, existsSync, readdirSync, readFileSync, realpathSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { withAgent } from '../connection';
import { CA_KEY, confirmKeyDeletion } from './ca-key';
import { createUserGroup } from './first-users';
import { missingFolders, installFiles, readManifest, removeFiles } from './install-files';
import {
  agentCommandLine,
  underRoot,
  APT_PACKAGE_DIR,
  PAM_FILE,
  planInstall,
  renderPamFile,
  type InstallInputs,
} from './install-plan';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { describeDependents, whyUpgradeLosesProcesses } from '../../../proto/dependent-processes';
import { refusal, type Refusal } from '../../../proto/errors';
import { NO_INSPECTOR_FLAG } from '../../../proto/inspector-signal';

export interface InstallOptions {
  readonly root?: string;
  /** False with --no-criu. */
  readonly criu?: boolean;
  readonly criuFrom?: string;
}

export interface UninstallOptions {
  readonly root?: string;
  readonly purge?: boolean;
}

const PACKAGE = join(__dirname, '../../../..');
/** Whether krg was installed from the .deb or .rpm, in which case the package manager owns the files. */
const isAptInstall = PACKAGE === APT_PACKAGE_DIR;
const COMPLETION_PROGRAMS = ['dist/cli/standalone/completions-main.js', 'dist/lab/completions-main.js'];
const CRIU = '/opt/krg/criu';
const CRIU_PARENT = '/opt/krg';
const INTERRUPTED = 130;
const PRESERVED_DIRS = ['/etc/krg', '/var/lib/krg'];
const JOBS = '/var/lib/krg/jobs';
const GHOSTS = '/var/lib/krg-deleted'; // see agent/platform/criu/ghost-directory.ts
const RUN = '/run/krg';

/**
 * Installs krg. On failure, returns a nonzero exit status and does not undo the completed steps.
 */
export async function install(options: InstallOptions, terminal: Terminal): Promise<number> {
  const root = resolve(options.root ?? '/');
  if (isAptInstall && root === '/') {
    terminal.print(
      'krg is already installed from a package; run `krgadm init` or `krgadm join` to make this machine a node\n',
    );
    return 0;
  }
  return installUnder(root, options, terminal);
}

async function installUnder(root: string, options: InstallOptions, terminal: Terminal): Promise<number> {
  if (root === '/' && process.geteuid?.() !== 0)
    return reportRefusal(refusal('install-needs-root'), terminal);
  const obstacle = whyUpgradeLosesProcesses(fs, underRoot(root, `${RUN}/state`));
  if (obstacle !== undefined) return reportRefusal(obstacle, terminal);
  const previous = readManifest(root);
  if (!previous.ok) return reportRefusal(previous.error, terminal);
  const { files = [], folders = [] } = previous.value ?? {};
  const added = missingFolders(root, CRIU_PARENT);
  const criu = provideCriu(root, options, terminal);
  if (criu !== 0) return criu;
  const installed = installFiles(
    root,
    planInstall({ ...readInstallInputs(), pam: choosePamFile(root, files) }),
    {
      files,
      folders: [...folders, ...added],
    },
  );
  if (!installed.ok) return reportRefusal(installed.error, terminal);
  terminal.print(
    `installed ${installed.value.files.length} files under ${underRoot(root, '/usr/local')}: systemd units, logind, tmpfiles and sysctl settings, man pages and bash completion; the PAM service is ${underRoot(root, PAM_FILE)}\n`,
  );
  if (root !== '/') return 0;
  createUserGroup();
  warnAboutUsersFiles(terminal);
  activateInstallation(terminal);
  return 0;
}

// The unit runs Node.js and krg from their current locations, which may be a user's nvm directory or checkout.
function warnAboutUsersFiles(terminal: Terminal): void {
  const paths = [process.execPath, join(PACKAGE, 'dist/agent/main.js')];
  for (const path of new Set(paths.flatMap((used) => findWritableByUser(realpathSync(used)) ?? [])))
    terminal.printError(
      `warning: a user other than root can change ${path}, from which krgd runs as root. Install the krg package, or install from a copy that only root can change.`,
    );
}

// Returns the outermost of `path` and its ancestors that a user other than root can change.
function findWritableByUser(path: string): string | undefined {
  const { uid, gid, mode } = statSync(path);
  const isSticky = (mode & 0o1000) !== 0;
  const isWritable = uid !== 0 || (!isSticky && (mode & (gid === 0 ? 0o002 : 0o022)) !== 0);
  return (path === '/' ? undefined : findWritableByUser(dirname(path))) ?? (isWritable ? path : undefined);
}

/**
 * Uninstalls krg. Returns exit status 1, without changing anything, if processes still depend on this node's
 * agent.
 */
export async function uninstall(options: UninstallOptions, terminal: Terminal): Promise<number> {
  const root = resolve(options.root ?? '/');
  if (isAptInstall && root === '/') return prepareRemoval(terminal);
  // The manifest is invisible to other users, so they would be told that krg is not installed.
  if (root === '/' && process.geteuid?.() !== 0)
    return reportRefusal(refusal('install-needs-root'), terminal);
  return uninstallUnder(root, options, terminal);
}

async function uninstallUnder(root: string, options: UninstallOptions, terminal: Terminal): Promise<number> {
  const installed = readManifest(root);
  if (!installed.ok) return reportRefusal(installed.error, terminal);
  if (installed.value === undefined) return reportRefusal(refusal('not-installed', { root }), terminal);
  const obstacle = await findUninstallObstacle(root);
  if (obstacle !== undefined) return reportRefusal(obstacle, terminal);
  const keptKey = await findKeyToKeep(root, options, terminal);
  if (root === '/') stopService({ permanently: true });
  for (const path of [CRIU, RUN, GHOSTS, ...(options.purge === true ? PRESERVED_DIRS : [])])
    removeExcept(underRoot(root, path), keptKey);
  removeFiles(root, installed.value);
  if (root === '/' && hasSystemd()) runIgnoringErrors('systemctl', ['daemon-reload']);
  terminal.print(uninstallSummary(root, keptKey));
  return 0;
}

// Returns the path of the CA key if a purge would delete the key and the user does not confirm that.
async function findKeyToKeep(
  root: string,
  { purge }: UninstallOptions,
  terminal: Terminal,
): Promise<string | undefined> {
  const key = underRoot(root, `/etc/krg/${CA_KEY}`);
  return purge === true && existsSync(key) && !(await confirmKeyDeletion(key, terminal)) ? key : undefined;
}

function removeExcept(path: string, kept: string | undefined): void {
  if (kept?.startsWith(`${path}/`) === true)
    for (const name of readdirSync(path)) removeExcept(join(path, name), kept);
  // Users own some subdirectories. Unlike rm(1), `rmSync` follows a link that replaces one during the walk.
  else if (path !== kept) execFileSync('rm', ['-rf', '--one-file-system', '--', path], { stdio: 'pipe' });
}

function keptKeySummary(key: string): string {
  return `krg uninstalled; kept ${key}, the key of the cluster's certificate authority.\nUse it on another node with \`krgadm ca restore\`, or delete it with \`rm ${key}\`.\n`;
}

// Stops the agent before apt or rpm removes the package. Called from scripts/debian/prerm.
async function prepareRemoval(terminal: Terminal): Promise<number> {
  if (process.env['KRG_PACKAGE_REMOVAL'] !== '1') return reportRefusal(refusal('installed-by-apt'), terminal);
  const obstacle = await findUninstallObstacle('/');
  if (obstacle !== undefined) return reportRefusal(obstacle, terminal);
  // Leave the service enabled, so that reinstalling the package brings the same node back.
  stopService({ permanently: false });
  rmSync(RUN, { recursive: true, force: true });
  return 0;
}

async function findUninstallObstacle(root: string): Promise<Refusal | undefined> {
  const dependents = describeDependents(fs, underRoot(root, `${RUN}/state`));
  if (dependents.length > 0)
    return refusal('uninstall-processes-remain', { processes: dependents.join(', ') });
  const isRunning = root === '/' && !hasSystemd() && (await isServing());
  return isRunning ? refusal('uninstall-agent-running') : undefined;
}

function uninstallSummary(root: string, keptKey: string | undefined): string {
  if (keptKey !== undefined) return keptKeySummary(keptKey);
  const left = PRESERVED_DIRS.map((path) => underRoot(root, path)).filter((path) => existsSync(path));
  const jobs = countJobs(underRoot(root, JOBS));
  if (left.length === 0) return 'krg uninstalled; only its package remains\n';
  const jobNote =
    jobs === 0
      ? ''
      : `${jobs === 1 ? '1 job is' : `${jobs} jobs are`} no longer checkpointed; jobs restart from their checkpoints if krg is reinstalled here\n`;
  return `krg uninstalled; kept ${left.join(', ')} (keys and settings; --purge deletes them)\n${jobNote}`;
}

function countJobs(directory: string): number {
  return existsSync(directory)
    ? readdirSync(directory).filter((id) => existsSync(join(directory, id, 'job.json'))).length
    : 0;
}

// Downloads or copies CRIU and returns an exit status. This step runs first, because it is the step most
// likely to fail.
function provideCriu(root: string, { criu = true, criuFrom }: InstallOptions, terminal: Terminal): number {
  if (!criu) return 0;
  const target = underRoot(root, CRIU);
  if (criuFrom === undefined) {
    const script = join(PACKAGE, 'scripts/install-criu');
    const { status } = spawnSync(script, [underRoot(root, CRIU_PARENT)], {
      stdio: ['ignore', 'inherit', 'inherit'],
    });
    if (status === 0 || status === INTERRUPTED) return status;
    return reportRefusal(refusal('criu-install-failed', { directory: CRIU }), terminal);
  }
  if (!existsSync(join(criuFrom, 'criu')))
    return reportRefusal(refusal('criu-source-missing', { path: join(criuFrom, 'criu') }), terminal);
  if (resolve(criuFrom) !== target) {
    rmSync(target, { recursive: true, force: true });
    cpSync(criuFrom, target, { recursive: true, verbatimSymlinks: true });
  }
  terminal.print(`copied CRIU from ${criuFrom} to ${target}\n`);
  return 0;
}

// Keeps the administrator's version of the file, whether or not an earlier installation created the file.
function choosePamFile(root: string, installedFiles: readonly string[]): string | undefined {
  const path = underRoot(root, PAM_FILE);
  if (existsSync(path)) return installedFiles.includes(PAM_FILE) ? readFileSync(path, 'utf8') : undefined;
  return renderPamFile(
    existsSync(underRoot(root, '/etc/pam.d/system-auth')) ? 'system-auth' : 'common-account',
  );
}

function readInstallInputs(): Omit<InstallInputs, 'pam'> {
  const completions = Object.fromEntries(
    COMPLETION_PROGRAMS.map((program) =>
      execFileSync(process.execPath, [NO_INSPECTOR_FLAG, join(PACKAGE, program)], { encoding: 'utf8' }),
    ).flatMap((json) => Object.entries(JSON.parse(json) as Record<string, string>)),
  );
  const agent = agentCommandLine(
    readFileSync(join(PACKAGE, 'bin/krgd'), 'utf8'),
    process.execPath,
    join(PACKAGE, 'dist/agent/main.js'),
  );
  return { units: readFilesIn('systemd'), manuals: readFilesIn('docs/reference/man'), completions, agent };
}

function readFilesIn(folder: string): Record<string, string> {
  const names = readdirSync(join(PACKAGE, folder));
  return Object.fromEntries(names.map((name) => [name, readFileSync(join(PACKAGE, folder, name), 'utf8')]));
}

// The agent converts the configuration and its stores when it starts, and reports that only in its log.
function printPendingUpgrade(terminal: Terminal): void {
  if (!existsSync('/etc/krg/krg.toml')) return;
  const check = spawnSync(process.execPath, [join(PACKAGE, 'bin/krgd'), '--check'], { encoding: 'utf8' });
  if (check.error === undefined) terminal.print(check.stdout + check.stderr);
}

function activateInstallation(terminal: Terminal): void {
  printPendingUpgrade(terminal);
  if (!hasSystemd()) {
    terminal.print('systemd is not running: create /run/krg and start krgd by other means\n');
    return;
  }
  runIgnoringErrors('systemctl', ['daemon-reload']);
  runIgnoringErrors('systemd-tmpfiles', ['--create', '/usr/local/lib/tmpfiles.d/krg.conf']);
  // Do not apply the sysctl file while the agent runs. The file would overwrite kernel.pid_max, which the
  // agent has set to the end of the node's PID range (docs/design/pids-and-proc.md).
  if (!isActive()) runIgnoringErrors('sysctl', ['-q', '-p', '/usr/local/lib/sysctl.d/60-krg.conf']);
  if (isActive())
    terminal.print(
      'krgd is still running the previous version; run `systemctl restart krgd` to upgrade it\n',
    );
  else if (existsSync('/etc/krg/krg.toml'))
    terminal.print('this machine is already a node; run `systemctl enable --now krgd` to start its agent\n');
  else terminal.print('krg is installed; run `krgadm init` or `krgadm join` to make this machine a node\n');
}

// Stops the agent, and kills the helper processes that are designed to outlive the agent. Nothing needs those
// helpers after krg is removed.
function stopService({ permanently }: { readonly permanently: boolean }): void {
  if (hasSystemd()) {
    runIgnoringErrors('systemctl', [...(permanently ? ['disable', '--now'] : ['stop']), 'krgd.service']);
    runIgnoringErrors('systemctl', ['kill', '--signal=SIGKILL', 'krgd.service']);
    runIgnoringErrors('sysctl', ['-q', 'kernel.pid_max=4194304']);
  }
  runIgnoringErrors(join(PACKAGE, 'native/build/krg-dispatch'), ['--release', `${RUN}/endpoints`]);
  runIgnoringErrors('umount', ['-l', `${RUN}/proc`]);
}

function hasSystemd(): boolean {
  return existsSync('/run/systemd/system');
}

function isActive(): boolean {
  return spawnSync('systemctl', ['is-active', '--quiet', 'krgd.service']).status === 0;
}

// Runs a command and ignores failures, such as a missing unit or mount, so that the remaining steps run.
function runIgnoringErrors(command: string, args: readonly string[]): void {
  try {
    execFileSync(command, args, { stdio: ['ignore', 'ignore', 'ignore'], timeout: 60_000 });
  } catch {
    return;
  }
}

async function isServing(): Promise<boolean> {
  return (await withAgent((agent) => agent.nodes())).ok;
}
