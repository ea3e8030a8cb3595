// Pauses an agent of the shared lab at a failpoint (agent/platform/daemon/failpoints.ts).
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from './lab';
import { eventually } from './migration';

const pathOf = (lab: Lab, node: string, name: string): string =>
  join('/proc', String(lab.initPid(node)), 'root/run/krg/failpoints', name);

/** Waits until the agent of `node` has reached the armed failpoint `name`. */
export async function untilPaused(lab: Lab, node: string, name: string): Promise<void> {
  await eventually(() => Promise.resolve(existsSync(pathOf(lab, node, `${name}.reached`))), Boolean, 60_000);
}

/** Runs `action` while the failpoint `name` pauses the agent of `node`, and returns the action's result. */
export async function whilePaused<T>(
  lab: Lab,
  node: string,
  name: string,
  action: () => Promise<T>,
): Promise<T> {
  const failpoint = pathOf(lab, node, name);
  writeFileSync(failpoint, 'pause');
  try {
    return await action();
  } finally {
    rmSync(failpoint);
  }
}
