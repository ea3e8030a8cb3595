// Updates a diskless netbooted node to a new system image with kexec (`krgadm netboot update`). The node
// skips the firmware and keeps its identity, so the node needs no new approval. The download is verified
// against a checksum that the requesting node supplies.
import { existsSync, readFileSync } from 'node:fs';
import { refusal, type Refusal } from '../../../proto/errors';
import { execFile } from '../../platform/linux/child-process';

const LOADER_PATH = '/usr/local/sbin/krg-next'; // source in scripts/image/root
const VERSION_FILE = '/usr/local/lib/krg-image/version';
const IMAGE_SPEC_PATTERN = /^[\w.-]+:\d{1,5} [\w.-]+ [0-9a-f]{64} [1-9]\d{0,11} [1-9]\d{0,11}$/;
const LOAD_TIMEOUT_MS = 600_000; // A whole classroom of PCs may be downloading the image from one machine.

/**
 * Returns a refusal if the image specification is malformed, this node is not diskless, or the node already
 * runs that version.
 *
 * @param image `HOST:PORT VERSION SHA256 BYTES BYTES`: the file server, the image version, and the checksum and
 *   sizes of the kernel and initramfs
 */
export function checkBootImage(image: string, nodeName: string): Refusal | undefined {
  if (!IMAGE_SPEC_PATTERN.test(image)) return refusal('invalid-boot-image-spec', { image });
  if (!existsSync(LOADER_PATH)) return refusal('not-booted-from-image', { node: nodeName });
  const version = readFileSync(VERSION_FILE, 'utf8').trim();
  return image.split(' ')[1] === version
    ? refusal('boot-image-up-to-date', { node: nodeName, version })
    : undefined;
}

/** Downloads the image and loads the kernel for the next reboot. Rejects with the loader's error output. */
export async function loadBootImage(image: string): Promise<void> {
  await execFile(LOADER_PATH, image.split(' '), { timeout: LOAD_TIMEOUT_MS });
}
