// Observes the runners of a lab (a virtual test cluster): the processes that execute JavaScript tasks.
import { eventually } from './eventually';
import type { Lab } from './lab';

/** Waits until none of the `taskCount` tasks on `nodes` is migrating. A migrating task has two runners. */
export async function waitForTaskMigrations(
  lab: Lab,
  nodes: readonly string[],
  taskCount: number,
): Promise<void> {
  await eventually(
    () => Promise.all(nodes.map((node) => lab.exec(node, ['pgrep', '-fc', 'runner-main.js']))),
    (counts) => counts.reduce((sum, { stdout }) => sum + Number(stdout), 0) === taskCount,
    60_000,
  );
}
