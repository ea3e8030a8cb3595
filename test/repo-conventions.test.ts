// Checks the repository conventions that no linter enforces. Each rule is a function that takes the
// repository's files and returns the paths that violate the rule. The second half of this file uses made-up
// files to prove that each rule can fail.
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, extname, join } from 'node:path';

interface SourceFile {
  readonly path: string; // relative to the repository root, with forward slashes
  readonly text: string;
  readonly executable: boolean;
}

type Rule = (files: readonly SourceFile[]) => string[];

const root = join(__dirname, '..');
const ignoredPaths = new Set(['.git', 'node_modules', 'dist', 'coverage', 'native/build', 'bench/results']);

const readTree = (folder = ''): SourceFile[] =>
  readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = folder === '' ? entry.name : `${folder}/${entry.name}`;
    if (ignoredPaths.has(path)) return [];
    if (entry.isDirectory()) return readTree(path);
    // Do not follow a symbolic link: its target is checked at its own path.
    if (entry.isSymbolicLink()) return [{ path, text: '', executable: true }];
    if (!entry.isFile()) return [];
    const executable = (statSync(join(root, path)).mode & 0o100) !== 0;
    return [{ path, text: readFileSync(join(root, path), 'utf8'), executable }];
  });

const isGenerated = (path: string): boolean =>
  path.startsWith('proto/generated/') || path === 'package-lock.json';
const isCode = (file: SourceFile): boolean =>
  !isGenerated(file.path) && (/\.(tsx?|c|h|sh|cjs|mjs|proto)$/.test(file.path) || file.text.startsWith('#!'));
const isTypeScript = (file: SourceFile): boolean => file.path.endsWith('.ts') && !isGenerated(file.path);

const pathsWhere = (files: readonly SourceFile[], isViolation: (file: SourceFile) => boolean): string[] =>
  files.filter(isViolation).map((file) => file.path);

const notKebabCase: Rule = (files) =>
  pathsWhere(
    files,
    (file) =>
      isCode(file) &&
      !file.path.startsWith('test/fixtures/') &&
      !/^[a-z0-9]+(-[a-z0-9]+)*(\.(test|config|d))?(\.[a-z]+)?$/.test(basename(file.path)),
  );

const catchAllFileNames: Rule = (files) =>
  pathsWhere(
    files,
    ({ path }) =>
      !isGenerated(path) &&
      (/(^|\/)utils?\.ts$/.test(path) ||
        (/(^|\/)helpers?\.ts$/.test(path) && !path.startsWith('test/')) ||
        (/(^|\/)index\.ts$/.test(path) && path !== 'proto/index.ts')),
  );

// Fixtures are exempt, because they include JavaScript tasks, and a task must be the default export of its
// file.
const defaultExports: Rule = (files) =>
  pathsWhere(
    files,
    (file) =>
      isTypeScript(file) &&
      !file.path.startsWith('test/fixtures/') &&
      /^export default\b|^export\s*\{[^}]*\bas default\b/m.test(file.text),
  );

const notExecutable: Rule = (files) =>
  pathsWhere(
    files,
    (file) =>
      (file.path.startsWith('bin/') || (file.text.startsWith('#!') && !file.path.startsWith('test/'))) &&
      !file.executable,
  );

/**
 * Returns the files that contain a URL with one of the `hosts`, which are this machine's package registries
 * and mirrors.
 */
const registryAddresses = (files: readonly SourceFile[], hosts: readonly string[]): string[] =>
  pathsWhere(files, ({ text }) =>
    hosts.some((host) => text.includes(`://${host}`) || text.includes(`@${host}/`)),
  );

const changelogMissing: Rule = (files) => {
  const changelog = files.find((file) => file.path === 'CHANGELOG.md');
  return changelog && /^##? .*(Unreleased|\d+\.\d+\.\d+)/m.test(changelog.text) ? [] : ['CHANGELOG.md'];
};

