// Checks every command in package.json's `bin`: --help, --version, usage errors, the installed bash completion
// and the installed manual page, and that all of them name the same options. No agent runs.
import { execFileSync, spawnSync, type SpawnSyncReturns } from 'node:child_process';
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Command } from 'commander';
import { fullName, namesOf, optionsOf, withSubcommands } from '../../cli/format/completion-script';
import { commandDefinitions } from '../../cli/standalone/command-definitions';
import { krgadm } from '../../cli/standalone/krgadm/krgadm';
import { buildProgram } from '../../lab/commands';
import { runTool } from '../unit/cli/standalone/captured-terminal';

const ROOT = join(__dirname, '../..');
const { bin, version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
  bin: Record<string, string>;
  version: string;
};
/** In these commands, -h has the meaning that it has in openMosix or in pstree. */
const WITH_OWN_H = ['krgpstree', 'mosrun'];

let folder: string;
let definitions: Command[];

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'krg-commands-'));
  chmodSync(folder, 0o755);
  for (const name of ['bin', 'home', 'root', 'fake']) mkdirSync(join(folder, name));
  chmodSync(join(folder, 'home'), 0o777);
  for (const [name, program] of Object.entries(bin))
    symlinkSync(join(ROOT, program), join(folder, 'bin', name));
  execFileSync(join(folder, 'bin/krgadm'), ['install', '--root', join(folder, 'root'), '--no-criu']);
  definitions = [...(await commandDefinitions()), buildProgram(() => undefined)];
}, 60_000);
afterAll(() => rmSync(folder, { recursive: true, force: true }));

// Runs a command without an agent. Root runs the command as nobody, unless nobody cannot read this checkout.
function run(name: string, ...args: string[]): SpawnSyncReturns<string> {
  const home = join(folder, 'home');
  const env = {
    PATH: `${dirname(process.execPath)}:/usr/bin:/bin`,
    HOME: home,
    KRG_SOCKET: join(home, 'none'),
  };
  const nobody = { uid: 65534, gid: 65534 };
  const isReadable = spawnSync('test', ['-r', __filename, '-a', '-x', process.execPath], nobody).status === 0;
  return spawnSync(join(folder, 'bin', name), args, {
    encoding: 'utf8',
    cwd: home,
    env,
    ...(isReadable && nobody),
  });
}

const installed = (path: string): string => join(folder, 'root/usr/local/share', path);
const optionsIn = (text: string): string[] =>
  text.match(/(?<![\w-])(--[a-z][a-z=-]*[a-z]|-[A-Za-z])(?![\w-])/g) ?? [];
const sorted = (words: readonly string[]): string[] => [...new Set(words)].sort();
const optionNames = (command: Command): string[] => optionsOf(command).flatMap(namesOf);

/** Returns the options that a help text lists, without those that the descriptions mention. */
function listedIn(help: string): string[] {
  return optionsIn((help.match(/^ {2}-\S+(?: --\S+)?/gm) ?? []).join(' '));
}

/** Returns the words that the installed completion offers for the last word of `line`. */
function complete(line: string): string[] {
  const [name = '', ...rest] = line.split(' ');
  const script = `source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); spec=$(complete -p "$1"); spec=\${spec#*-F }; "\${spec%% *}"; printf '%s\\n' "\${COMPREPLY[@]}"`;
  const env = { PATH: `${join(folder, 'fake')}:/usr/bin:/bin` };
  const args = ['--norc', '-c', script, installed(`bash-completion/completions/${name}`), name, ...rest];
  const { stdout, stderr } = spawnSync('bash', args, { encoding: 'utf8', env });
  expect(stderr).toBe('');
  return stdout.split('\n').filter((word) => word !== '');
}

function manualOf(name: string): string {
  const section = name === 'krgd' ? 8 : 1;
  return readFileSync(installed(`man/man${section}/${name}.${section}`), 'utf8');
}

/** Returns the tags of a manual page's entries as plain text, such as `-n, --nodes list`. */
function tagsOf(manual: string): string[] {
  const plain = manual.replace(/\\\n|\\f[BIR]/g, '').replaceAll('\\-', '-');
  return [...plain.matchAll(/^\.TP\n(.*)/gm)].map(([, tag = '']) => tag);
}

