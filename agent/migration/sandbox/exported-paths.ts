// Decides which of the home node's files a restricted file server exports, and which of those files the
// sandbox may write. native/homefs/home/exports.h describes how the kernel enforces the list. No I/O.
import { refusal, RefusalError } from '../../../proto/errors';
import type { Export } from '../../platform/wire/control';

/** A file or directory that a restricted sandbox can reach. */
export type ExportedPath = Export;

/** A file that a process tree uses. `use` is a `FileUse` (../preflight/tree-files.ts). */
export interface UsedFile {
  readonly path?: string;
  readonly use?: string;
  /** The inode number on the home node, or 0 if unknown. No other file at `path` is exported. */
  readonly inode?: number;
  /** Whether another user may have forged `path`. Such a file is not exported. */
  readonly isUnproven?: boolean;
}

// Only the tree's own entries appear in these directories; see native/homefs/home/temp-broker.h.
const TEMP_DIRECTORIES = ['/tmp', '/var/tmp', '/dev/shm'];
// The list is part of the tree's home record, which the agent keeps in its heap and rewrites on its main thread.
const MAX_LIST_BYTES = 1 << 20;
const WRITING_USES = new Set(['cwd', 'open-cwd', 'written', 'appended', 'shared']);

/**
 * Returns the exports to request for a process tree. Ancestors come first, so that a file in an exported
 * directory needs no mount of its own, and a read-only directory hides no writable export.
 *
 * @param inherited the exports of the tree's previous restricted sandbox. An untrusted node has controlled such
 *   a tree, so the tree's `files` do not count, and each path must still lead to the same inode.
 * @throws {RefusalError} if the tree's files need more than 1 MiB in a record
 */
export function requestedExports(
  publicDirectories: readonly string[],
  files: readonly UsedFile[],
  inherited: readonly ExportedPath[] | undefined,
): ExportedPath[] {
  const request = (access: ExportedPath['access'], paths: readonly string[]): ExportedPath[] =>
    paths.map((path) => ({ path, access }));
  const own = inherited ?? exportsOf(files);
  return mergeExports(
    request('READ_ONLY', publicDirectories),
    ancestorsFirst([...request('PATH_ONLY', TEMP_DIRECTORIES), ...own]),
  );
}

function exportsOf(files: readonly UsedFile[]): ExportedPath[] {
  const exports = mergeExports(
    files.flatMap(({ path, use = '', inode, isUnproven = false }) =>
      path === undefined || isUnproven ? [] : { path, access: accessFor(use), ...inodeField(inode) },
    ),
    [],
  );
  let bytes = 0;
  if (exports.some((item) => (bytes += Buffer.byteLength(JSON.stringify(item))) > MAX_LIST_BYTES))
    throw new RefusalError(
      refusal('export-list-too-large', { count: exports.length, limit: MAX_LIST_BYTES }),
    );
  return exports;
}

// A number above 2^53 has lost its low bits, and cannot be compared.
function inodeField(inode = 0): Pick<ExportedPath, 'inode'> {
  return inode !== 0 && Number.isSafeInteger(inode) ? { inode: String(inode) } : {};
}

function accessFor(use: string): ExportedPath['access'] {
  if (WRITING_USES.has(use)) return 'WRITABLE';
  return use === 'directory' ? 'READABLE' : 'READ_ONLY';
}

function ancestorsFirst(exports: readonly ExportedPath[]): ExportedPath[] {
  return exports.toSorted((left, right) => left.path.length - right.path.length);
}

/** Concatenates two lists of exports, without duplicates. */
export function mergeExports(
  first: readonly ExportedPath[],
  second: readonly ExportedPath[],
): ExportedPath[] {
  return [
    ...new Map(
      [...first, ...second].map((item) => [`${item.access}:${item.inode}:${item.path}`, item]),
    ).values(),
  ];
}

/**
 * Returns a predicate for whether a writable export covers a path, which must contain no symbolic links. An
 * untrusted node chooses the number of exports, by creating temporary files, so the predicate scans no list.
 */
export function createExportCheck(exportedPaths: readonly ExportedPath[]): (path: string) => boolean {
  const writable = new Set(
    exportedPaths.filter(({ access }) => access === 'WRITABLE').map(({ path }) => path),
  );
  const depths = [...new Set(Array.from(writable, (path) => path.split('/').length))];
  return (path) => depths.some((depth) => writable.has(path.split('/', depth).join('/')));
}
