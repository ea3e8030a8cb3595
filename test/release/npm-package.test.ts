// Tests the npm package end to end, as another machine would receive it: `npm pack`, an offline `npm install
// -g`, `krgadm install`, and a complete uninstall.
import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startRootlessCluster, writeReadableFile } from '../helpers/rootless-cluster';
import { refusalStderr, refusalText } from '../helpers/refusal-matchers';

const ROOT = join(__dirname, '../..');
const SUM_TASK = join(__dirname, '../fixtures/tasks/sum.ts');
const folder = mkdtempSync(join(tmpdir(), 'krg-package-'));
const prefix = join(folder, 'prefix');
const root = join(folder, 'root');
const commandPath = (name: string): string => join(prefix, 'bin', name);
const NPM_OPTIONS = [
  '--offline',
  '--ignore-scripts',
  '--no-audit',
  '--no-fund',
  '--loglevel=error',
  `--cache=${join(folder, 'cache')}`,
];

const run = (
  program: string,
  ...args: readonly string[]
): { status: number | null; stdout: string; stderr: string } => {
  const { status, stdout, stderr } = spawnSync(program, args, {
    cwd: folder,
    encoding: 'utf8',
    env: { ...process.env, PATH: `${join(prefix, 'bin')}:${process.env['PATH'] ?? ''}`, MANROFFOPT: '' },
  });
  return { status, stdout, stderr };
};
const listFiles = (path: string): string[] =>
  existsSync(path) ? readdirSync(path, { recursive: true, encoding: 'utf8' }) : [];

beforeAll(() => {
  mkdirSync(root);
  mkdirSync(prefix);
  execFileSync('npm', ['pack', ...NPM_OPTIONS, `--pack-destination=${folder}`], { cwd: ROOT, stdio: 'pipe' });
  execFileSync(
    'npm',
    [
      'install',
      '-g',
      ...NPM_OPTIONS,
      '--prefix',
      prefix,
      join(folder, readdirSync(folder).find((name) => name.endsWith('.tgz')) ?? ''),
    ],
    { cwd: folder, stdio: 'pipe' },
  );
}, 240_000);
afterAll(() => rmSync(folder, { recursive: true, force: true }));

test('installs every command, and the commands find their helpers and print their version', () => {
  const names = readdirSync(join(ROOT, 'bin')).sort();
  expect(readdirSync(join(prefix, 'bin')).sort()).toEqual(names);
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string };
  for (const name of ['krgadm', 'migrate', 'krgsh', 'mosmon', 'krgview'])
    expect(run(commandPath(name), '--version').stdout).toContain(version);
  expect(run(commandPath('krgps'), '-o', 'nonesuch,node')).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('nonesuch') as string,
  }); // krgps runs the C program krg-proc-view, which in turn has to find the JavaScript in dist/.
  expect(run(commandPath('krgrun'), '--nonesuch').stderr).toMatch(/^krgrun: unknown option --nonesuch/);
  expect(run(commandPath('krgd'), '--config', join(folder, 'none.toml')).stderr).toContain('none.toml');
  expect(
    run('node', join(prefix, 'lib/node_modules/krg/dist/cli/standalone/shell/exec-plan-main.js'), 'mtop')
      .stdout,
  ).toBe(`exec ${join(prefix, 'bin/krgtop')}`);
});

test('omits files that are needed only for building and testing', () => {
  const parts = readdirSync(join(prefix, 'lib/node_modules/krg')).sort();
  expect(parts).toEqual([
    'CHANGELOG.md',
    'LICENSE',
    'README.md',
    'SECURITY.md',
    'bin',
    'dist',
    'docs',
    'lab',
    'native',
    'node_modules',
    'package.json',
    'scripts',
    'systemd',
  ]);
  expect(readdirSync(join(prefix, 'lib/node_modules/krg/dist')).sort()).toEqual([
    'agent',
    'cli',
    'lab',
    'proto',
    'scheduler',
    'task',
    'web',
  ]);
  expect(
    listFiles(join(prefix, 'lib/node_modules/krg/native')).filter((name) => /\.[odch]$/.test(name)),
  ).toEqual([]);
});

