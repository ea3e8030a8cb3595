// Checks that the files of a process tree are also available on the target node of a migration, either as the
// same shared file or as an identical copy. The source node calls identifyFiles(), and the target node passes
// the result to compareFiles(). Content fingerprints are cached until a file changes, so a repeated migration
// costs only one stat per file.
import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import type { FileIdentity, FileIdentity__Output } from '../../../proto';
import { refusal, RefusalError, type Refusal } from '../../../proto/errors';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { readMounts, rootOf, type Mount } from '../../platform/linux/proc/proc';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { networkFsIdentity } from '../sandbox/shared-mounts';
import { readBuildId } from './elf';
import { isSameMappedFile } from './overlays';
import { provenAccess, type TreeFile } from './tree-files';

const MAX_CACHED_FINGERPRINTS = 4096;
const PERMISSION_BITS = 0o7777;
const EXECUTE_BITS = 0o111;
// The mode bits that the owner of a directory needs, by the directory's use.
const OWNER_PERMISSIONS: ReadonlyMap<string, number> = new Map([
  ['directory', constants.S_IRUSR],
  ['cwd', constants.S_IRUSR | constants.S_IXUSR],
  ['open-cwd', constants.S_IRUSR | constants.S_IXUSR],
]);
const USES_WITHOUT_DESCRIPTOR = new Set(['mapped', 'executed', 'shared']);

const fingerprintCache = new Map<string, string>();

/** Stats each path. With `withHeader`, also reads the first bytes of each file. */
export type FileLookup = (
  names: readonly string[],
  withHeader?: boolean,
) => Promise<(FoundFile | undefined)[]>;

/** The kernel's boot ID and the mount table, which together identify a file system. */
interface MountView {
  readonly kernel: string;
  readonly mounts: ReadonlyMap<number, Mount>;
}

/** Reads the mount table of the process `reference`. */
async function readMountView(
  files: Pick<UserFiles, 'kernel'>,
  reference: number | 'self',
): Promise<MountView> {
  return { kernel: await files.kernel(), mounts: readMounts(reference) };
}

/**
 * Describes a process tree's files so that the target node can compare them with its own. Omits files that
 * the tree has closed since they were listed. Rejects if a file system does not respond.
 *
 * @param lookup resolves the `procPath` of each file
 * @param reference a process in the same mount namespace as the tree
 * @throws {RefusalError} if a working directory belongs to another mount namespace, or a mapped file does and
 *   its path leads to another file
 */
export async function identifyFiles(
  files: Pick<UserFiles, 'find' | 'kernel'>,
  lookup: FileLookup,
  reference: number | 'self',
  wanted: readonly TreeFile[],
): Promise<FileIdentity[]> {
  if (wanted.length === 0) return [];
  const found = await lookup(wanted.map(({ procPath }) => procPath));
  const mountView = await readMountView(files, reference);
  const existing = wanted.flatMap((file, index) => {
    const stat = found[index];
    if (stat === undefined || (stat.path !== file.path && stat.inode !== file.inode)) return [];
    const access = provenAccess(file, stat, mountView.mounts.get(stat.mountId)?.device);
    return [{ ...file, stat, access }];
  });
  // A user chooses the path of such a directory, which root would then look up and open.
  const foreign = existing.find(
    ({ use, stat }) => isWorkingDirectory(use) && !mountView.mounts.has(stat.mountId),
  );
  if (foreign !== undefined)
    throw new RefusalError(refusal('directory-from-other-mount-namespace', { path: foreign.path }));
  await verifyMappedPaths(
    files,
    reference,
    existing.filter(({ mapping, stat }) => mapping !== undefined && !mountView.mounts.has(stat.mountId)),
  );
  const isCompared = ({ use, stat }: (typeof existing)[number]): boolean =>
    isRegular(stat.mode) && !isWritten(use);
  const content = await readFingerprints(existing.filter(isCompared), lookup);
  const remaining = existing.filter((file) => !isCompared(file) || content.has(file.procPath));
  return remaining.map(({ path, use, access, procPath, stat }) => ({
    path,
    use,
    access,
    sizeBytes: stat.sizeBytes,
    mode: stat.mode,
    uid: stat.uid,
    gid: stat.gid,
    inode: inodeOf(stat, mountView),
    uniqueId: stat.uniqueId ?? '',
    fileSystem: fileSystemOf(stat, mountView),
    contentId: content.get(procPath) ?? '',
  }));
}

