// Downloads the upstream source of a Debian package, which the remote-exec benchmark compiles. Uses the
// mirrors configured on this machine, but gives apt a private state directory so that the machine's package
// lists stay untouched.
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const SOURCES_LIST = '/etc/apt/sources.list';
const SOURCES_LIST_DIR = '/etc/apt/sources.list.d';
const TIMEOUT_MS = 120_000;

// Copies the machine's apt source lists into `directory`/parts, turning each `deb` entry into `deb-src`.
function writeSourceLists(directory: string): void {
  const parts = existsSync(SOURCES_LIST_DIR)
    ? readdirSync(SOURCES_LIST_DIR).map((name) => join(SOURCES_LIST_DIR, name))
    : [];
  const enabled = [SOURCES_LIST, ...parts].filter(
    (path) => /\.(?:list|sources)$/.test(path) && existsSync(path),
  );
  enabled.forEach((path, index) => {
    const text = readFileSync(path, 'utf8')
      .replace(/^deb(?=\s)/gm, 'deb-src')
      .replace(/^Types:.*$/gm, 'Types: deb-src');
    writeFileSync(join(directory, 'parts', `${index}${path.endsWith('.list') ? '.list' : '.sources'}`), text);
  });
}

/**
 * Unpacks the upstream source of the package `name` into `directory`/source, and returns that path. Rejects
 * with apt's error output on failure.
 */
export async function fetchDebianSource(name: string, directory: string): Promise<string> {
  const source = join(directory, 'source');
  for (const subdirectory of ['parts', 'lists/partial', 'cache/archives/partial', 'source'])
    mkdirSync(join(directory, subdirectory), { recursive: true });
  writeSourceLists(directory);
  const state = [
    ['Dir::Etc::SourceList', '/dev/null'],
    ['Dir::Etc::SourceParts', join(directory, 'parts')],
    ['Dir::State::Lists', join(directory, 'lists')],
    ['Dir::Cache', join(directory, 'cache')],
    ['APT::Sandbox::User', 'root'],
  ];
  const options = state.flatMap(([key, value]) => ['-o', `${key}=${value}`]);
  await run('apt-get', ['-q', ...options, 'update'], { cwd: directory, timeout: TIMEOUT_MS });
  await run('apt-get', ['-q', ...options, '--download-only', 'source', name], {
    cwd: directory,
    timeout: TIMEOUT_MS,
  });
  const archive = readdirSync(directory).find((file) => /\.orig\.tar\.\w+$/.test(file));
  if (archive === undefined) throw new Error(`apt-get source ${name} downloaded no upstream archive`);
  await run('tar', ['-xf', archive, '-C', source, '--strip-components=1'], { cwd: directory });
  return source;
}
