// krgadm install and uninstall: what makes a machine ready to be a node, put in place and taken away again.
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { withAgent } from '../connection';
import { missingFolders, putFiles, readManifest, removeFiles } from './install-files';
import { agentWords, below, PACKAGE_OF_APT, planInstall, type Ingredients } from './install-plan';
import { report, type Terminal } from '../../commands/command';
import { legacyRefusal } from '../../proto/errors';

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

const PACKAGE = join(__dirname, '../../..');
/** apt has installed krg, and apt takes it away. */
const isOfApt = PACKAGE === PACKAGE_OF_APT;
const COMPLETIONS = join(__dirname, 'completions-main.js');
const CRIU = '/opt/krg/criu';
const CRIU_PARENT = '/opt/krg';
const INTERRUPTED = 130;
const KEPT = ['/etc/krg', '/var/lib/krg'];
const JOBS = '/var/lib/krg/jobs';
const RUN = '/run/krg';
/** Folders with records of units that need krg here, and what their programs are. */
const RECORDS = [
  ['homes', 'is away'],
  ['bodies', 'is a guest'],
  ['frozen', 'is on the way'],
  ['following', 'has memory here'],
  ['waiting', 'is on the way'],
] as const;
const HOME_AGAIN = 'was away and is home again, and needs krg until it ends';

/**
 * Exit status 1 when something is in the way, with what it is; nothing is changed then but what `done` lines
 * say.
 */
export async function install(options: InstallOptions, terminal: Terminal): Promise<number> {
  const root = resolve(options.root ?? '/');
  if (isOfApt && root === '/') {
    terminal.print('apt has installed krg; krgadm init or krgadm join makes this machine a node\n');
    return 0;
  }
  return putInPlace(root, options, terminal);
}

async function putInPlace(root: string, options: InstallOptions, terminal: Terminal): Promise<number> {
  if (root === '/' && process.geteuid?.() !== 0) return refused('only root can install krg', terminal);
  const earlier = readManifest(root);
  if (!earlier.ok) return report(earlier.error, terminal);
  const { files = [], folders = [] } = earlier.value ?? {};
  const added = missingFolders(root, CRIU_PARENT);
  const criu = provideCriu(root, options, terminal);
  if (criu !== 0) return criu;
  const put = putFiles(root, planInstall(ingredients()), { files, folders: [...folders, ...added] });
  if (!put.ok) return report(put.error, terminal);
  terminal.print(
    `${put.value.files.length} files are in place below ${below(root, '/usr/local')}: units, tmpfiles, sysctl, manual pages and completion\n`,
  );
  if (root === '/') tellMachine(terminal);
  return 0;
}

/** Exit status 1 when programs need the agent of this machine; nothing is changed then. */
export async function uninstall(options: UninstallOptions, terminal: Terminal): Promise<number> {
  const root = resolve(options.root ?? '/');
  if (isOfApt && root === '/') return prepareRemoval(terminal);
  const installed = readManifest(root);
  if (!installed.ok) return report(installed.error, terminal);
  if (installed.value === undefined)
    return refused(`nothing was installed below ${root} by krgadm install`, terminal);
  const obstacle = await whatNeeds(root);
  if (obstacle !== undefined) return refused(obstacle, terminal);
  if (root === '/') stopService({ forGood: true });
  for (const path of [CRIU, RUN, ...(options.purge === true ? KEPT : [])])
    rmSync(below(root, path), { recursive: true, force: true });
  removeFiles(root, installed.value);
  if (root === '/' && hasSystemd()) run('systemctl', ['daemon-reload']);
  terminal.print(farewell(root));
  return 0;
}

// Called by the package that apt is about to remove (scripts/debian/prerm).
async function prepareRemoval(terminal: Terminal): Promise<number> {
  if (process.env['DPKG_MAINTSCRIPT_NAME'] !== 'prerm')
    return refused(
      'apt has installed krg: "apt remove krg" takes it away, "apt purge krg" its keys as well',
      terminal,
    );
  const obstacle = await whatNeeds('/');
  if (obstacle !== undefined) return refused(obstacle, terminal);
  stopService({ forGood: false }); // who installs it again has the same node
  rmSync(RUN, { recursive: true, force: true });
  return 0;
}

async function whatNeeds(root: string): Promise<string | undefined> {
  const bound = new Map<string, string>();
  for (const [folder, what] of RECORDS)
    for (const who of recordsIn(below(root, `${RUN}/state/${folder}`))) {
      const isBack = folder === 'bodies' && bound.has(who);
      if (isBack || !bound.has(who)) bound.set(who, isBack ? HOME_AGAIN : what);
    }
  if (bound.size > 0)
    return `programs need krg here: ${[...bound].map((words) => words.join(' ')).join(', ')}; krgadm nodes expel sends guests away, migrate PID home brings its own back`;
  const isRunning = root === '/' && !hasSystemd() && (await isServing());
  return isRunning ? 'krgd is running, and no systemd is here that could stop it: end it first' : undefined;
}

