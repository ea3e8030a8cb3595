// Detects files that are replaced during a migration or a remote exec. The target opens a program's files by
// path, so `mv NEW OLD` after the listing would give the program another file. The frozen source, or the waiting
// krgrun, still holds the original files. The home node therefore has the files checked after the target has
// opened them, and before the commit. The next attempt sees the original as a deleted or renamed file.
import { refusal, type Refusal } from '../../../proto/errors';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { escapeNewlines, type TreeFile } from './tree-files';

const MAX_HELD_FILES = 1024; // bounds the size of the manifest

type HeldFile = Pick<TreeFile, 'path' | 'procPath'>;

/** An entry of `TransferManifest.held_files`. */
export type HeldIdentity = Pick<FoundFile, 'path' | 'inode'>;

/** Returns a refusal if a file has been replaced. Rejects if a file system does not respond. */
export type ReplacedFileCheck = () => Promise<Refusal | undefined>;

export interface PreparedFileCheck {
  readonly check: ReplacedFileCheck;
  /** The input for the target's `findsSameFiles`. Empty unless all identities are known. */
  readonly identities: Promise<readonly HeldIdentity[]>;
}

/**
 * Checks files of this node's own file systems. The link in /proc shows every rename and deletion of the file and
 * of its ancestors, even if the user may not look up the path.
 */
export async function movedFileReason(
  files: Pick<UserFiles, 'follow'>,
  held: readonly HeldFile[],
): Promise<Refusal | undefined> {
  const found = await files.follow(held.map(({ procPath }) => procPath));
  return firstMismatch(held, found, (now, { path }) => escapeNewlines(now.path) !== escapeNewlines(path));
}

/** Looks up a tree's files on homefs through their links in /proc. homefs answers only the tree's user. */
export function followHeldFiles(
  files: Pick<UserFiles, 'follow' | 'followFor'>,
  user: FileUser | 'root',
  held: readonly HeldFile[],
): Promise<(FoundFile | undefined)[]> {
  const procPaths = held.map(({ procPath }) => procPath);
  return user === 'root' ? files.follow(procPaths) : files.followFor(user, procPaths);
}

/**
 * Prepares the checks of a frozen tree's files on homefs. The links in /proc do not follow a rename on the home
 * node, so the checks look up each path again. The caller must pass a file barrier before `check`.
 *
 * @param root the root directory of the tree's sandbox
 */
export function prepareHomefsCheck(
  files: Pick<UserFiles, 'find' | 'follow' | 'followFor'>,
  user: FileUser | 'root',
  root: string,
  held: readonly HeldFile[],
): PreparedFileCheck {
  const identifying = followHeldFiles(files, user, held);
  const check = async (): Promise<Refusal | undefined> => {
    const originals = await identifying;
    const paths = held.map(({ path }) => path);
    // A failed lookup is no mismatch, because this node's kernel keeps the old path of a file renamed at home.
    return firstMismatch(held, await files.find(user, root, paths), (now, _file, index) => {
      const { dev, inode } = originals[index] ?? now;
      return dev !== now.dev || inode !== now.inode;
    });
  };
  const identities = identifying.then(
    (originals) =>
      held.length > MAX_HELD_FILES || originals.includes(undefined)
        ? []
        : held.map(({ path }, index) => ({ path, inode: originals[index]?.inode ?? 0 })),
    () => [], // `check` reports the error
  );
  return { check, identities };
}

/**
 * Returns true if, after a restore, each path leads to the inode that the source holds. homefs shows the home
 * node's inode numbers, so the numbers are comparable. Never rejects.
 *
 * False does not prove a replacement, because some files differ between sandboxes, such as those in /run. The
 * source's check then decides, at the cost of a barrier and a round trip.
 */
export async function findsSameFiles(
  files: Pick<UserFiles, 'find'>,
  user: FileUser | 'root',
  root: string,
  held: readonly HeldIdentity[],
): Promise<boolean> {
  const paths = held.map(({ path }) => path);
  const found = await files.find(user, root, paths).catch(() => []);
  return held.length > 0 && held.every(({ inode }, index) => found[index]?.inode === inode);
}

function firstMismatch(
  held: readonly HeldFile[],
  found: readonly (FoundFile | undefined)[],
  differs: (now: FoundFile, file: HeldFile, index: number) => boolean,
): Refusal | undefined {
  const replaced = held.find(
    (file, index) => found[index] !== undefined && differs(found[index], file, index),
  );
  return replaced && refusal('file-just-replaced', { path: replaced.path });
}
