// krgadm image: makes what machines run that have no disk, or leave theirs alone: Debian in memory, with this
// machine's krg and CRIU. For the network it stays here, and the same goes on a stick or CD.
import { spawnSync } from 'node:child_process';
import { join, resolve } from 'node:path';
import { ok, refusal, type Result } from '../../../proto/errors';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { withAgent } from '../connection';

export interface ImageOptions {
  readonly add?: readonly string[];
}

/** Where krgadm netboot start takes it from, and netboot update. */
export const IMAGE = '/var/lib/krg/netboot';
const SCRIPTS = join(__dirname, '../../../../scripts');

/** Exit status 1 when something is missing or it cannot be made, which is said. */
export async function image(
  file: string | undefined,
  { add = [] }: ImageOptions,
  terminal: Terminal,
): Promise<number> {
  if (process.geteuid?.() !== 0) return reportRefusal(refusal('image-needs-root'), terminal);
  const args = file === undefined ? ok('') : await kernelArguments();
  if (!args.ok) return reportRefusal(args.error, terminal);
  const status = runScript('make-image', [IMAGE, ...add]);
  if (status !== 0 || file === undefined) return status;
  return runScript('make-stick', [IMAGE, resolve(file), args.value]);
}

// What the kernel of such a machine is told: where the cluster takes machines in, and how to know it.
async function kernelArguments(): Promise<Result<string>> {
  const reply = await withAgent((agent) => agent.pendingJoins({}));
  return reply.ok ? ok(`krg.at=${reply.value.address} krg.authority=${reply.value.authority}`) : reply;
}

function runScript(script: string, args: readonly string[]): number {
  return spawnSync(join(SCRIPTS, script), args, { stdio: ['ignore', 'inherit', 'inherit'] }).status ?? 1;
}
