// A machine that runs in memory starts a new image without its firmware and without asking anybody anew: the same node,
// with another boot. What it fetches is checked against a sum that came from another node.
import { existsSync, readFileSync } from 'node:fs';
import { refusal, type Refusal } from '../../../proto/errors';
import { execFile } from '../../platform/linux/child-process';

const LOADER_PATH = '/usr/local/sbin/krg-next'; // scripts/image/root
const VERSION_FILE = '/usr/local/lib/krg-image/version';
const IMAGE_SPEC_PATTERN = /^[\w.-]+:\d{1,5} [\w.-]+ [0-9a-f]{64}$/;
const LOAD_TIMEOUT_MS = 600_000; // a whole room may fetch it from one machine

/** Why this node does not start it; `image`: where it is (HOST:PORT), its version, and the SHA-256 of kernel and initramfs. */
export function checkBootImage(image: string, nodeName: string): Refusal | undefined {
  if (!IMAGE_SPEC_PATTERN.test(image)) return refusal('invalid-boot-image-spec', { image });
  if (!existsSync(LOADER_PATH)) return refusal('not-booted-from-image', { node: nodeName });
  const version = readFileSync(VERSION_FILE, 'utf8').trim();
  return image.split(' ')[1] === version
    ? refusal('boot-image-up-to-date', { node: nodeName, version })
    : undefined;
}

/** Fetches it, and has the next reboot start it. Rejects with what its loader says. */
export async function loadBootImage(image: string): Promise<void> {
  await execFile(LOADER_PATH, image.split(' '), { timeout: LOAD_TIMEOUT_MS });
}
