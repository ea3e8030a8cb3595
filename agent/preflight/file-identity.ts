// Whether a path is the same file on two nodes, shared or a copy. Contents are remembered while a file does
// not change, so that moving often costs a look each.
import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import type { FileIdentity, FileIdentity__Output } from '../../proto';
import { refusal, type Refusal } from '../../proto/errors';
import type { EntrustedFile } from '../criu/image-entrusted';
import { readMounts, rootOf, type Mount } from '../linux/proc/proc';
import type { FileUser } from '../linux/proc/user-rights';
import type { FoundFile, UserFiles } from '../native/user-files';
import { servedFiles } from '../rooms/shared-files';
import { buildId } from './elf';
import type { UnitFile } from './unit-files';

const KEPT_CONTENTS = 4096;
const PERMISSIONS = 0o7777;
const MAY_EXECUTE = 0o111;
const UNOPENED = new Set(['mapped', 'executed', 'shared']);

const contents = new Map<string, string>();

/** Asks what is there under names; `withBeginning`: and how it begins. */
export type Look = (names: readonly string[], withBeginning?: boolean) => Promise<(FoundFile | undefined)[]>;

/** What tells one file system from another. */
interface Node {
  readonly kernel: string;
  readonly mounts: ReadonlyMap<number, Mount>;
}

async function nodeOf(files: Pick<UserFiles, 'kernel'>, reference: number | 'self'): Promise<Node> {
  return { kernel: await files.kernel(), mounts: readMounts(reference) };
}

/**
 * What the target needs to know its own files by. `look` finds what `at` says of each. `reference`: a process
 * that sees the mounts that the unit sees. What has been closed meanwhile is left out. Rejects when a file
 * system does not answer.
 */
export async function identify(
  files: Pick<UserFiles, 'kernel'>,
  look: Look,
  reference: number | 'self',
  wanted: readonly UnitFile[],
): Promise<FileIdentity[]> {
  const found = await look(wanted.map(({ at }) => at));
  const node = await nodeOf(files, reference);
  const known = wanted.flatMap((file, index) => {
    const there = found[index];
    const isStill = there !== undefined && (there.path === file.path || there.inode === file.inode);
    return isStill ? [{ ...file, there }] : [];
  });
  const isCompared = ({ use, there }: (typeof known)[number]): boolean =>
    isRegular(there.mode) && !isWritten(use);
  const content = await contentsOf(known.filter(isCompared), look);
  const still = known.filter((file) => !isCompared(file) || content.has(file.at));
  return still.map(({ path, use, at, there }) => ({
    path,
    use,
    sizeBytes: there.sizeBytes,
    mode: there.mode,
    uid: there.uid,
    gid: there.gid,
    inode: inodeOf(there, node),
    fileSystem: fileSystemOf(there, node),
    content: content.get(at) ?? '',
  }));
}

/** How a unit that is to come finds its files here. */
export interface Comparison {
  /** Why they will not do; undefined when they are the same. */
  readonly reason: Refusal | undefined;
  readonly entrusted: readonly EntrustedFile[];
}

/** One of them; `isClosed`: its user may not open it, and `there` is what root finds. */
interface Found {
  readonly file: FileIdentity__Output;
  readonly there: FoundFile | undefined;
  readonly isClosed: boolean;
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
): Promise<Comparison> {
  const found = await findAll(files, rootOf(reference), user, wanted);
  const node = await nodeOf(files, reference);
  const copies: { at: string; there: FoundFile; file: FileIdentity__Output }[] = [];
  const entrusted: EntrustedFile[] = [];
  for (const one of found) {
    const { file, there, isClosed } = one;
    const reason = reasonOf(one, node, user);
    if (reason !== undefined || there === undefined) return { reason, entrusted: [] };
    const { dev, inode, mode, uid, gid, sizeBytes } = there;
    if (isClosed) entrusted.push({ path: file.path, use: file.use, dev, inode, mode, uid, gid, sizeBytes });
    else if (isRegular(there.mode) && !isSame(file, there, node)) copies.push({ at: file.path, there, file });
  }
  const content = await contentsOf(copies, (names, withBeginning) =>
    files.find(user, rootOf(reference), names, withBeginning),
  );
  const other = copies.find(({ at, file }) => content.get(at) !== file.content);
  return { reason: other && isAnother(other.file), entrusted };
}

