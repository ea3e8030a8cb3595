// Rolls back the file changes that a process tree has made since its checkpoint, on the tree's home node. A
// tree that has migrated since the checkpoint has changes in the undo logs of several file servers.
import type { FileServerSavepoint } from '../../platform/daemon/record-store';
import type { Rollback, RollbackResult } from '../../platform/wire/control';

/**
 * Rolls back the part of each server, most recent server first. No file changes unless all servers have
 * passed a dry run (native/sandbox/homefs/home/dry-run.h).
 *
 * @param savepoints the savepoints since the checkpoint, in order of use
 * @returns undefined on success, or else a description of the obstacle
 */
export async function rollBackFiles(
  pid: number,
  savepoints: readonly FileServerSavepoint[],
  rollBack: (server: number, request: Rollback) => Promise<RollbackResult>,
): Promise<string | undefined> {
  const servers = savepoints.map(({ server }) => server);
  const newestFirst = new Set(servers.toReversed());
  // A single server checks all files anyway before it changes any.
  for (const isDryRun of newestFirst.size > 1 ? [true, false] : [false]) {
    const forecasts: Uint8Array[] = [];
    for (const server of newestFirst) {
      const tree = { pid, savepoint: savepoints[servers.indexOf(server)]?.savepoint ?? 0 };
      // Savepoints are timestamps, so the next server's savepoint marks the end of the range for this server.
      const leftAtMs = savepoints[servers.lastIndexOf(server) + 1]?.savepoint;
      const result = await rollBack(server, { tree, leftAtMs, isDryRun, forecast: Buffer.concat(forecasts) });
      if (result.outcome !== 'ROLLED_BACK') return describeObstacle(result);
      if (result.forecast !== undefined) forecasts.push(result.forecast);
    }
  }
  return undefined;
}

// The path is quoted, because a file name can contain control characters.
function describeObstacle({ outcome, path }: RollbackResult): string {
  if (outcome === 'LOG_INCOMPLETE') return 'the undo log lacks some of the changes';
  return `${JSON.stringify(path)} ${outcome === 'CONFLICT' ? 'may hold the work of another process' : 'cannot be written'}`;
}
