// Has the kernel of this node fetch what a program that comes into a room has used of its files, so that it does not
// wait for its home while it stands still.
import { join } from 'node:path';
import type { FileRange__Output, UserCredentials__Output } from '../../../proto';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { startProgram } from '../../platform/linux/child-process';
import type { GuestNamespace } from '../../platform/linux/guest-namespace';

const PREFETCH_TIMEOUT_MS = 1000; // within the patience of who asks for a place for a program, which runs meanwhile

interface PrefetchContext {
  readonly guestNamespace: GuestNamespace;
  readonly nativeDirectory: string;
}

/** Resolves when they are here, or after a second: what is missing then comes when the program wants it. */
export async function prefetchFiles(
  { guestNamespace, nativeDirectory }: PrefetchContext,
  sandbox: SandboxRecord,
  user: UserCredentials__Output | null,
  ranges: readonly FileRange__Output[],
): Promise<void> {
  if (ranges.length === 0) return;
  const ids = [sandbox.holderPid, user?.uid ?? 0, user?.gid ?? 0].map(String);
  const [program = '', ...rest] = [
    ...guestNamespace.commandPrefix,
    join(nativeDirectory, 'krg-user-files'),
    'prefetch',
    ...ids,
  ];
  const started = await startProgram(program, rest, { streams: ['stdin'] }).catch(() => undefined);
  if (started === undefined) return;
  const timer = setTimeout(() => started.kill('SIGKILL'), PREFETCH_TIMEOUT_MS);
  started.stdin.end(ranges.map(({ offset, bytes, path }) => `${offset} ${bytes} ${path}\0`).join(''));
  await started.ended;
  clearTimeout(timer);
}