type ForeignMapping = Pick<TreeFile, 'path' | 'use'> & { readonly stat: FoundFile };

// Any user can give a file any path in another mount namespace, and pass the file to the tree. Only the device proves
// that the path leads to the mapped file, because a user's FUSE server can report any other attribute. A library on a
// nested overlay has another device than its path, so the tree may migrate with such a read-only mapping of a
// world-readable file.
async function verifyMappedPaths(
  files: Pick<UserFiles, 'find'>,
  reference: number | 'self',
  foreign: readonly ForeignMapping[],
): Promise<void> {
  const paths = foreign.map(({ path }) => path);
  const named = paths.length === 0 ? [] : await files.find('root', rootOf(reference), paths);
  for (const [index, { path, use, stat }] of foreign.entries()) {
    const isProven = stat.dev === named[index]?.dev;
    const mayBeLibrary = use === 'mapped' && (stat.mode & constants.S_IROTH) !== 0;
    if (!isSameMappedFile(stat, named[index]) || !(isProven || mayBeLibrary))
      throw new RefusalError(refusal('mapping-from-other-mount-namespace', { path }));
  }
}

/** The result of comparing an incoming tree's files with this node's files. */
export interface FileComparison {
  /** Why this node's files are unsuitable; undefined if all files match. */
  readonly reason: Refusal | undefined;
  readonly rootOpened: readonly RootOpenedFile[];
}

/**
 * One of the tree's files as found on this node. `isRestricted` means that the tree's user may not open the
 * file; `stat` then comes from a lookup as root.
 */
interface LookedUpFile {
  readonly file: FileIdentity__Output;
  readonly stat: FoundFile | undefined;
  readonly isRestricted: boolean;
}

/**
 * Compares this node's files with the files of an incoming tree. The result also lists the files that root
 * must open on the user's behalf. Rejects if a file system does not respond.
 *
 * @param reference a process in the mount namespace that the tree will have
 * @param user the credentials for the lookups
 */
export async function compareFiles(
  files: UserFiles,
  reference: number | 'self',
  user: FileUser | 'root',
  wanted: readonly FileIdentity__Output[],
): Promise<FileComparison> {
  const found = await findAll(files, rootOf(reference), user, wanted);
  const mountView = await readMountView(files, reference);
  const copies: { procPath: string; stat: FoundFile; file: FileIdentity__Output }[] = [];
  const rootOpened: RootOpenedFile[] = [];
  for (const entry of found) {
    const { file, stat, isRestricted } = entry;
    const reason = mismatchReason(entry, mountView, user);
    if (reason !== undefined || stat === undefined) return { reason, rootOpened: [] };
    const { dev, uniqueId = '', sizeBytes } = stat;
    if (isRestricted)
      rootOpened.push({
        path: file.path,
        use: file.use,
        access: file.access,
        dev,
        uniqueId,
        sizeBytes,
      });
    else if (isRegular(stat.mode) && !isSame(file, stat, mountView))
      copies.push({ procPath: file.path, stat, file });
  }
  const content = await readFingerprints(copies, (names, withHeader) =>
    files.find(user, rootOf(reference), names, withHeader),
  );
  const differing = copies.find(({ procPath, file }) => content.get(procPath) !== file.contentId);
  return { reason: differing && differentFileRefusal(differing.file), rootOpened };
}

/**
 * Returns the first of these local files that `user` may not open. Ignores any other change
 * since the files were identified. Rejects if a file system does not respond.
 */
export async function findRestrictedFile(
  files: UserFiles,
  user: FileUser | 'root',
  wanted: readonly FileIdentity__Output[],
): Promise<FileIdentity__Output | undefined> {
  const found = await findAll(files, rootOf('self'), user, wanted);
  return found.find(({ isRestricted, stat }) => isRestricted && stat !== undefined)?.file;
}

async function findAll(
  files: UserFiles,
  root: string,
  user: FileUser | 'root',
  wanted: readonly FileIdentity__Output[],
): Promise<LookedUpFile[]> {
  const byUser = await files.find(
    user,
    root,
    wanted.map(({ path }) => path),
  );
  const restricted = wanted.filter((file, index) => user !== 'root' && !mayOpen(file, byUser[index], user));
  const byRoot = await files.findForRoot(
    root,
    restricted.map(({ path }) => path),
  );
  const rootStats = new Map(restricted.map((file, index) => [file, byRoot[index]]));
  return wanted.map((file, index) => {
    const isRestricted = rootStats.has(file);
    return { file, isRestricted, stat: isRestricted ? rootStats.get(file) : byUser[index] };
  });
}