function farewell(root: string): string {
  const left = KEPT.map((path) => below(root, path)).filter((path) => existsSync(path));
  const jobs = recordsOfJobs(below(root, JOBS));
  if (left.length === 0) return 'krg is gone from here; nothing of it is left but its package\n';
  const saved =
    jobs === 0
      ? ''
      : `${jobs === 1 ? 'a job is' : `${jobs} jobs are`} saved no more; what was saved begins again if krg is installed here anew\n`;
  return `krg is gone from here; kept: ${left.join(', ')} (--purge removes them: keys, and what was set)\n${saved}`;
}

function recordsOfJobs(directory: string): number {
  return existsSync(directory)
    ? readdirSync(directory).filter((id) => existsSync(join(directory, id, 'job.json'))).length
    : 0;
}

// Before anything else: it is the step that can fail.
function provideCriu(root: string, { criu = true, criuFrom }: InstallOptions, terminal: Terminal): number {
  if (!criu) return 0;
  const target = below(root, CRIU);
  if (criuFrom === undefined) {
    const script = join(PACKAGE, 'scripts/install-criu');
    const { status } = spawnSync(script, [below(root, CRIU_PARENT)], {
      stdio: ['ignore', 'inherit', 'inherit'],
    });
    if (status === 0 || status === INTERRUPTED) return status;
    return refused(
      `there is no CRIU yet: copy ${CRIU} of a machine that has krg to this one, and name it by krgadm install --criu-from DIRECTORY`,
      terminal,
    );
  }
  if (!existsSync(join(criuFrom, 'criu')))
    return refused(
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

function ingredients(): Ingredients {
  const completions = JSON.parse(
    execFileSync(process.execPath, [COMPLETIONS], { encoding: 'utf8' }),
  ) as Record<string, string>;
  const agent = agentWords(
    readFileSync(join(PACKAGE, 'bin/krgd'), 'utf8'),
    process.execPath,
    join(PACKAGE, 'dist/agent/main.js'),
  );
  return { units: textsIn('systemd'), manuals: textsIn('docs/man'), completions, agent };
}

function textsIn(folder: string): Record<string, string> {
  const names = readdirSync(join(PACKAGE, folder));
  return Object.fromEntries(names.map((name) => [name, readFileSync(join(PACKAGE, folder, name), 'utf8')]));
}

function tellMachine(terminal: Terminal): void {
  if (!hasSystemd()) {
    terminal.print('no systemd runs here: krgd has to be started in another way, and /run/krg to be there\n');
    return;
  }
  run('systemctl', ['daemon-reload']);
  run('systemd-tmpfiles', ['--create', '/usr/local/lib/tmpfiles.d/krg.conf']);
  // A running agent has put its fence there (docs/pids.md).
  if (!isActive()) run('sysctl', ['-q', '-p', '/usr/local/lib/sysctl.d/60-krg.conf']);
  if (isActive()) terminal.print('krgd runs on; systemctl restart krgd makes it the new one\n');
  else if (existsSync('/etc/krg/krg.toml'))
    terminal.print('this machine is a node already; systemctl enable --now krgd starts its agent\n');
  else terminal.print('krgd is ready to be started; krgadm init or krgadm join makes this machine a node\n');
}

// What the agent left behind on purpose ends with krg: nobody needs it any more.
function stopService({ forGood }: { readonly forGood: boolean }): void {
  if (hasSystemd()) {
    run('systemctl', [...(forGood ? ['disable', '--now'] : ['stop']), 'krgd.service']);
    run('systemctl', ['kill', '--signal=SIGKILL', 'krgd.service']);
    run('sysctl', ['-q', 'kernel.pid_max=4194304']);
  }
  run('umount', ['-l', `${RUN}/proc`]);
}

function hasSystemd(): boolean {
  return existsSync('/run/systemd/system');
}

function isActive(): boolean {
  return spawnSync('systemctl', ['is-active', '--quiet', 'krgd.service']).status === 0;
}

// What fails here was not there, or says so itself and takes nothing with it.
function run(command: string, args: readonly string[]): void {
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
function recordsIn(folder: string): string[] {
  if (!existsSync(folder)) return [];
  return readdirSync(folder)
    .filter((name) => name.endsWith('.json'))
    .map((name) => {
      const [, comm] = /"comm":\s*"([^"\\]+)"/.exec(readFileSync(join(folder, name), 'utf8')) ?? [];
      return `${name.replace(/\..*$/, '')}${comm === undefined ? '' : ` (${comm})`}`;
    });
}

function refused(sentence: string, terminal: Terminal): number {
  return report(legacyRefusal('failed', sentence), terminal);
}