function definitionOf(name: string): Command {
  const definition = definitions.find((command) => command.name() === name);
  if (definition === undefined) throw new Error(`add ${name} to cli/standalone/command-definitions.ts`);
  return definition;
}

test('bin/ holds exactly the commands of package.json, and krg(7) leads to each', () => {
  expect(readdirSync(join(ROOT, 'bin')).sort()).toEqual(Object.keys(bin).sort());
  const entries = tagsOf(readFileSync(installed('man/man7/krg.7'), 'utf8'));
  expect(sorted(entries.flatMap((tag) => /^(\w+)\(\d\)$/.exec(tag)?.[1] ?? []))).toEqual(
    Object.keys(bin).sort(),
  );
});

describe.each(Object.keys(bin))('%s', (name) => {
  test('answers --help, --version and an unknown option, and creates no file', () => {
    const help = run(name, '--help');
    expect(help).toMatchObject({
      status: 0,
      stderr: '',
      stdout: expect.stringMatching(`^Usage: ${name} `) as string,
    });
    expect(sorted(listedIn(help.stdout))).toEqual(sorted(optionNames(definitionOf(name))));
    if (!WITH_OWN_H.includes(name)) expect(run(name, '-h')).toMatchObject({ status: 0, stdout: help.stdout });
    expect(run(name, '--version')).toMatchObject({ status: 0, stdout: `${name} ${version}\n`, stderr: '' });
    expect(run(name, '--no-such-option')).toMatchObject({
      status: 2,
      stdout: '',
      stderr: expect.stringMatching(/^\w+: .*--help.*\n$/) as string,
    });
    expect(readdirSync(join(folder, 'home'))).toEqual([]);
  }, 60_000);

  test('has the same options in its help, completion and manual page', () => {
    const commands = withSubcommands(definitionOf(name));
    for (const command of commands) {
      const offered = complete(`${fullName(command)} -`);
      const isGroup = command.commands.length > 0 && command.parent !== null; // offers its default's options
      if (!isGroup)
        expect([fullName(command), sorted(offered)]).toEqual([
          fullName(command),
          sorted(optionNames(command)),
        ]);
      if (command.commands.length > 0)
        expect(complete(`${fullName(command)} `)).toEqual(command.commands.map((each) => each.name()));
    }
    let help = '';
    for (const command of commands)
      command.configureOutput({ writeOut: (text) => (help += text) }).outputHelp();
    const documented = optionsIn(tagsOf(manualOf(name)).join(' '));
    expect(commands.flatMap(optionNames).filter((option) => !documented.includes(option))).toEqual([]);
    expect(documented.filter((option) => !optionsIn(help).includes(option))).toEqual([]);
    expect(manualOf(name)).toContain('.BR krg (7)');
  }, 60_000);
});

test('each subcommand of krgadm has its own help, rejects foreign options, and has a manual entry', async () => {
  const commands = withSubcommands(definitionOf('krgadm'));
  const allOptions = sorted(commands.slice(1).flatMap(optionNames));
  const tags = tagsOf(manualOf('krgadm'));
  for (const command of commands.filter((each) => each.commands.length === 0)) {
    const words = fullName(command).split(' ').slice(1);
    const own = optionNames(command);
    const { status, out } = await runTool(krgadm, [...words, '--help']);
    expect([words, status, sorted(listedIn(out))]).toEqual([words, 0, sorted(own)]);

    const foreign = allOptions.filter((option) => !own.includes(option));
    expect(foreign.filter((option) => command.parseOptions([option]).unknown.length === 0)).toEqual([]);

    const entries = tags.filter(
      (tag) => tag.split(' ')[0] === words[0] && words.every((word) => tag.split(/[\s|[\]]/).includes(word)),
    );
    expect([words, entries.length > 0]).toEqual([words, true]);
    // Options that several subcommands share have entries of their own.
    const documented = optionsIn([...entries, ...tags.filter((tag) => tag.startsWith('-'))].join(' '));
    const missing = optionsOf(command).filter(
      (option) => !namesOf(option).some((each) => documented.includes(each)),
    );
    expect([words, missing.map(({ flags }) => flags)]).toEqual([words, []]);
  }
}, 60_000);

test('only status is a subcommand of both krgadm node and krgadm nodes', () => {
  const verbsOf = (group: string): string[] =>
    definitionOf('krgadm')
      .commands.filter((command) => command.name() === group)
      .flatMap(({ commands }) => commands.map((verb) => verb.name()));
  expect(verbsOf('node').filter((verb) => verbsOf('nodes').includes(verb))).toEqual(['status']);
});

