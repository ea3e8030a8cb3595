// The lab's cgroups: one for the lab, one below it for each node, whose processes may make more below theirs.
import { mkdirSync, readdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isMissing, readText } from './files';
import { waitFor } from './waiting';

/** A process with gigabytes takes the kernel a while to take apart. */
const EMPTY_TIMEOUT_MS = 15_000;

export function makeCgroup(folder: string): void {
  mkdirSync(folder, { recursive: true });
}

/**
 * Ends everything in the cgroup and below it, frozen or not, and what enters it meanwhile, as a node does whose start
 * was interrupted; then removes it. False when it does not empty in time.
 */
export async function destroyCgroup(folder: string): Promise<boolean> {
  const removed = await waitFor(
    () => {
      killAll(folder);
      return !isPopulated(folder) && removeTree(Buffer.from(folder));
    },
    { timeoutMs: EMPTY_TIMEOUT_MS },
  );
  return removed === true;
}

function killAll(folder: string): void {
  try {
    writeFileSync(join(folder, 'cgroup.kill'), '1');
  } catch (error) {
    if (!isMissing(error)) throw error;
  }
}

function isPopulated(folder: string): boolean {
  return /^populated 1$/m.test(readText(join(folder, 'cgroup.events')) ?? '');
}

// Children first, whose names may be in any encoding. False when something was born into it meanwhile.
function removeTree(folder: Buffer): boolean {
  try {
    const children = readdirSync(folder, { withFileTypes: true, encoding: 'buffer' })
      .filter((entry) => entry.isDirectory())
      .map((entry) => Buffer.concat([folder, Buffer.from('/'), entry.name]));
    if (!children.map(removeTree).every(Boolean)) return false;
    rmdirSync(folder);
    return true;
  } catch (error) {
    if (isMissing(error)) return true;
    if ((error as NodeJS.ErrnoException).code === 'EBUSY') return false;
    throw error;
  }
}