// Returns a mismatch that can be detected without reading the file's contents.
function mismatchReason(
  { file, stat, isRestricted }: LookedUpFile,
  mountView: MountView,
  user: FileUser | 'root',
): Refusal | undefined {
  if (stat === undefined) return refusal('file-missing', { file: describeFile(file) });
  const needsRootOpen = isRestricted && user !== 'root';
  const reason =
    metadataMismatchReason(file, stat) ??
    (needsRootOpen ? restrictedFileReason(file, stat, mountView, user) : undefined);
  if (reason !== undefined || isRestricted || !isRegular(stat.mode) || isSame(file, stat, mountView))
    return reason;
  return isWritten(file.use) || stat.sizeBytes !== file.sizeBytes ? differentFileRefusal(file) : undefined;
}

// CRIU requires identical permission bits. The owner must match too, because the owner determines who can
// read and change the file.
function metadataMismatchReason(file: FileIdentity__Output, stat: FoundFile): Refusal | undefined {
  const name = describeFile(file);
  if ((stat.mode & constants.S_IFMT) !== (file.mode & constants.S_IFMT))
    return refusal('file-type-differs', { file: name });
  if (stat.uid !== file.uid || stat.gid !== file.gid)
    return refusal('file-owner-differs', {
      file: name,
      uid: stat.uid,
      gid: stat.gid,
      expectedUid: file.uid,
      expectedGid: file.gid,
    });
  return stat.mode === file.mode
    ? undefined
    : refusal('file-mode-differs', { file: name, mode: octal(stat.mode), expectedMode: octal(file.mode) });
}

/**
 * Returns whether a CRIU that runs as `user` can open the file that the user's lookup has found. The owner of a
 * regular file counts as having access, because krg widens the mode temporarily. CRIU opens a directory for
 * reading, even a working directory. Executing a file does not require read permission.
 */
export function mayOpen(
  { use }: Pick<FileIdentity__Output, 'use'>,
  stat: FoundFile | undefined,
  user: FileUser,
): boolean {
  if (stat === undefined) return false;
  if (user.uid === stat.uid) {
    const needed = OWNER_PERMISSIONS.get(use) ?? 0;
    return (stat.mode & needed) === needed;
  }
  return isWritten(use) ? stat.mayWrite : stat.mayRead || (use === 'executed' && stat.isExecutable);
}

// Returns why root must not open this file on behalf of a user who lacks access. For example, CRIU would let
// the user read an execute-only file.
function restrictedFileReason(
  file: FileIdentity__Output,
  stat: FoundFile,
  mountView: MountView,
  user: FileUser,
): Refusal | undefined {
  if (file.use === 'mapped' && (file.mode & EXECUTE_BITS) !== 0)
    return refusal('file-not-readable', { file: describeFile(file) });
  // Root never opens an executable or a shared mapping's file for the user. Both are refused, because CRIU
  // would open the file for reading.
  const isOpened = file.use !== 'executed' && file.use !== 'shared';
  if (!isOpened || !(isWritten(file.use) ? stat.mayWrite : stat.mayRead)) return restrictedFileRefusal(file);
  const isSameFile =
    fileSystemOf(stat, mountView) === file.fileSystem &&
    stat.inode === file.inode &&
    stat.uniqueId === file.uniqueId;
  if (isSameFile) return undefined;
  if (file.use !== 'cwd') return differentFileRefusal(file);
  // A user without any permission on the directory can only have it as the working directory, which is
  // harmless.
  return hasAnyPermission(user, stat) ? restrictedFileRefusal(file) : undefined;
}

// Checks only the file's own mode bits, and not whether the user can traverse the path to the file.
function hasAnyPermission({ uid, gid, groups }: FileUser, stat: FoundFile): boolean {
  const isInGroup = stat.gid === gid || groups.includes(stat.gid);
  return (stat.mode & (stat.uid === uid ? 0o700 : isInGroup ? 0o070 : 0o007)) !== 0;
}

/** Builds the refusal for a target node on which the user may not open the file. */
export function restrictedFileRefusal(file: Pick<FileIdentity__Output, 'path' | 'use'>): Refusal {
  return refusal('file-access-denied', { file: describeFile(file) });
}

