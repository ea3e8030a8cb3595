// krgadm install and uninstall: what makes a machine ready to be a node, put in place and taken away again.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { withAgent } from '../connection';
import { missingFolders, installFiles, readManifest, removeFiles } from './install-files';
import {
  agentCommandLine,
  underRoot,
  APT_PACKAGE_DIR,
  planInstall,
  type InstallInputs,
} from './install-plan';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { legacyRefusal } from '../../../proto/errors';

export interface InstallOptions {
  readonly root?: string;
  /** false: --no-criu. */
  readonly criu?: boolean;
  readonly criuFrom?: string;
}

export interface UninstallOptions {
  readonly root?: string;
  readonly purge?: boolean;
}

const PACKAGE = join(__dirname, '../../../..');
/** apt has installed krg, and apt takes it away. */
const isAptInstall = PACKAGE === APT_PACKAGE_DIR;
const COMPLETIONS = join(__dirname, 'completions-main.js');
const CRIU = '/opt/krg/criu';
const CRIU_PARENT = '/opt/krg';
const INTERRUPTED = 130;
const PRESERVED_DIRS = ['/etc/krg', '/var/lib/krg'];
const JOBS = '/var/lib/krg/jobs';
const RUN = '/run/krg';
/** Folders with records of units that need krg here, and what their programs are. */
const STATE_DIRS = [
  ['homes', 'is away'],
  ['guests', 'is a guest'],
  ['frozen', 'is on the way'],
  ['following', 'has memory here'],
  ['waiting', 'is on the way'],
] as const;
const RETURNED_HOME = 'was away and is home again, and needs krg until it ends';

/**
 * Exit status 1 when something is in the way, with what it is; nothing is changed then but what `done` lines
 * say.
 */
export async function install(options: InstallOptions, terminal: Terminal): Promise<number> {
  const root = resolve(options.root ?? '/');
  if (isAptInstall && root === '/') {
    terminal.print('apt has installed krg; krgadm init or krgadm join makes this machine a node\n');
    return 0;
  }
  return installUnder(root, options, terminal);
}

async function installUnder(root: string, options: InstallOptions, terminal: Terminal): Promise<number> {
  if (root === '/' && process.geteuid?.() !== 0) return reportFailure('only root can install krg', terminal);
  const previous = readManifest(root);
  if (!previous.ok) return reportRefusal(previous.error, terminal);
  const { files = [], folders = [] } = previous.value ?? {};
  const added = missingFolders(root, CRIU_PARENT);
  const criu = provideCriu(root, options, terminal);
  if (criu !== 0) return criu;
  const installed = installFiles(root, planInstall(readInstallInputs()), {
    files,
    folders: [...folders, ...added],
  });
  if (!installed.ok) return reportRefusal(installed.error, terminal);
  terminal.print(
    `${installed.value.files.length} files are in place below ${underRoot(root, '/usr/local')}: units, tmpfiles, sysctl, manual pages and completion\n`,
  );
  if (root === '/') activateInstallation(terminal);
  return 0;
}

/** Exit status 1 when programs need the agent of this machine; nothing is changed then. */
export async function uninstall(options: UninstallOptions, terminal: Terminal): Promise<number> {
  const root = resolve(options.root ?? '/');
  if (isAptInstall && root === '/') return prepareRemoval(terminal);
  const installed = readManifest(root);
  if (!installed.ok) return reportRefusal(installed.error, terminal);
  if (installed.value === undefined)
    return reportFailure(`nothing was installed below ${root} by krgadm install`, terminal);
  const obstacle = await findUninstallObstacle(root);
  if (obstacle !== undefined) return reportFailure(obstacle, terminal);
  if (root === '/') stopService({ permanently: true });
  for (const path of [CRIU, RUN, ...(options.purge === true ? PRESERVED_DIRS : [])])
    rmSync(underRoot(root, path), { recursive: true, force: true });
  removeFiles(root, installed.value);
  if (root === '/' && hasSystemd()) runIgnoringErrors('systemctl', ['daemon-reload']);
  terminal.print(uninstallSummary(root));
  return 0;
}

// Called by the package that apt is about to remove (scripts/debian/prerm).
async function prepareRemoval(terminal: Terminal): Promise<number> {
  if (process.env['DPKG_MAINTSCRIPT_NAME'] !== 'prerm')
    return reportFailure(
      'apt has installed krg: "apt remove krg" takes it away, "apt purge krg" its keys as well',
      terminal,
    );
  const obstacle = await findUninstallObstacle('/');
  if (obstacle !== undefined) return reportFailure(obstacle, terminal);
  stopService({ permanently: false }); // who installs it again has the same node
  rmSync(RUN, { recursive: true, force: true });
  return 0;
}

async function findUninstallObstacle(root: string): Promise<string | undefined> {
  const dependents = new Map<string, string>();
  for (const [folder, description] of STATE_DIRS)
    for (const program of listPrograms(underRoot(root, `${RUN}/state/${folder}`))) {
      const isBack = folder === 'guests' && dependents.has(program);
      if (isBack || !dependents.has(program)) dependents.set(program, isBack ? RETURNED_HOME : description);
    }
  if (dependents.size > 0)
    return `programs need krg here: ${[...dependents].map((parts) => parts.join(' ')).join(', ')}; krgadm nodes expel sends guests away, migrate PID home brings its own back`;
  const isRunning = root === '/' && !hasSystemd() && (await isServing());
  return isRunning ? 'krgd is running, and no systemd is here that could stop it: end it first' : undefined;
}