test("krgrun's help and its C parser know the same options", () => {
  const source = readFileSync(join(ROOT, 'native/commands/krgrun/main.c'), 'utf8');
  const parsed = (source.match(/(?<=")(--[a-z][a-z=-]*[a-z]|-h)(?=")/g) ?? []).filter(
    (name) => !['--distant', '--allow-untrusted'].includes(name), // an internal option, and a refused one
  );
  expect(sorted(parsed)).toEqual(sorted(optionNames(definitionOf('krgrun'))));
});

test.each([
  ['krgrun --lock --help', 0, /^Usage: krgrun /],
  ['krgrun --node n2 --version', 0, /^krgrun \d/],
  ['krgrun --help --task a.js', 0, /--survive/],
  ['krgrun echo --help x', 0, /^--help x\n$/],
  ['nomig echo --version x', 0, /^--version x\n$/],
  ['krgkill -9 --help', 0, /^Usage: krgkill /],
  ['krgps -ef --help', 0, /^Usage: krgps /],
  ['mosrun -h --help', 0, /^Usage: mosrun /],
  ['krgadm nodes --help', 0, /\n {2}wake [^]*options of status apply:[^]*--json\n$/],
  ['krgadm nodes help', 2, /^$/],
  ['krgkill', 2, /^$/],
])('%s exits with status %d', (line, status, stdout) => {
  const [name = '', ...args] = line.split(' ');
  expect(run(name, ...args)).toMatchObject({ status, stdout: expect.stringMatching(stdout) as string });
});

test.each([
  ['krgtop -b -Z -n1', 'top has no option -Z'],
  ['krgps -ef --nonesuch -w', 'ps has no option --nonesuch'],
  ['krgpstree -pY 1', 'pstree has no option -pY'],
])('%s names the option that the wrapped tool does not know', (line, message) => {
  const [name = '', ...args] = line.split(' ');
  const { status, stderr } = spawnSync(join(folder, 'bin', name), args, { encoding: 'utf8' });
  expect([status, stderr]).toEqual([2, `${name}: ${message}; see ${name} --help\n`]);
});

describe('completion', () => {
  // test/cluster/cli/json.test.ts completes the names of real nodes. Here, one name is hostile.
  beforeAll(() => {
    const nodes = ['n1', 'n2', 'big', '$(echo>&2)'].map((name, index) => ({ id: index + 1, name }));
    writeFileSync(join(folder, 'fake/krgadm'), `#!/bin/sh\necho '${JSON.stringify(nodes, undefined, 2)}'\n`, {
      mode: 0o755,
    });
    writeFileSync(join(folder, 'fake/simulate'), '', { mode: 0o755 });
  });

  test.each([
    ['krgrun --no', ['--node', '--no-io-uring']],
    ['krgrun --node ', ['n1', 'n2', 'big']],
    ['krgrun --allow n1,b', ['n1,big']],
    ['krgrun --files ', ['home', 'node']],
    ['krgrun --output = h', ['held']],
    ['krgrun --node n2 --lock simul', ['simulate']],
    ['krgrun -- simul', ['simulate']],
    ['krgrun simulate --no', []],
    ['krgrun --task a.js --no', []],
    ['krgsh b', expect.arrayContaining(['big', 'bash']) as string[]],
    ['krgsh n2 simul', ['simulate']],
    ['runon n', ['n1', 'n2']],
    ['migrate 65601 b', ['big', 'balance']],
    ['migrate --mode = p', ['postcopy', 'precopy']],
    ['krgkill -s ST', ['STKFLT', 'STOP']],
    ['krgcapset -d +CAN_M', ['+CAN_MIGRATE']],
    ['krgps -o pid,no', ['pid,node']],
    ['krgadm nodes drain --', ['--deadline', '--help']],
    ['krgadm nodes expel --', ['--all', '--guests', '--help']],
    ['krgadm nodes --l', ['--long']],
    ['krgadm nodes wake n1 b', ['big']],
    ['krgadm nodes reboot n1 b', []],
    ['krgadm scheduler automatic s', ['sessions']],
  ])('of "%s"', (line, expected) => {
    expect(complete(line)).toEqual(expected);
  });
});
