// Resolves a command to the files that `execve` would load: the executable and its chain of `#!`
// interpreters. Remote exec uses the list to check that the files exist. All lookups use the credentials of
// the user who runs the command.
import { join, resolve } from 'node:path';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import type { ProgramSpec } from './program';

const FIRST_LINE_BYTES = 256; // the kernel's BINPRM_BUF_SIZE
const MAX_INTERPRETERS = 4; // ends a cycle of interpreters; the kernel also limits the nesting
// A user chooses the command, the PATH and the working directory, and the search multiplies their sizes.
const PATH_MAX = 4096;
const MAX_PATH_ENTRIES = 512;

type SearchContext = Pick<ProgramSpec, 'path' | 'cwd'>;

/**
 * Returns the real paths of the command and its interpreters, or an empty list if the command does not exist
 * on this node. Rejects if a file system does not respond.
 */
export async function resolveExecutables(
  files: UserFiles,
  user: FileUser,
  program: SearchContext & Pick<ProgramSpec, 'args'> & Partial<Pick<ProgramSpec, 'file'>>,
): Promise<string[]> {
  const find = async (command: string): Promise<string | undefined> =>
    (await files.find(user, '/', candidatePaths(command, program))).find((file) => file?.isExecutable)?.path;
  const found: string[] = [];
  const { file, args } = program;
  let next = await find(file === undefined ? (args[0] ?? '') : file.includes('/') ? file : `./${file}`);
  while (next !== undefined && found.length <= MAX_INTERPRETERS) {
    found.push(next);
    const [interpreter = '', argument = ''] = parseShebang((await files.find(user, '/', [next], true))[0]);
    next = await find(interpreter);
    if (next !== undefined && /\/env$/.test(interpreter)) {
      found.push(next);
      next = await find(argument); // env(1) searches PATH for its argument
    }
  }
  return found;
}

function candidatePaths(command: string, { path, cwd }: SearchContext): string[] {
  if (command === '' || command.length >= PATH_MAX || cwd.length >= PATH_MAX) return [];
  if (command.includes('/')) return [resolve(cwd, command)];
  return path
    .split(':', MAX_PATH_ENTRIES)
    .filter(
      (directory) =>
        (directory.startsWith('/') ? 0 : cwd.length) + directory.length + command.length < PATH_MAX,
    )
    .map((directory) => join(resolve(cwd, directory), command));
}

function parseShebang(file: FoundFile | undefined): string[] {
  const line = file?.head.toString('latin1', 0, FIRST_LINE_BYTES).split('\n')[0] ?? '';
  return line.startsWith('#!') ? line.slice(2).trim().split(/\s+/) : [];
}