test('krgadm install is idempotent, and krgadm uninstall removes exactly the installed files', () => {
  const criu = join(folder, 'criu');
  mkdirSync(criu);
  writeFileSync(join(criu, 'criu'), '#!/bin/sh\necho Version: 4.2\n');
  chmodSync(join(criu, 'criu'), 0o755);
  const install = (): unknown => run(commandPath('krgadm'), 'install', '--root', root, '--criu-from', criu);
  expect(install()).toMatchObject({ status: 0, stderr: '' });
  expect(install()).toMatchObject({ status: 0, stderr: '' });
  expect(run(join(root, 'opt/krg/criu/criu'), '--version').stdout).toBe('Version: 4.2\n');
  const unit = readFileSync(join(root, 'usr/local/lib/systemd/system/krgd.service'), 'utf8');
  expect(unit).toContain(`\nExecStart=${process.execPath} --max-semi-space-size=4 `);
  expect(unit).toContain(
    ` ${join(prefix, 'lib/node_modules/krg/dist/agent/main.js')} --config /etc/krg/krg.toml\n`,
  );
  // The reload runs the same agent with --check, and sends the signal only if the check passes.
  const start = /^ExecStart=(.*)$/m.exec(unit)?.[1];
  expect(unit).toContain(`\nExecReload=${start} --check\nExecReload=/bin/kill -HUP $MAINPID\n`);
  expect(readdirSync(join(root, 'usr/local/lib/tmpfiles.d'))).toEqual(['krg.conf']);
  expect(readFileSync(join(root, 'etc/pam.d/krg'), 'utf8')).toContain('\naccount include common-account\n');
  expect(readdirSync(join(root, 'usr/local/lib/sysctl.d'))).toEqual(['60-krg.conf']);
  writeFileSync(join(root, 'usr/local/lib/tmpfiles.d/other.conf'), '');
  expect(run(commandPath('krgadm'), 'uninstall', '--root', root)).toMatchObject({ status: 0, stderr: '' });
  expect(listFiles(root).sort()).toEqual([
    'usr',
    'usr/local',
    'usr/local/lib',
    'usr/local/lib/tmpfiles.d',
    'usr/local/lib/tmpfiles.d/other.conf',
  ]);
  rmSync(join(root, 'usr'), { recursive: true });
  expect(run(commandPath('krgadm'), 'uninstall', '--root', root)).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(refusalStderr('krgadm', 'not-installed', root)) as string,
  });
});

test('suggests --criu-from when no Debian archive is reachable', () => {
  const settings = join(folder, 'apt.conf');
  writeFileSync(settings, 'Dir::Etc::sourcelist "/dev/null"; Dir::Etc::sourceparts "/dev/null";\n');
  const { status, stderr } = run(
    'env',
    `APT_CONFIG=${settings}`,
    commandPath('krgadm'),
    'install',
    '--root',
    root,
  );
  expect(stderr).toMatch(
    /^Cannot download CRIU: .* no usable Debian archive\. [^]*\nkrgadm: .* `krgadm install --criu-from DIRECTORY`\. \[criu-install-failed\]\n$/,
  );
  expect(status).toBe(1);
  rmSync(root, { recursive: true });
  mkdirSync(root);
});

test('refuses to overwrite foreign files, and to uninstall while migrated processes need krg', () => {
  mkdirSync(join(root, 'usr/local/lib/sysctl.d'), { recursive: true });
  writeFileSync(join(root, 'usr/local/lib/sysctl.d/60-krg.conf'), 'mine\n');
  expect(run(commandPath('krgadm'), 'install', '--root', root, '--no-criu')).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(refusalText('install-file-exists', '60-krg.conf')) as string,
  });
  expect(listFiles(root).sort()).toEqual([
    'usr',
    'usr/local',
    'usr/local/lib',
    'usr/local/lib/sysctl.d',
    'usr/local/lib/sysctl.d/60-krg.conf',
  ]);
  rmSync(join(root, 'usr'), { recursive: true });
  expect(run(commandPath('krgadm'), 'install', '--root', root, '--no-criu').status).toBe(0);
  mkdirSync(join(root, 'run/krg/state/homes'), { recursive: true });
  writeFileSync(join(root, 'run/krg/state/homes/65602.json'), '{}');
  expect(run(commandPath('krgadm'), 'uninstall', '--root', root)).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(
      refusalText('uninstall-processes-remain', ': 65602 runs on another node'),
    ) as string,
  });
  mkdirSync(join(root, 'run/krg/state/guests'));
  for (const record of ['homes/65603', 'guests/65603', 'guests/131072'])
    writeFileSync(join(root, `run/krg/state/${record}.json`), '{"pid":1,"comm":"awk"}');
  expect(run(commandPath('krgadm'), 'uninstall', '--root', root).stderr).toMatch(
    /: 65602 runs on another node, 65603 \(awk\) has returned home and needs krg until it exits, 131072 \(awk\) is a guest\. /,
  );
  rmSync(join(root, 'run/krg/state'), { recursive: true });
  expect(run(commandPath('krgadm'), 'uninstall', '--root', root, '--purge').status).toBe(0);
  expect(listFiles(root).filter((name) => name !== 'run')).toEqual([]);
});