function uninstallSummary(root: string): string {
  const left = PRESERVED_DIRS.map((path) => underRoot(root, path)).filter((path) => existsSync(path));
  const jobs = countJobs(underRoot(root, JOBS));
  if (left.length === 0) return 'krg is gone from here; nothing of it is left but its package\n';
  const jobNote =
    jobs === 0
      ? ''
      : `${jobs === 1 ? 'a job is' : `${jobs} jobs are`} saved no more; what was saved begins again if krg is installed here anew\n`;
  return `krg is gone from here; kept: ${left.join(', ')} (--purge removes them: keys, and what was set)\n${jobNote}`;
}

function countJobs(directory: string): number {
  return existsSync(directory)
    ? readdirSync(directory).filter((id) => existsSync(join(directory, id, 'job.json'))).length
    : 0;
}

// Before anything else: it is the step that can fail.
function provideCriu(root: string, { criu = true, criuFrom }: InstallOptions, terminal: Terminal): number {
  if (!criu) return 0;
  const target = underRoot(root, CRIU);
  if (criuFrom === undefined) {
    const script = join(PACKAGE, 'scripts/install-criu');
    const { status } = spawnSync(script, [underRoot(root, CRIU_PARENT)], {
      stdio: ['ignore', 'inherit', 'inherit'],
    });
    if (status === 0 || status === INTERRUPTED) return status;
    return reportFailure(
      `there is no CRIU yet: copy ${CRIU} of a machine that has krg to this one, and name it by krgadm install --criu-from DIRECTORY`,
      terminal,
    );
  }
  if (!existsSync(join(criuFrom, 'criu')))
    return reportFailure(
      `${criuFrom} is no directory with a CRIU: there is no ${join(criuFrom, 'criu')}`,
      terminal,
    );
  if (resolve(criuFrom) !== target) {
    rmSync(target, { recursive: true, force: true });
    cpSync(criuFrom, target, { recursive: true, verbatimSymlinks: true });
  }
  terminal.print(`CRIU of ${criuFrom} is in ${target}\n`);
  return 0;
}

function readInstallInputs(): InstallInputs {
  const completions = JSON.parse(
    execFileSync(process.execPath, [COMPLETIONS], { encoding: 'utf8' }),
  ) as Record<string, string>;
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

function activateInstallation(terminal: Terminal): void {
  if (!hasSystemd()) {
    terminal.print('no systemd runs here: krgd has to be started in another way, and /run/krg to be there\n');
    return;
  }
  runIgnoringErrors('systemctl', ['daemon-reload']);
  runIgnoringErrors('systemd-tmpfiles', ['--create', '/usr/local/lib/tmpfiles.d/krg.conf']);
  // A running agent has put its fence there (docs/pids.md).
  if (!isActive()) runIgnoringErrors('sysctl', ['-q', '-p', '/usr/local/lib/sysctl.d/60-krg.conf']);
  if (isActive()) terminal.print('krgd runs on; systemctl restart krgd makes it the new one\n');
  else if (existsSync('/etc/krg/krg.toml'))
    terminal.print('this machine is a node already; systemctl enable --now krgd starts its agent\n');
  else terminal.print('krgd is ready to be started; krgadm init or krgadm join makes this machine a node\n');
}

// What the agent left behind on purpose ends with krg: nobody needs it any more.
function stopService({ permanently }: { readonly permanently: boolean }): void {
  if (hasSystemd()) {
    runIgnoringErrors('systemctl', [...(permanently ? ['disable', '--now'] : ['stop']), 'krgd.service']);
    runIgnoringErrors('systemctl', ['kill', '--signal=SIGKILL', 'krgd.service']);
    runIgnoringErrors('sysctl', ['-q', 'kernel.pid_max=4194304']);
  }
  runIgnoringErrors('umount', ['-l', `${RUN}/proc`]);
}

function hasSystemd(): boolean {
  return existsSync('/run/systemd/system');
}

function isActive(): boolean {
  return spawnSync('systemctl', ['is-active', '--quiet', 'krgd.service']).status === 0;
}

// What fails here was not there, or says so itself and takes nothing with it.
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

// PIDs, with the names of the programs.
function listPrograms(folder: string): string[] {
  if (!existsSync(folder)) return [];
  return readdirSync(folder)
    .filter((name) => name.endsWith('.json'))
    .map((name) => {
      const [, comm] = /"comm":\s*"([^"\\]+)"/.exec(readFileSync(join(folder, name), 'utf8')) ?? [];
      return `${name.replace(/\..*$/, '')}${comm === undefined ? '' : ` (${comm})`}`;
    });
}

function reportFailure(message: string, terminal: Terminal): number {
  return reportRefusal(legacyRefusal('failed', message), terminal);
}