/**
 * The first of these files of this node that their user (null: root) may not open. What has changed since they were
 * identified does not matter. Rejects when a file system does not answer.
 */
export async function findClosed(
  files: UserFiles,
  user: FileUser | null,
  wanted: readonly FileIdentity__Output[],
): Promise<FileIdentity__Output | undefined> {
  const found = await findAll(files, rootOf('self'), user, wanted);
  return found.find(({ isClosed, there }) => isClosed && there !== undefined)?.file;
}

async function findAll(
  files: UserFiles,
  root: string,
  user: FileUser | null,
  wanted: readonly FileIdentity__Output[],
): Promise<Found[]> {
  const byUser = await files.find(
    user,
    root,
    wanted.map(({ path }) => path),
  );
  const closed = wanted.filter((file, index) => user !== null && !mayOpen(file, byUser[index], user));
  const byRoot = await files.findForRoot(
    root,
    closed.map(({ path }) => path),
  );
  return wanted.map((file, index) => {
    const isClosed = closed.includes(file);
    return { file, isClosed, there: isClosed ? byRoot[closed.indexOf(file)] : byUser[index] };
  });
}

// As far as that can be said without looking into it.
function reasonOf({ file, there, isClosed }: Found, node: Node, user: FileUser | null): Refusal | undefined {
  if (there === undefined) return refusal('file-missing', { file: nameOf(file) });
  const isKept = isClosed && user !== null;
  const reason = factsReason(file, there) ?? (isKept ? closedReason(file, there, node, user) : undefined);
  if (reason !== undefined || isClosed || !isRegular(there.mode) || isSame(file, there, node)) return reason;
  return isWritten(file.use) || there.sizeBytes !== file.sizeBytes ? isAnother(file) : undefined;
}

// CRIU insists on the permissions. Who owns it decides what others find in it, and who may change it.
function factsReason(file: FileIdentity__Output, there: FoundFile): Refusal | undefined {
  const name = nameOf(file);
  if ((there.mode & constants.S_IFMT) !== (file.mode & constants.S_IFMT))
    return refusal('file-type-differs', { file: name });
  if (there.uid !== file.uid || there.gid !== file.gid)
    return refusal('file-owner-differs', {
      file: name,
      uid: there.uid,
      gid: there.gid,
      expectedUid: file.uid,
      expectedGid: file.gid,
    });
  return there.mode === file.mode
    ? undefined
    : refusal('file-mode-differs', { file: name, mode: octal(there.mode), expectedMode: octal(file.mode) });
}

// The owner can allow himself what he needs, and to execute a file takes less than to read it.
function mayOpen({ use }: FileIdentity__Output, there: FoundFile | undefined, user: FileUser): boolean {
  if (there === undefined || user.uid === there.uid) return there !== undefined;
  return isWritten(use) ? there.mayWrite : there.mayRead || (use === 'executed' && there.isExecutable);
}

// Why root must not open a file for a user who may not. What he may execute and not read CRIU would let him read.
function closedReason(
  file: FileIdentity__Output,
  there: FoundFile,
  node: Node,
  user: FileUser,
): Refusal | undefined {
  if (file.use === 'mapped' && (file.mode & MAY_EXECUTE) !== 0)
    return refusal('file-not-readable', { file: nameOf(file) });
  const isOpened = file.use !== 'executed' && file.use !== 'shared'; // CRIU opens the latter to read
  if (!isOpened || !(isWritten(file.use) ? there.mayWrite : there.mayRead)) return closedTo(file);
  const isSameFile = fileSystemOf(there, node) === file.fileSystem && there.inode === file.inode;
  if (isSameFile) return undefined;
  if (file.use !== 'cwd') return isAnother(file);
  return isOpenTo(user, there) ? closedTo(file) : undefined; // else he can do nothing but stand there
}