test('keeps only the CA key when uninstalling with --purge and without a terminal', () => {
  expect(run(commandPath('krgadm'), 'install', '--root', root, '--no-criu').status).toBe(0);
  const key = join(root, 'etc/krg/authority/key.pem');
  mkdirSync(join(root, 'etc/krg/authority'), { recursive: true });
  for (const file of [key, join(root, 'etc/krg/krg.toml')]) writeFileSync(file, '');
  expect(run(commandPath('krgadm'), 'uninstall', '--root', root, '--purge').stdout).toContain(`rm ${key}`);
  expect(listFiles(join(root, 'etc/krg')).sort()).toEqual(['authority', 'authority/key.pem']);
  rmSync(join(root, 'etc'), { recursive: true });
});

test('installs working bash completion and a man page for every command', () => {
  expect(run(commandPath('krgadm'), 'install', '--root', root, '--no-criu').status).toBe(0);
  const script = join(root, 'usr/local/share/bash-completion/completions/krgadm');
  const complete = (commandLine: string): string[] =>
    run(
      'bash',
      '-c',
      `source ${script}; COMP_WORDS=(${commandLine}); COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _krg_krgadm; printf '%s\\n' "\${COMPREPLY[@]}"`,
    )
      .stdout.trim()
      .split('\n');
  expect(complete('krgadm no')).toEqual(['nodes', 'node']);
  expect(complete('krgadm cluster st')).toEqual(['status', 'start', 'stop']);
  expect(complete('krgadm nodes --l')).toEqual(['--long']);
  expect(complete('krgadm scheduler --node x')).toEqual(['']);
  const pages = join(root, 'usr/local/share/man');
  for (const name of readdirSync(join(ROOT, 'bin')))
    expect(listFiles(pages).some((page) => page.endsWith(`/${name}.1`) || page.endsWith(`/${name}.8`))).toBe(
      true,
    );
  if (run('sh', '-c', 'command -v man').status !== 0)
    return console.log('man is not installed here: that pages can be shown was not tried');
  expect(run('man', '-M', pages, '-P', 'cat', 'krgrun').stdout).toMatch(/krgrun - /);
}, 60_000);

// Installs the package with npm into the directory `home`, as an unprivileged user, and returns the directory
// that contains the commands.
function installAsUser(home: string): string {
  const credentials = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : {};
  if (credentials.uid !== undefined) chownSync(home, credentials.uid, credentials.gid);
  const tarball = join(folder, readdirSync(folder).find((name) => name.endsWith('.tgz')) ?? '');
  execFileSync(
    'npm',
    ['install', '--offline', '--no-audit', '--no-fund', '--loglevel=error', '--prefix', home, tarball],
    { cwd: home, env: { PATH: process.env['PATH'], HOME: home }, stdio: 'pipe', ...credentials },
  );
  return join(home, 'node_modules/.bin');
}

test('can be installed without root, and migrates a task ten times with the correct result', async () => {
  chmodSync(folder, 0o755);
  const {
    nodes: [first],
    directory,
    stop,
  } = await startRootlessCluster(2, installAsUser(mkdtempSync(join(folder, 'home-'))));
  if (first === undefined) throw new Error('there is no node');
  try {
    const run = first.spawn('krgrun', '--home', '--task', SUM_TASK, '1000000', join(directory, 'end'));
    // On a busy machine, a listing can time out while the agent starts the task.
    while ((await first.run('krgps', '-o', 'pid=')).stdout === '');
    for (let hop = 1; hop <= 10; hop += 1)
      expect(await first.output('migrate', String(run.child.pid), hop % 2 === 1 ? 'n2' : 'n1')).toBe('');
    expect((await first.output('krgps', '-o', 'nmigs=')).trim()).toBe('10');
    writeReadableFile(directory, 'end', '');
    expect(await run.result()).toEqual({ code: 0, signal: null, stdout: '499999500000\n', stderr: '' });
  } finally {
    await stop();
  }
}, 300_000); // includes a second npm install
