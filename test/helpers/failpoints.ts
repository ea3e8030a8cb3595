// Pauses an agent of the shared lab at a failpoint (agent/platform/daemon/failpoints.ts).
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from './lab';

/** Runs `action` while the failpoint `name` pauses the agent of `node`, and returns the action's result. */
export async function whilePaused<T>(
  lab: Lab,
  node: string,
  name: string,
  action: () => Promise<T>,
): Promise<T> {
  const failpoint = join('/proc', String(lab.initPid(node)), 'root/run/krg/failpoints', name);
  writeFileSync(failpoint, 'pause');
  try {
    return await action();
  } finally {
    rmSync(failpoint);
  }
}
