// Compares the mount tables of two nodes to find the file systems that both nodes share. A migrated process
// accesses shared file systems directly, instead of through its home node's file server. No I/O.
import type { HomeMount__Output } from '../../../proto';
import type { Mount } from '../../platform/linux/proc/proc';

// File system types whose mount source names a server, and therefore the same files on every node. All other
// types count as local. The source of virtiofs or 9p is a tag that each hypervisor chooses, and the source of
// rclone is a name that each user chooses.
const NETWORK_FS_PATTERN = /^(nfs4?|cifs|smb3|ceph|afs|lustre|beegfs|fuse\.(sshfs|glusterfs|juicefs))$/;
// A loopback source is the local end of a tunnel, which may lead to a different server on each node.
const LOOPBACK_SOURCE_PATTERN = /^(.*@)?\/*(localhost|127\.[\d.]+|\[?::1\]?)([:/]|$)/;
// Every process gets these directories from the node on which the process runs.
const NODE_LOCAL_PATTERN = /^\/(proc|sys|dev|run)(\/|$)/;

/** A node's mounts and kernel ID. Nodes that run on the same machine have the same kernel ID. */
export interface NodeMounts {
  readonly kernelId: string;
  /** The result of visibleMounts(). */
  readonly mounts: readonly HomeMount__Output[];
}

// `readMounts` returns the same object for as long as the table is unchanged.
const visibleByTable = new WeakMap<object, HomeMount__Output[]>();

/**
 * Returns the mounts that are reachable by path, with parents first. Omits mounts that later mounts cover,
 * and the node-local /proc, /sys, /dev and /run. Do not modify the result.
 */
export function visibleMounts(all: ReadonlyMap<number, Mount>): HomeMount__Output[] {
  const visible = visibleByTable.get(all) ?? findVisibleMounts(all);
  visibleByTable.set(all, visible);
  return visible;
}

function findVisibleMounts(all: ReadonlyMap<number, Mount>): HomeMount__Output[] {
  const children = new Map<number, Set<string>>();
  for (const [id, { parent, path }] of all)
    if (parent !== id) children.set(parent, (children.get(parent) ?? new Set()).add(path));
  const isCovered = (id: number, { path }: Mount): boolean => children.get(id)?.has(path) === true;
  const hidden = new Map([...children].map(([parent, paths]) => [parent, findNestedPaths(paths)]));
  return [...all]
    .filter(([id, mount]) => !NODE_LOCAL_PATTERN.test(mount.path) && !isCovered(id, mount))
    .filter(([, mount]) => !isShadowed(mount, all, hidden))
    .map(([, { path, type, source, root, device }]) => ({ path, type, source, root, device }))
    .sort((a, b) => (a.path < b.path ? -1 : 1));
}

// Returns whether the mount, or one of its ancestors, is hidden by a mount on a directory above its mount
// point. `hidden` maps a mount's ID to the mount points of the children that a sibling mount hides.
function isShadowed(
  mount: Mount,
  all: ReadonlyMap<number, Mount>,
  hidden: ReadonlyMap<number, ReadonlySet<string>>,
): boolean {
  for (let current: Mount | undefined = mount; current !== undefined; current = all.get(current.parent)) {
    const parentMount = all.get(current.parent);
    if (parentMount === undefined || parentMount === current) return false;
    if (hidden.get(current.parent)?.has(current.path) === true) return true;
  }
  return false;
}

/** Returns each path that has an ancestor directory in `paths`. */
function findNestedPaths(paths: Iterable<string>): Set<string> {
  const nested = new Set<string>();
  let top: string | undefined;
  for (const path of sortAsTree(paths))
    if (top !== undefined && isBelow(path, top)) nested.add(path);
    else top = path;
  return nested;
}

// Sorts in preorder: each directory, and then its descendants. Users choose the number and the depth
// of mount points, so this file neither compares all pairs of paths nor lists a path's ancestors.
function sortAsTree(paths: Iterable<string>): string[] {
  return [...paths]
    .map((path) => ({ path, key: withSlash(path) }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ path }) => path);
}

const withSlash = (path: string): string => (path === '/' ? path : `${path}/`);
const isBelow = (path: string, directory: string): boolean => path.startsWith(withSlash(directory));

/**
 * Returns the mounts that are identical on a process's home node and on a remote node.
 *
 * @returns `everything` if the mount tables match completely, which is possible for nodes on one machine.
 *   Otherwise the shared mount points, with parents first. Bind each mount point non-recursively, because
 *   other mounts below them are private to the remote node.
 */
export function findSharedMounts(home: NodeMounts, remote: NodeMounts): 'everything' | readonly string[] {
  const isOneMachine = home.kernelId === remote.kernelId && remote.kernelId !== '';
  const isSame = (a: HomeMount__Output, b: HomeMount__Output): boolean =>
    (isOneMachine && a.device === b.device && a.root === b.root) ||
    (networkFsIdentity(a) !== undefined && networkFsIdentity(a) === networkFsIdentity(b));
  const homeMounts = new Map(home.mounts.map((mount) => [mount.path, mount]));
  const shared = new Set<string>();
  for (const remoteMount of remote.mounts) {
    const homeMount = homeMounts.get(remoteMount.path);
    if (homeMount !== undefined && isSame(homeMount, remoteMount)) shared.add(remoteMount.path);
  }
  if (shared.has('/') && shared.size === homeMounts.size && shared.size === remote.mounts.length)
    return 'everything';
  // Skip a shared mount that would hide a mount that only the home node has below the same path.
  let nextHomeOnlyPath = '';
  for (const path of sortAsTree(homeMounts.keys()).reverse())
    if (!shared.has(path)) nextHomeOnlyPath = path;
    else if (path === '/' || isBelow(nextHomeOnlyPath, path)) shared.delete(path);
  return [...shared];
}

/**
 * Returns an identifier of a network file system that is the same on all nodes. Returns undefined for a file
 * system that is local to one machine.
 */
export function networkFsIdentity({
  type,
  source,
  root,
}: Pick<Mount, 'type' | 'source' | 'root'>): string | undefined {
  if (!NETWORK_FS_PATTERN.test(type) || LOOPBACK_SOURCE_PATTERN.test(source)) return undefined;
  return `${type.replace('nfs4', 'nfs')} ${source} ${root}`;
}