// What its own permissions say, whether he may come there or not.
function isOpenTo({ uid, gid, groups }: FileUser, there: FoundFile): boolean {
  const isMember = there.gid === gid || groups.includes(there.gid);
  return (there.mode & (there.uid === uid ? 0o700 : isMember ? 0o070 : 0o007)) !== 0;
}

/** Why a program cannot go where it may not open this file. */
export function closedTo(file: Pick<FileIdentity__Output, 'path' | 'use'>): Refusal {
  return refusal('file-access-denied', { file: nameOf(file) });
}

// What is written to must be the very file. What is only read may be a copy; of what is mapped, every byte
// counts already.
function isSame(file: FileIdentity__Output, there: FoundFile, node: Node): boolean {
  const inode = inodeOf(there, node);
  if (fileSystemOf(there, node) !== file.fileSystem || inode !== file.inode) return false;
  // it may be growing while it is read
  return isWritten(file.use) || (file.use === 'read' && inode !== 0);
}

// Local ones are never the same on two machines, whatever numbers they have: machines are cloned. Nodes of one
// kernel have the same devices.
function fileSystemOf({ mountId, dev }: FoundFile, { mounts, kernel }: Node): string {
  const mount = mounts.get(mountId);
  return (mount && servedFiles(mount)) ?? `${kernel} ${dev}`;
}

// FUSE: each mount may make them up.
function inodeOf({ mountId, inode }: FoundFile, { mounts }: Node): number {
  return mounts.get(mountId)?.type.startsWith('fuse') === true ? 0 : inode;
}

// By `at`; what is gone by now has none.
async function contentsOf(
  wanted: readonly { readonly at: string; readonly there: FoundFile }[],
  look: Look,
): Promise<Map<string, string>> {
  const found = new Map(wanted.map(({ at, there }) => [at, contents.get(versionOf(there))]));
  const unknown = wanted.filter(({ at }) => found.get(at) === undefined);
  const read = await look(
    unknown.map(({ at }) => at),
    true,
  );
  if (contents.size + unknown.length > KEPT_CONTENTS) contents.clear();
  for (const [index, { at, there }] of unknown.entries()) {
    const now = read[index];
    if (now === undefined || now.dev !== there.dev || now.inode !== there.inode) continue;
    const content = contentOf(now.beginning);
    found.set(at, content);
    contents.set(versionOf(now), content);
  }
  return new Map([...found].flatMap(([at, content]) => (content === undefined ? [] : [[at, content]])));
}

// Who may not read it finds nothing in it.
function versionOf({ dev, inode, changed, sizeBytes, mayRead }: FoundFile): string {
  return `${dev}:${inode}:${changed}:${sizeBytes}:${mayRead}`;
}

// The build-id of what linkers make stands in the first few KiB; any two other files differ by then.
function contentOf(beginning: Buffer): string {
  const id = buildId(beginning);
  return id === undefined ? `head ${createHash('sha256').update(beginning).digest('hex')}` : `build-id ${id}`;
}

function isRegular(mode: number): boolean {
  return (mode & constants.S_IFMT) === constants.S_IFREG;
}

/** Whether a unit that uses a file so needs the very one. */
export function isWritten(use: string): boolean {
  return use === 'written' || use === 'appended' || use === 'shared';
}

function isAnother(file: FileIdentity__Output): Refusal {
  return refusal('file-differs', { file: nameOf(file) });
}

/** What sentences call a file of a program. */
export function nameOf({ path, use }: Pick<FileIdentity__Output, 'path' | 'use'>): string {
  if (use === 'cwd') return `the working directory ${path}`;
  return `the ${UNOPENED.has(use) ? '' : 'open '}${use === 'directory' ? 'directory' : 'file'} ${path}`;
}

function octal(mode: number): string {
  return (mode & PERMISSIONS).toString(8);
}
