// `krgadm image`: builds the boot image for nodes that have no disk or must leave their disk untouched. The
// image is a Debian system that runs in RAM, with this machine's krg and CRIU. The image is stored on this
// machine for network boot, and can also be written to a file for a USB stick or CD.
import { join, resolve } from 'node:path';
import { ok, refusal, type Result } from '../../../proto/errors';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { withAgent } from '../connection';
import { runScript } from './run-script';

export interface ImageOptions {
  readonly add?: readonly string[];
}

/** The directory of the image, which `krgadm netboot start` and `krgadm netboot update` read. */
export const IMAGE = '/var/lib/krg/netboot';
const SCRIPTS = join(__dirname, '../../../../scripts');

/**
 * Builds the image and, if `file` is given, a bootable USB or CD image. Prints an error and returns a nonzero
 * exit status if a prerequisite is missing or the build fails.
 */
export async function image(
  file: string | undefined,
  { add = [] }: ImageOptions,
  terminal: Terminal,
): Promise<number> {
  if (process.geteuid?.() !== 0) return reportRefusal(refusal('image-needs-root'), terminal);
  const args = file === undefined ? ok('') : await kernelArguments();
  if (!args.ok) return reportRefusal(args.error, terminal);
  const status = await runScript(join(SCRIPTS, 'make-image'), [IMAGE, ...add], terminal);
  if (status !== 0 || file === undefined) return status;
  return runScript(join(SCRIPTS, 'make-stick'), [IMAGE, resolve(file), args.value], terminal);
}

// Returns the kernel command line for a machine that boots from a USB stick or CD: the cluster's join address
// and the fingerprint of the cluster's CA.
async function kernelArguments(): Promise<Result<string>> {
  const reply = await withAgent((agent) => agent.pendingJoins({}));
  return reply.ok ? ok(`krg.at=${reply.value.address} krg.authority=${reply.value.authority}`) : reply;
}
