// Whether a path is the same file on two nodes, shared or a copy. Contents are remembered while a file does
// not change, so that moving often costs a look each.
import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import type { FileIdentity, FileIdentity__Output } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import { readMounts, rootOf, type Mount } from '../../platform/linux/proc/proc';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { networkFsIdentity } from '../sandbox/shared-mounts';
import { readBuildId } from './elf';
import type { TreeFile } from './tree-files';

const MAX_CACHED_FINGERPRINTS = 4096;
const PERMISSION_BITS = 0o7777;
const EXECUTE_BITS = 0o111;
const USES_WITHOUT_DESCRIPTOR = new Set(['mapped', 'executed', 'shared']);

const fingerprintCache = new Map<string, string>();

/** Asks what is there under names; `withBeginning`: and how it begins. */
export type FileLookup = (
  names: readonly string[],
  withHeader?: boolean,
) => Promise<(FoundFile | undefined)[]>;

/** What tells one file system from another. */
interface MountView {
  readonly kernel: string;
  readonly mounts: ReadonlyMap<number, Mount>;
}

async function readMountView(
  files: Pick<UserFiles, 'kernel'>,
  reference: number | 'self',
): Promise<MountView> {
  return { kernel: await files.kernel(), mounts: readMounts(reference) };
}

/**
 * What the target needs to know its own files by. `look` finds what `at` says of each. `reference`: a process
 * that sees the mounts that the unit sees. What has been closed meanwhile is left out. Rejects when a file
 * system does not answer.
 */
export async function identifyFiles(
  files: Pick<UserFiles, 'kernel'>,
  lookup: FileLookup,
  reference: number | 'self',
  wanted: readonly TreeFile[],
): Promise<FileIdentity[]> {
  const found = await lookup(wanted.map(({ procPath }) => procPath));
  const mountView = await readMountView(files, reference);
  const existing = wanted.flatMap((file, index) => {
    const stat = found[index];
    const isSameAsListed = stat !== undefined && (stat.path === file.path || stat.inode === file.inode);
    return isSameAsListed ? [{ ...file, stat }] : [];
  });
  const isCompared = ({ use, stat }: (typeof existing)[number]): boolean =>
    isRegular(stat.mode) && !isWritten(use);
  const content = await readFingerprints(existing.filter(isCompared), lookup);
  const remaining = existing.filter((file) => !isCompared(file) || content.has(file.procPath));
  return remaining.map(({ path, use, procPath, stat }) => ({
    path,
    use,
    sizeBytes: stat.sizeBytes,
    mode: stat.mode,
    uid: stat.uid,
    gid: stat.gid,
    inode: inodeOf(stat, mountView),
    fileSystem: fileSystemOf(stat, mountView),
    contentId: content.get(procPath) ?? '',
  }));
}

/** How a unit that is to come finds its files here. */
export interface FileComparison {
  /** Why they will not do; undefined when they are the same. */
  readonly reason: Refusal | undefined;
  readonly rootOpened: readonly RootOpenedFile[];
}

/** One of them; `isClosed`: its user may not open it, and `there` is what root finds. */
interface LookedUpFile {
  readonly file: FileIdentity__Output;
  readonly stat: FoundFile | undefined;
  readonly isRestricted: boolean;
}

/**
 * Compares this node's files with those of a unit that is to come, as its user finds them (null: root).
 * `reference`: a process that sees the mounts that the unit will see. Rejects when a file system does not answer.
 */
export async function compareFiles(
  files: UserFiles,
  reference: number | 'self',
  user: FileUser | null,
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
    const { dev, inode, mode, uid, gid, sizeBytes } = stat;
    if (isRestricted)
      rootOpened.push({ path: file.path, use: file.use, dev, inode, mode, uid, gid, sizeBytes });
    else if (isRegular(stat.mode) && !isSame(file, stat, mountView))
      copies.push({ procPath: file.path, stat, file });
  }
  const content = await readFingerprints(copies, (names, withHeader) =>
    files.find(user, rootOf(reference), names, withHeader),
  );
  const differing = copies.find(({ procPath, file }) => content.get(procPath) !== file.contentId);
  return { reason: differing && differentFileMessage(differing.file), rootOpened };
}

/**
 * The first of these files of this node that their user (null: root) may not open. What has changed since they were
 * identified does not matter. Rejects when a file system does not answer.
 */
export async function findRestrictedFile(
  files: UserFiles,
  user: FileUser | null,
  wanted: readonly FileIdentity__Output[],
): Promise<FileIdentity__Output | undefined> {
  const found = await findAll(files, rootOf('self'), user, wanted);
  return found.find(({ isRestricted, stat }) => isRestricted && stat !== undefined)?.file;
}

async function findAll(
  files: UserFiles,
  root: string,
  user: FileUser | null,
  wanted: readonly FileIdentity__Output[],
): Promise<LookedUpFile[]> {
  const byUser = await files.find(
    user,
    root,
    wanted.map(({ path }) => path),
  );
  const restricted = wanted.filter((file, index) => user !== null && !mayOpen(file, byUser[index], user));
  const byRoot = await files.findForRoot(
    root,
    restricted.map(({ path }) => path),
  );
  return wanted.map((file, index) => {
    const isRestricted = restricted.includes(file);
    return { file, isRestricted, stat: isRestricted ? byRoot[restricted.indexOf(file)] : byUser[index] };
  });
}

