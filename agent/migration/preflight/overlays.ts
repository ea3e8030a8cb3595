// Preflight check, on the source node, for files mapped from an overlayfs that is stacked on another
// overlayfs. The kernel reports such a mapping as a file of the lower overlay, with the path inside that
// overlay. CRIU can find the file only if that path also leads to the same file in the process's mount
// namespace.
import { deviceToDecimal, readMounts, rootOf, type ProcMap } from '../../platform/linux/proc/proc';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { refusal, type Refusal } from '../../../proto/errors';

const LINKED_PATH_PATTERN = /^\/(?!.* \(deleted\)$)/;

/**
 * Returns a refusal if CRIU could not find one of the tree's mapped files, and undefined otherwise. Rejects
 * if a file system does not respond.
 *
 * @param reference a process in the same mount namespace as the tree
 */
export async function overlayReason(
  files: Pick<UserFiles, 'find' | 'follow'>,
  reference: number | 'self',
  maps: readonly ProcMap[],
): Promise<Refusal | undefined> {
  const mounts = readMounts(reference);
  const all = [...mounts.values()];
  if (all.every(({ type, path }) => type !== 'overlay' || path === '/')) return undefined;
  const nonOverlayDevices = new Set(all.filter(({ type }) => type !== 'overlay').map(({ device }) => device));
  const candidates = maps.filter(
    ({ path, dev }) => LINKED_PATH_PATTERN.test(path) && !nonOverlayDevices.has(deviceToDecimal(dev)),
  );
  const mapped = [...new Map(candidates.map((map) => [map.path, map])).values()];
  if (mapped.length === 0) return undefined;
  const found = await files.follow(mapped.map(({ procPath }) => procPath));
  const hidden = mapped.flatMap(({ path }, index) => {
    const file = found[index];
    return file === undefined || mounts.has(file.mountId) ? [] : [{ path, file }];
  });
  const names = hidden.map(({ path }) => path);
  const named = names.length === 0 ? [] : await files.find('root', rootOf(reference), names);
  const unreachable = hidden.find(({ file }, index) => !isSameMappedFile(file, named[index]));
  return unreachable && refusal('nested-overlay-file', { path: unreachable.path });
}

/** Whether a lookup by path has found the mapped file. The device is ignored, because each overlay has its own. */
export function isSameMappedFile(file: FoundFile, named: FoundFile | undefined): boolean {
  return (
    named !== undefined &&
    named.inode === file.inode &&
    named.uid === file.uid &&
    named.mode === file.mode &&
    named.sizeBytes === file.sizeBytes
  );
}
