// Keeps a restore from stored images (a checkpoint or a suspension) away from other users' files. CRIU reopens
// files by path, and any user can take over a path that has vanished from a directory such as /tmp. The home node
// therefore records which paths belong to third users (neither root nor the tree's user) while the tree is frozen,
// and accepts no other such path later.
//
// The check precedes the restore, but its result lasts. Each directory is looked up before its entries, links are
// not followed, and a free name that a third user could take is refused. A path can thus change afterwards only
// through a user who may replace the existing entries of an accepted directory.
import { constants, existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { refusal, RefusalError, type Refusal } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { reopenedPaths } from '../../platform/criu/images';
import { idsOf, type FileUser } from '../../platform/linux/proc/credentials';
import type { FoundFile } from '../../platform/native/user-files';
import { splitIntoBatches } from './open-file-backups';

type Dependencies = Pick<AgentContext, 'files'>;
type Entry = Pick<FoundFile, 'uid' | 'mode'>;

/** The paths that belong to third users, each with its owner's UID. */
export type PathOwners = readonly (readonly [string, number])[];

const OWNERS_FILE = 'tree/owners.json'; // a subdirectory is neither sent to another node nor received from one
const KERNEL_PATH = /^\/(proc|sys|dev\/pts)\//;
const PATH_MAX = 4096;
// The limits include the ancestors, of which a single path can have 2,000.
const MAX_PATHS = 1 << 16;
const MAX_TOTAL_LENGTH = 8 << 20;

/**
 * Finds the third users who own any of `paths` or their ancestors. Call while the tree is frozen, because a running
 * tree may remove a path and so leave the name to anybody. Rejects if a file system does not respond.
 */
export async function findPathOwners(
  agent: Dependencies,
  user: FileUser | 'root',
  paths: readonly string[],
): Promise<PathOwners> {
  return [...(await lookUpFromRoot(agent, user, paths))].flatMap(([path, entry]) =>
    entry !== undefined && isThirdUser(entry.uid, user) ? [[path, entry.uid] as const] : [],
  );
}

/** Stores the result of `findPathOwners` with the images in `directory`. */
export async function storePathOwners(directory: string, owners: PathOwners = []): Promise<void> {
  if (owners.length === 0) return;
  const file = join(directory, OWNERS_FILE);
  await mkdir(dirname(file), { recursive: true, mode: 0o700 });
  await writeFile(file, JSON.stringify(owners), { mode: 0o600 });
}

/**
 * Checks the paths that a restore of the images in `directory` reopens. Without stored owners, no path may belong to
 * a third user. Rejects if a file system does not respond.
 *
 * @param scope 'parents' checks only the directories above the files, before missing files are recreated there
 * @returns a refusal if a third user has taken a path over, or could still do so
 */
export async function checkPathOwners(
  agent: Dependencies,
  directory: string,
  user: FileUser | 'root',
  scope: 'all' | 'parents' = 'all',
): Promise<Refusal | undefined> {
  const file = join(directory, OWNERS_FILE);
  const owners = new Map(existsSync(file) ? (JSON.parse(await readFile(file, 'utf8')) as PathOwners) : []);
  const paths = reopenedPaths(directory).map((path) => (scope === 'all' ? path : dirname(path)));
  const entries = await lookUpFromRoot(agent, user, paths);
  const missing: string[] = [];
  for (const [path, entry] of entries) {
    if (entry !== undefined && isThirdUser(entry.uid, user) && entry.uid !== owners.get(path))
      return refusal('path-taken-over', { path, uid: entry.uid });
    if (entry === undefined && isWritableByOthers(entries.get(dirname(path)), user)) missing.push(path);
  }
  // The user's CRIU opens nothing in a directory that the user may not search. Root opens such files, by identity.
  for (const { batch } of splitIntoBatches(missing)) {
    const parents = batch.map((path) => `${dirname(path)}/.`);
    const searched = await agent.files.findEntries(user, parents);
    const path = batch.find((_, index) => searched[index] !== undefined);
    if (path !== undefined) return refusal('path-vanished', { path });
  }
  return undefined;
}

/** Runs `checkPathOwners`, and throws its refusal as a `RefusalError`. */
export async function assertPathOwners(...args: Parameters<typeof checkPathOwners>): Promise<void> {
  const reason = await checkPathOwners(...args);
  if (reason !== undefined) throw new RefusalError(reason);
}

function isThirdUser(uid: number, user: FileUser | 'root'): boolean {
  return uid !== 0 && uid !== idsOf(user).uid;
}

// With an ACL, the group's bits are the upper bound for all named users and groups.
function isWritableByOthers(directory: Entry | undefined, user: FileUser | 'root'): boolean {
  if (directory === undefined) return false;
  return isThirdUser(directory.uid, user) || (directory.mode & (constants.S_IWGRP | constants.S_IWOTH)) !== 0;
}

async function lookUpFromRoot(
  { files }: Dependencies,
  user: FileUser | 'root',
  paths: readonly string[],
): Promise<Map<string, Entry | undefined>> {
  const entries = new Map<string, Entry | undefined>();
  for (const { batch } of splitIntoBatches(withAncestors(paths))) {
    const found = (await files.findEntries(user, batch)).map(
      (file) => file && { uid: file.uid, mode: file.mode },
    );
    for (const [index, path] of batch.entries()) entries.set(path, found[index]);
  }
  return entries;
}

function canBeTakenOver(path: string): boolean {
  return path.startsWith('/') && path.length <= PATH_MAX && !KERNEL_PATH.test(path);
}

// Lists every directory before its entries.
function withAncestors(paths: readonly string[]): string[] {
  const all = new Set<string>();
  let totalLength = 0;
  for (const path of paths.filter(canBeTakenOver))
    for (let at = path; !all.has(at); at = dirname(at)) {
      totalLength += at.length;
      if (all.add(at).size > MAX_PATHS || totalLength > MAX_TOTAL_LENGTH)
        throw new RefusalError(refusal('too-much-to-inspect'));
    }
  return [...all].sort((a, b) => a.length - b.length);
}
