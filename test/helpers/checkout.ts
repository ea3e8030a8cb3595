// Copies of this checkout as a new user has them: unbuilt, or built without a compiler. Commands in a copy
// run as an unprivileged user without an account or a home directory, with only Node.js and basic utilities
// in PATH.
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { TestProcess } from './running';

const ROOT = join(__dirname, '../..');
const NO_ACCOUNT = 61_234;
const UTILITIES =
  'node npm sh bash env cat dirname readlink mkdir mktemp rm sort uname find stat getconf flock taskset'.split(
    ' ',
  );

/** The user that commands in a copy run as. */
export const CHECKOUT_UID = process.getuid?.() === 0 ? NO_ACCOUNT : (process.getuid?.() ?? 0);

export class Checkout {
  readonly path = mkdtempSync(join(tmpdir(), 'krg-clone-'));
  /** TMPDIR of the commands. */
  readonly temporary = join(this.path, 'tmp');

  /** With `built`, the copy has dist/ and node_modules, but never native/build/. */
  constructor(kind: 'built' | 'unbuilt') {
    const parts = ['bin', 'scripts', 'package.json', 'tsconfig.json', ...(kind === 'built' ? ['dist'] : [])];
    execFileSync('cp', ['-a', ...parts, this.path], { cwd: ROOT });
    if (kind === 'built') symlinkSync(join(ROOT, 'node_modules'), join(this.path, 'node_modules'));
    for (const folder of ['tmp', 'path']) mkdirSync(join(this.path, folder));
    chmodSync(this.path, 0o755);
    chmodSync(this.temporary, 0o1777);
    const folders = (process.env['PATH'] ?? '').split(delimiter);
    for (const name of UTILITIES) {
      const program = folders.map((folder) => join(folder, name)).find((file) => existsSync(file));
      if (program !== undefined) symlinkSync(program, join(this.path, 'path', name));
    }
  }

  /** Starts a command line such as `['bin/krgps', '-e']` in the copy. */
  spawn([program = '', ...args]: readonly string[], env: NodeJS.ProcessEnv = {}): TestProcess {
    return new TestProcess(program, args, {
      cwd: this.path,
      env: { PATH: join(this.path, 'path'), HOME: '/nonexistent', TMPDIR: this.temporary, ...env },
      ...(CHECKOUT_UID === NO_ACCOUNT ? { uid: NO_ACCOUNT, gid: NO_ACCOUNT } : {}),
    });
  }

  remove(): void {
    rmSync(this.path, { recursive: true, force: true });
  }
}
