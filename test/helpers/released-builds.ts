// Builds released commits of krg from Git, for the tests of the release tier. The builds and their packages are
// kept in $KRG_RELEASED_BUILDS, which ordinary users in a lab must be able to read.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { PLAIN_PATH } from '../../lab/environment';

const ROOT = join(__dirname, '../..');
const CACHE = process.env['KRG_RELEASED_BUILDS'] ?? '/var/cache/krg-released-builds';

/** The commits that were released as 0.1.0. Building b908f759 needs the Debian package musl-tools. */
export type ReleasedCommit = '2bfda3876' | 'b908f759';

/** Returns the root of a built copy of the commit. The first call for a commit takes minutes. */
export function releasedBuild(commit: ReleasedCommit): string {
  const tree = join(CACHE, commit);
  // scripts/build writes this file last.
  if (existsSync(join(tree, 'dist/.stamp-native'))) return tree;
  rmSync(tree, { recursive: true, force: true });
  mkdirSync(tree, { recursive: true });
  bash(ROOT, 'git archive "$0" | tar -x -C "$1"', commit, tree);
  // Node.js 26 rejects this flag of V8.
  if (commit === 'b908f759')
    bash(
      tree,
      "sed -i '/--interrupt-budget/d' agent/config/node-flags.ts && sed -i 's/ --interrupt-budget=[0-9]*//' bin/krgd",
    );
  bash(tree, 'npm ci --no-audit --no-fund && scripts/build');
  return tree;
}

/** Returns the path of the commit's .deb. */
export function releasedPackage(commit: '2bfda3876'): string {
  const folder = join(CACHE, `${commit}-package`);
  if (!existsSync(folder)) {
    mkdirSync(`${folder}.new`, { recursive: true });
    buildPackage(releasedBuild(commit), `${folder}.new`);
    renameSync(`${folder}.new`, folder);
  }
  return findPackage(folder);
}

/** Builds an uncompressed .deb of `tree` in `folder`, and returns its path. The package uses the machine's Node.js. */
export function buildPackage(tree: string, folder: string): string {
  bash(tree, 'DPKG_DEB_COMPRESSOR_TYPE=none KRG_NODE=system scripts/package --deb "$0"', folder);
  return findPackage(folder);
}

/** Returns a PATH with the commands of a build, and none of this source tree. */
export function pathOfBuild(tree: string): string {
  return [join(tree, 'native/build/bin'), join(tree, 'bin'), join(process.execPath, '..'), PLAIN_PATH].join(
    ':',
  );
}

function findPackage(folder: string): string {
  const name = readdirSync(folder).find((file) => file.endsWith('.deb'));
  if (name === undefined) throw new Error(`${folder} has no .deb: delete the directory to build one`);
  return join(folder, name);
}

function bash(cwd: string, script: string, ...args: string[]): void {
  execFileSync('bash', ['-o', 'pipefail', '-c', `umask 022; ${script}`, ...args], {
    cwd,
    stdio: 'pipe',
    maxBuffer: 64 << 20,
  });
}