const disabledTests: Rule = (files) =>
  pathsWhere(
    files,
    (file) =>
      file.path.endsWith('.test.ts') &&
      /\b(test|it|describe)\.(skip|only|todo)\b|\b(xit|xtest|xdescribe|fit|fdescribe)\(/.test(file.text),
  );

const commandsWithoutManual: Rule = (files) => {
  const manuals = new Set(files.map((file) => file.path));
  return pathsWhere(
    files,
    ({ path }) =>
      path.startsWith('bin/') &&
      !['1', '8'].some((section) => manuals.has(`docs/reference/man/${basename(path)}.${section}`)),
  );
};

const withoutOpeningComment: Rule = (files) =>
  pathsWhere(
    files,
    (file) =>
      /^(agent|scheduler|task|cli|lab|proto|native|bench|test|web)\//.test(file.path) &&
      !isGenerated(file.path) &&
      !file.path.startsWith('test/fixtures/') &&
      ['.ts', '.tsx', '.c', '.h', '.proto'].includes(extname(file.path)) &&
      !/^(#![^\n]*\n)?\/[/*]/.test(file.text),
  );

const readIfPresent = (path: string): string => {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // a missing configuration file names no hosts
  }
};

/**
 * Returns the hosts that apt, npm and pip are configured to use on this machine. The hosts are looked up at
 * run time, because they must not appear in the repository.
 */
const configuredHosts = (): string[] => {
  const aptLists = '/etc/apt/sources.list.d';
  const lists = (() => {
    try {
      return readdirSync(aptLists);
    } catch {
      return [];
    }
  })();
  const registry = execFileSync('npm', ['config', 'get', 'registry'], {
    cwd: root,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const settings = [
    '/etc/apt/sources.list',
    ...lists.map((name) => join(aptLists, name)),
    '/etc/pip.conf',
    join(homedir(), '.pip/pip.conf'),
    join(homedir(), '.config/pip/pip.conf'),
  ];
  const text = [registry.toString(), ...settings.map(readIfPresent)].join('\n');
  const hosts = [...text.matchAll(/https?:\/\/(?:[^@/\s]*@)?([^/:\s"']+)/g)].map((match) => match[1] ?? '');
  return [...new Set(hosts)].filter((host) => host.includes('.') && !/^(127\.|github\.com$)/.test(host));
};

// fgets(3) returns the rest of a long line as another line; see native/base/files/read-line.h. These files reject such
// a line, or read text that only becomes an error message.
const FGETS_USERS = [
  'services/notify/main.c',
  'commands/proc-view/usage.c',
  'migration/restart/criu-reader.c',
  'guests/shim/restore.c',
];

const splitsLongLines: Rule = (files) =>
  pathsWhere(
    files,
    ({ path, text }) =>
      /^native\/.*\.c$/.test(path) &&
      text.includes('fgets(') &&
      !FGETS_USERS.includes(path.slice('native/'.length)),
  );

const rules: Readonly<Record<string, Rule>> = {
  'uses kebab-case file names': notKebabCase,
  'has no catch-all files such as utils.ts or index.ts': catchAllFileNames,
  'has no default exports': defaultExports,
  'marks commands and scripts as executable': notExecutable,
  'has an Unreleased or version heading in CHANGELOG.md': changelogMissing,
  'has no skipped or focused tests': disabledTests,
  'reads lines in C with read_line instead of fgets': splitsLongLines,
  'has a manual page for every command': commandsWithoutManual,
  'starts TypeScript, C and protobuf sources with a comment': withoutOpeningComment,
};

describe('the repository', () => {
  const tree = readTree();

  test.each(Object.entries(rules))('%s', (_name, rule) => {
    expect(rule(tree)).toEqual([]);
  });

  test("contains no URL of this machine's package registries", () => {
    expect(registryAddresses(tree, configuredHosts())).toEqual([]);
  });
});

const file = (path: string, text = '// For a test.\n', executable = false): SourceFile => ({
  path,
  text,
  executable,
});
// Built from two parts, because the literal string would make this file violate the disabledTests rule.
const skipped = 'test.'.concat("skip('later', () => {});");

const ruleCases: ReadonlyArray<[string, Rule, SourceFile, SourceFile]> = [
  ['notKebabCase', notKebabCase, file('agent/pageServer.ts'), file('agent/page-server.test.ts')],
  ['notKebabCase', notKebabCase, file('scripts/Build', '#!/bin/sh\n'), file('scripts/lib/build.sh')],
  ['splitsLongLines', splitsLongLines, file('native/a.c', 'fgets(a)'), file('native/a.c', 'read_line(a)')],
  ['catchAllFileNames', catchAllFileNames, file('agent/utils.ts'), file('proto/index.ts')],
  ['catchAllFileNames', catchAllFileNames, file('agent/index.ts'), file('agent/reindex.ts')],
  [
    'defaultExports',
    defaultExports,
    file('cli/a.ts', 'export default 1;'),
    file('cli/a.ts', 'export const a = 1;'),
  ],
  [
    'defaultExports',
    defaultExports,
    file('cli/a.ts', 'export { a as default };'),
    file('cli/a.ts', 'export { a };'),
  ],
  ['notExecutable', notExecutable, file('bin/krgps'), file('bin/krgps', '#!/bin/sh\n', true)],
  [
    'changelogMissing',
    changelogMissing,
    file('README.md'),
    file('CHANGELOG.md', '# Changelog\n\n## Unreleased\n'),
  ],
  ['disabledTests', disabledTests, file('test/a.test.ts', skipped), file('test/a.test.ts', "test('a', f);")],
  ['commandsWithoutManual', commandsWithoutManual, file('bin/krgps'), file('docs/reference/man/krgps.1')],
  [
    'withoutOpeningComment',
    withoutOpeningComment,
    file('native/guests/init/main.c', 'int x;'),
    file('native/guests/init/main.c', '/* Init. */'),
  ],
  [
    'withoutOpeningComment',
    withoutOpeningComment,
    file('test/unit/a.test.ts', 'test();'),
    file('test/a.test.ts'),
  ],
];

describe('the convention rules', () => {
  test.each(ruleCases)(
    '%s reports a violating file and accepts a conforming file',
    (_name, rule, violating, conforming) => {
      const expectedPath = rule === changelogMissing ? 'CHANGELOG.md' : violating.path;
      expect(rule([violating])).toEqual([expectedPath]);
      expect(rule([conforming])).toEqual([]);
    },
  );

  test('accepts a command whose manual page is in section 1 or 8', () => {
    expect(commandsWithoutManual([file('bin/krgps'), file('docs/reference/man/krgps.1')])).toEqual([]);
    expect(commandsWithoutManual([file('bin/krgd'), file('docs/reference/man/krgd.8')])).toEqual([]);
  });

  test('reports a URL only if its host is a configured registry', () => {
    const address = file('README.md', 'see https://packages.example.org/debian');
    expect(registryAddresses([address], ['packages.example.org'])).toEqual(['README.md']);
    expect(registryAddresses([address], ['example.com'])).toEqual([]);
  });
});