// As far as that can be said without looking into it.
function mismatchReason(
  { file, stat, isRestricted }: LookedUpFile,
  mountView: MountView,
  user: FileUser | null,
): Refusal | undefined {
  if (stat === undefined) return refusal('file-missing', { file: describeFile(file) });
  const needsRootOpen = isRestricted && user !== null;
  const reason =
    metadataMismatchReason(file, stat) ??
    (needsRootOpen ? restrictedFileReason(file, stat, mountView, user) : undefined);
  if (reason !== undefined || isRestricted || !isRegular(stat.mode) || isSame(file, stat, mountView))
    return reason;
  return isWritten(file.use) || stat.sizeBytes !== file.sizeBytes ? differentFileMessage(file) : undefined;
}

// CRIU insists on the permissions. Who owns it decides what others find in it, and who may change it.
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

// The owner can allow himself what he needs, and to execute a file takes less than to read it.
function mayOpen({ use }: FileIdentity__Output, stat: FoundFile | undefined, user: FileUser): boolean {
  if (stat === undefined || user.uid === stat.uid) return stat !== undefined;
  return isWritten(use) ? stat.mayWrite : stat.mayRead || (use === 'executed' && stat.isExecutable);
}

// Why root must not open a file for a user who may not. What he may execute and not read CRIU would let him read.
function restrictedFileReason(
  file: FileIdentity__Output,
  stat: FoundFile,
  mountView: MountView,
  user: FileUser,
): Refusal | undefined {
  if (file.use === 'mapped' && (file.mode & EXECUTE_BITS) !== 0)
    return refusal('file-not-readable', { file: describeFile(file) });
  const isOpened = file.use !== 'executed' && file.use !== 'shared'; // CRIU opens the latter to read
  if (!isOpened || !(isWritten(file.use) ? stat.mayWrite : stat.mayRead)) return restrictedFileMessage(file);
  const isSameFile = fileSystemOf(stat, mountView) === file.fileSystem && stat.inode === file.inode;
  if (isSameFile) return undefined;
  if (file.use !== 'cwd') return differentFileMessage(file);
  return hasAnyPermission(user, stat) ? restrictedFileMessage(file) : undefined; // else he can do nothing but stand there
}

// What its own permissions say, whether he may come there or not.
function hasAnyPermission({ uid, gid, groups }: FileUser, stat: FoundFile): boolean {
  const isInGroup = stat.gid === gid || groups.includes(stat.gid);
  return (stat.mode & (stat.uid === uid ? 0o700 : isInGroup ? 0o070 : 0o007)) !== 0;
}

/** Why a program cannot go where it may not open this file. */
export function restrictedFileMessage(file: Pick<FileIdentity__Output, 'path' | 'use'>): Refusal {
  return refusal('file-access-denied', { file: describeFile(file) });
}

// What is written to must be the very file. What is only read may be a copy; of what is mapped, every byte
// counts already.
function isSame(file: FileIdentity__Output, stat: FoundFile, mountView: MountView): boolean {
  const inode = inodeOf(stat, mountView);
  if (fileSystemOf(stat, mountView) !== file.fileSystem || inode !== file.inode) return false;
  // it may be growing while it is read
  return isWritten(file.use) || (file.use === 'read' && inode !== 0);
}

// Local ones are never the same on two machines, whatever numbers they have: machines are cloned. Nodes of one
// kernel have the same devices.
function fileSystemOf({ mountId, dev }: FoundFile, { mounts, kernel }: MountView): string {
  const mount = mounts.get(mountId);
  return (mount && networkFsIdentity(mount)) ?? `${kernel} ${dev}`;
}

// FUSE: each mount may make them up.
function inodeOf({ mountId, inode }: FoundFile, { mounts }: MountView): number {
  return mounts.get(mountId)?.type.startsWith('fuse') === true ? 0 : inode;
}

// By `at`; what is gone by now has none.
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
  for (const [index, { procPath, stat }] of uncached.entries()) {
    const current = read[index];
    if (current === undefined || current.dev !== stat.dev || current.inode !== stat.inode) continue;
    const content = fingerprintOf(current.head);
    found.set(procPath, content);
    fingerprintCache.set(cacheKeyOf(current), content);
  }
  return new Map([...found].flatMap(([at, content]) => (content === undefined ? [] : [[at, content]])));
}

// Who may not read it finds nothing in it.
function cacheKeyOf({ dev, inode, changed, sizeBytes, mayRead }: FoundFile): string {
  return `${dev}:${inode}:${changed}:${sizeBytes}:${mayRead}`;
}

// The build-id of what linkers make stands in the first few KiB; any two other files differ by then.
function fingerprintOf(header: Buffer): string {
  const id = readBuildId(header);
  return id === undefined ? `head ${createHash('sha256').update(header).digest('hex')}` : `build-id ${id}`;
}

function isRegular(mode: number): boolean {
  return (mode & constants.S_IFMT) === constants.S_IFREG;
}

/** Whether a unit that uses a file so needs the very one. */
export function isWritten(use: string): boolean {
  return use === 'written' || use === 'appended' || use === 'shared';
}

function differentFileMessage(file: FileIdentity__Output): Refusal {
  return refusal('file-differs', { file: describeFile(file) });
}

/** What sentences call a file of a program. */
export function describeFile({ path, use }: Pick<FileIdentity__Output, 'path' | 'use'>): string {
  if (use === 'cwd') return `the working directory ${path}`;
  return `the ${USES_WITHOUT_DESCRIPTOR.has(use) ? '' : 'open '}${use === 'directory' ? 'directory' : 'file'} ${path}`;
}

function octal(mode: number): string {
  return (mode & PERMISSION_BITS).toString(8);
}
