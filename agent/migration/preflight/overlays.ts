// Files of an overlay that lies upon another one. What a program has mapped of them the kernel shows as the lower one's,
// by its name in there, and CRIU finds it only where it is the same file here.
import { readMounts, rootOf, type ProcMap } from '../../platform/linux/proc/proc';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { refusal, type Refusal } from '../../../proto/errors';

const LINKED_PATH_PATTERN = /^\/(?!.* \(deleted\)$)/;

/**
 * Why a unit stays with what it has mapped; undefined when it need not. `reference`: a process that sees the mounts that
 * the unit sees. Rejects when a file system does not answer.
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
  const named = names.length === 0 ? [] : await files.find(null, rootOf(reference), names);
  const unreachable = hidden.find(({ file }, index) => !isSame(file, named[index]));
  return unreachable && refusal('nested-overlay-file', { path: unreachable.path });
}

// "fd:0a" is 253:10 among mounts.
function deviceToDecimal(device: string): string {
  return device
    .split(':')
    .map((number) => Number.parseInt(number, 16))
    .join(':');
}

function isSame(file: FoundFile, named: FoundFile | undefined): boolean {
  return (
    named !== undefined &&
    named.inode === file.inode &&
    named.mode === file.mode &&
    named.sizeBytes === file.sizeBytes
  );
}
