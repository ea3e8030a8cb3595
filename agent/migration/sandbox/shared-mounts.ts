// Which files two nodes have in common, by what is mounted on each. Pure.
import { posix } from 'node:path';
import type { HomeMount__Output } from '../../../proto';
import type { Mount } from '../../platform/linux/proc/proc';

// Their source names a server, and so the same files wherever it is mounted. All others are one machine's:
// that of virtiofs and 9p is a name that each host gives its own files, that of rclone one of its user's.
const NETWORK_FS_PATTERN = /^(nfs4?|cifs|smb3|ceph|afs|lustre|beegfs|fuse\.(sshfs|glusterfs|juicefs))$/;
// A tunnel's end on each node: what is behind it nobody knows.
const LOOPBACK_SOURCE_PATTERN = /^(.*@)?\/*(localhost|127\.[\d.]+|\[?::1\]?)([:/]|$)/;
// Each node's own for every program, wherever that has its other files.
const NODE_LOCAL_PATTERN = /^\/(proc|sys|dev|run)(\/|$)/;

/** What a node has mounted, and the kernel that runs there: nodes of one machine have it in common. */
export interface NodeMounts {
  readonly kernelId: string;
  /** As `visibleMounts` has them. */
  readonly mounts: readonly HomeMount__Output[];
}

/**
 * The mounts that a path leads to, from the root on: not those that later ones cover, nor those that every node
 * has for itself.
 */
export function visibleMounts(all: ReadonlyMap<number, Mount>): HomeMount__Output[] {
  const children = new Map<number, Set<string>>();
  for (const [id, { parent, path }] of all)
    if (parent !== id) children.set(parent, (children.get(parent) ?? new Set()).add(path));
  const isCovered = (id: number, { path }: Mount): boolean => children.get(id)?.has(path) === true;
  return [...all]
    .filter(([id, mount]) => !NODE_LOCAL_PATTERN.test(mount.path) && !isCovered(id, mount))
    .filter(([, mount]) => !isShadowed(mount, all, children))
    .map(([, { path, type, source, root, device }]) => ({ path, type, source, root, device }))
    .sort((a, b) => (a.path < b.path ? -1 : 1));
}

// Whether a path to it, or to one it stands on, now ends in a mount above its own place.
function isShadowed(
  mount: Mount,
  all: ReadonlyMap<number, Mount>,
  children: ReadonlyMap<number, ReadonlySet<string>>,
): boolean {
  for (let current: Mount | undefined = mount; current !== undefined; current = all.get(current.parent)) {
    const parentMount = all.get(current.parent);
    if (parentMount === undefined || parentMount === current) return false;
    const siblings = children.get(current.parent);
    if (
      current.path !== parentMount.path &&
      ancestorPaths(current.path, parentMount.path).some((path) => siblings?.has(path))
    )
      return true;
  }
  return false;
}

/** The directories over `path`, up to `top`. */
function ancestorPaths(path: string, top: string): string[] {
  const parent = posix.dirname(path);
  return parent === path || parent === top ? [parent] : [parent, ...ancestorPaths(parent, top)];
}

/**
 * What a program of `home` finds on `host` as it is at home: `everything`, when both have mounted the same, as nodes
 * of one machine can; else the mount points, each before what is below it. To be bound one by one: what else the
 * host has mounted below them is its own.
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
  // The host's own directory must not cover what only the home has mounted.
  const homeOnlyPaths = [...homeMounts.keys()].filter((path) => !shared.has(path));
  return [...shared].filter((path) => path !== '/' && !homeOnlyPaths.some((b) => b.startsWith(`${path}/`)));
}

/** Names what is mounted, the same on all nodes, where it comes from a server; undefined: it is one machine's. */
export function networkFsIdentity({
  type,
  source,
  root,
}: Pick<Mount, 'type' | 'source' | 'root'>): string | undefined {
  if (!NETWORK_FS_PATTERN.test(type) || LOOPBACK_SOURCE_PATTERN.test(source)) return undefined;
  return `${type.replace('nfs4', 'nfs')} ${source} ${root}`;
}
