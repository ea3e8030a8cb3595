// Creates and destroys the cgroups of a lab, a cluster of virtual nodes on one machine. A lab has one cgroup
// with a child for each node, and a node's processes may create further cgroups below that child.
import { mkdirSync, readdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isMissing, readText } from './files';
import { waitFor } from './waiting';

/** The kernel needs a while to tear down a process with gigabytes of memory. */
const EMPTY_TIMEOUT_MS = 15_000;

export function makeCgroup(folder: string): void {
  mkdirSync(folder, { recursive: true });
}

/**
 * Kills all processes in a cgroup and its descendants, frozen or not, and then removes the cgroups. The kill
 * is repeated, because a node whose start was interrupted may still be joining the cgroup.
 *
 * @returns false if the cgroup does not become empty in time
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

// Removes a cgroup tree, children first. Paths are buffers because cgroup names may be in any encoding.
// Returns false if a process has entered one of the cgroups in the meantime.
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