// Returns whether the file counts as the source's own file, so that the contents need no comparison. The file
// system and the inode must match; an unknown inode (0) is accepted only for a written file. The contents of
// a mapped file are always compared, because the process already depends on every byte.
function isSame(file: FileIdentity__Output, stat: FoundFile, mountView: MountView): boolean {
  const inode = inodeOf(stat, mountView);
  if (fileSystemOf(stat, mountView) !== file.fileSystem || inode !== file.inode) return false;
  // A file may grow while being read, so the same inode is accepted without comparing sizes.
  return isWritten(file.use) || (file.use === 'read' && inode !== 0);
}

/**
 * Returns a cluster-wide identifier of the file's file system. Local file systems on two machines are never
 * the same, even with equal device numbers, because machines are often cloned. Nodes that run on one kernel
 * do share their devices.
 */
function fileSystemOf({ mountId, dev }: FoundFile, { mounts, kernel }: MountView): string {
  const mount = mounts.get(mountId);
  return (mount && networkFsIdentity(mount)) ?? `${kernel} ${dev}`;
}

// Returns 0 (unknown) on FUSE, where each mount may invent its own inode numbers.
function inodeOf({ mountId, inode }: FoundFile, { mounts }: MountView): number {
  return mounts.get(mountId)?.type.startsWith('fuse') === true ? 0 : inode;
}

// Returns the content fingerprints by `procPath`. Omits files that have disappeared or been replaced.
async function readFingerprints(
  wanted: readonly { readonly procPath: string; readonly stat: FoundFile }[],
  lookup: FileLookup,
): Promise<Map<string, string>> {
  const found = new Map(
    wanted.map(({ procPath, stat }) => [procPath, fingerprintCache.get(cacheKeyOf(stat))]),
  );
  const uncached = wanted.filter(({ procPath }) => found.get(procPath) === undefined);
  const read = await lookup(
    uncached.map(({ procPath }) => procPath),
    true,
  );
  if (fingerprintCache.size + uncached.length > MAX_CACHED_FINGERPRINTS) fingerprintCache.clear();
  const timeSlice = new TimeSlice();
  for (const [index, { procPath, stat }] of uncached.entries()) {
    await timeSlice.yieldIfExpired();
    const current = read[index];
    if (current === undefined || current.dev !== stat.dev || current.inode !== stat.inode) continue;
    const content = fingerprintOf(current.head);
    found.set(procPath, content);
    fingerprintCache.set(cacheKeyOf(current), content);
  }
  return new Map([...found].flatMap(([at, content]) => (content === undefined ? [] : [[at, content]])));
}

// The key includes `mayRead`, because a lookup without read permission returns no contents.
function cacheKeyOf({ dev, inode, changed, sizeBytes, mayRead }: FoundFile): string {
  return `${dev}:${inode}:${changed}:${sizeBytes}:${mayRead}`;
}

// A linked binary has its build ID in the first few KiB. Other files are assumed to differ within those bytes
// if they differ at all.
function fingerprintOf(header: Buffer): string {
  const id = readBuildId(header);
  return id === undefined ? `head ${createHash('sha256').update(header).digest('hex')}` : `build-id ${id}`;
}

function isWorkingDirectory(use: string): boolean {
  return use === 'cwd' || use === 'open-cwd';
}

function isRegular(mode: number): boolean {
  return (mode & constants.S_IFMT) === constants.S_IFREG;
}

/**
 * Returns whether `use` (a `FileUse`, see tree-files.ts) writes to the file, so that a copy on the target
 * node is not enough.
 */
export function isWritten(use: string): boolean {
  return use === 'written' || use === 'appended' || use === 'shared';
}

function differentFileRefusal(file: FileIdentity__Output): Refusal {
  return refusal('file-differs', { file: describeFile(file) });
}

/** Describes a process's file for a refusal message, as in "the open file /tmp/x". */
export function describeFile({ path, use }: Pick<FileIdentity__Output, 'path' | 'use'>): string {
  if (isWorkingDirectory(use)) return `the working directory ${path}`;
  return `the ${USES_WITHOUT_DESCRIPTOR.has(use) ? '' : 'open '}${use === 'directory' ? 'directory' : 'file'} ${path}`;
}

function octal(mode: number): string {
  return (mode & PERMISSION_BITS).toString(8);
}
