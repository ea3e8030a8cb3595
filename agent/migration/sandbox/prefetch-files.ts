// Warms the target node's page cache with the file ranges that an incoming process has used. The process will
// read its home node's files over the network through FUSE, and prefetching keeps those reads out of the
// downtime.
import { join } from 'node:path';
import type { FileRange__Output, UserCredentials__Output } from '../../../proto';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { startProgram } from '../../platform/linux/child-process';
import type { GuestNamespace } from '../../platform/linux/guest-namespace';
import { idsOf } from '../../platform/linux/proc/credentials';
import { encodeRequest } from '../../platform/linux/helper-calls';
import { holderRef } from './holder';

// Well within the caller's PREPARE_TIMEOUT_MS. The process still runs on the source in the meantime.
const PREFETCH_TIMEOUT_MS = 1000;

interface PrefetchContext {
  readonly guestNamespace: GuestNamespace;
  readonly nativeDirectory: string;
}

/**
 * Reads `ranges` inside the sandbox. Resolves when the data is cached, or after one second. Any remaining
 * data is fetched on demand.
 */
export async function prefetchFiles(
  { guestNamespace, nativeDirectory }: PrefetchContext,
  sandbox: SandboxRecord,
  user: UserCredentials__Output | 'root',
  ranges: readonly FileRange__Output[],
): Promise<void> {
  if (ranges.length === 0) return;
  const { uid, gid } = idsOf(user);
  let requests: Buffer;
  try {
    requests = Buffer.concat([
      encodeRequest('PrefetchTarget', { sandboxHolder: holderRef(sandbox), uid, gid }),
      encodeRequest('PrefetchRanges', { ranges }),
    ]);
  } catch {
    return; // another node has supplied an invalid range, and the migration does not depend on the prefetch
  }
  const [program = '', ...rest] = [
    ...guestNamespace.commandPrefix,
    join(nativeDirectory, 'krg-user-files'),
    'prefetch',
  ];
  const started = await startProgram(program, rest, { streams: ['stdin'] }).catch(() => undefined);
  if (started === undefined) return;
  const timer = setTimeout(() => started.kill('SIGKILL'), PREFETCH_TIMEOUT_MS);
  started.stdin.end(requests);
  await started.ended;
  clearTimeout(timer);
}
