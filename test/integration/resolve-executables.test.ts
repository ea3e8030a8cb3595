// Tests how remote exec (starting a program on another node) finds a program's executable and interpreters,
// using the real krg-user-files helper.
import { chmodSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readFileCredentials } from '../../agent/platform/linux/proc/proc';
import { UserFiles } from '../../agent/platform/native/user-files';
import { resolveExecutables } from '../../agent/scheduling/remote-exec/executable';

describe('resolving the executables of a command', () => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'krg-unit-')));
  const file = (name: string, text: string, mode = 0o755): string => {
    writeFileSync(join(directory, name), text);
    chmodSync(join(directory, name), mode);
    return join(directory, name);
  };
  const files = new UserFiles(join(__dirname, '../../native/build'));
  afterAll(() => {
    files.close();
    rmSync(directory, { recursive: true });
  });
  const filesOfCommand = (command: string, path = directory): Promise<string[]> =>
    resolveExecutables(files, readFileCredentials(process.pid), { args: [command], path, cwd: directory });
  const named = (name: string): Promise<string[]> =>
    resolveExecutables(files, readFileCredentials(process.pid), {
      args: ['funny'],
      file: name,
      path: '/nowhere',
      cwd: directory,
    });

  test('finds a program by PATH or by path, and follows symlinks and interpreters', async () => {
    const shell = file('shell', '\x7fELF');
    const script = file('script', `#!${shell} -e\n`);
    const env = file('env', '\x7fELF');
    const second = file('second', `#!${env} script\n`);
    symlinkSync(script, join(directory, 'link'));
    expect(await filesOfCommand('shell')).toEqual([shell]);
    expect(await filesOfCommand('./link')).toEqual([script, shell]);
    // An explicit `file` takes precedence over argv[0].
    expect(await Promise.all(['shell', './link', 'none'].map(named))).toEqual([[shell], [script, shell], []]);
    expect(await filesOfCommand('second')).toEqual([second, env, script, shell]);
  });

  test('finds nothing for a non-executable command, and terminates on an interpreter loop', async () => {
    file('plain', 'text', 0o644);
    mkdirSync(join(directory, 'folder'));
    const loop = file('loop', `#!${directory}/loop\n`);
    for (const command of ['plain', 'folder', 'missing', ''])
      expect(await filesOfCommand(command)).toEqual([]);
    expect(await filesOfCommand('script', '/nonexistent')).toEqual([]);
    expect(new Set(await filesOfCommand('loop'))).toEqual(new Set([loop]));
  });
});
