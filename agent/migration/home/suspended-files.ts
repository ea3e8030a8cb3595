// Verifies that a suspended process tree would resume with the same files. CRIU reopens files by path, and a
// suspension lasts long enough for another program to replace a file. Runs on the home node.
import { constants } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { AgentContext } from '../../context';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { FoundFile } from '../../platform/native/user-files';

type Dependencies = Pick<AgentContext, 'files'>;

interface UsedFile {
  readonly path: string;
  /** A `FileUse` from preflight/tree-files.ts. */
  readonly use: string;
}

const IDENTITIES_FILE = 'tree/files.json'; // next to the manifest, and therefore not sent as an image
const EXECUTE_BITS = 0o111;

/** Stores the identities of `files` with the images in `directory`. Looks up the files as `user`. */
export async function recordFileIdentities(
  agent: Dependencies,
  directory: string,
  user: FileUser | 'root',
  files: readonly UsedFile[],
): Promise<void> {
  const identities = await identify(agent, user, files);
  const entries = files.map(({ path, use }, index) => ({ path, use, identity: identities[index] }));
  await writeFile(join(directory, IDENTITIES_FILE), JSON.stringify(entries), { mode: 0o600 });
}

/** Returns the path of a file that was replaced or deleted since `recordFileIdentities`, if there is one. */
export async function findReplacedFile(
  agent: Dependencies,
  directory: string,
  user: FileUser | 'root',
): Promise<string | undefined> {
  const text = await readFile(join(directory, IDENTITIES_FILE), 'utf8');
  const entries = JSON.parse(text) as (UsedFile & { readonly identity: string })[];
  const identities = await identify(agent, user, entries);
  return entries.find(({ identity }, index) => identity !== identities[index])?.path;
}

async function identify(
  agent: Dependencies,
  user: FileUser | 'root',
  files: readonly UsedFile[],
): Promise<string[]> {
  const found = await agent.files.find(
    user,
    '/',
    files.map(({ path }) => path),
  );
  return files.map(({ use }, index) => identityOf(found[index], use));
}

// File systems reuse inode numbers immediately, so the birth time counts too. The kernel protects a program
// against writes only while the program runs.
function identityOf(file: FoundFile | undefined, use: string): string {
  if (file === undefined) return '';
  const { dev, inode, created, changed, mode } = file;
  const isProgram =
    use === 'mapped' && (mode & constants.S_IFMT) === constants.S_IFREG && (mode & EXECUTE_BITS) !== 0;
  return [dev, inode, created, isProgram ? changed : ''].join(' ');
}
