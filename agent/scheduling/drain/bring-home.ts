// Has all processes of this node that run elsewhere come home, several at once: somebody wants them back, or
// the node leaves the cluster, or all nodes empty themselves of each other's.
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode, type DrainEvent } from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import type { Balancer } from '../balancing/balancer';
import type { RootAgentContext } from '../../root-context';
import type { Migrator } from '../../migration/common/operations';

type Dependencies = Pick<RootAgentContext, 'guests' | 'peers' | 'remoteTrees' | 'table' | 'tasks'>;

const CONCURRENCY = 4;
const MAX_ATTEMPTS = 3;
const BUSY_TIMEOUT_MS = 60_000; // a move that is under way, or memory that still follows from the last one
const RETRY_DELAY_MS = 500;
const MAX_ROUNDS = 60;
const POLL_INTERVAL_MS = 250; // the others hear within about a second that we take nobody, and we of them

interface BringHomeDeps {
  readonly agent: Dependencies;
  readonly migrations: Pick<Migrator, 'migrateAsSystem'>;
}

/**
 * Resolves when all but those in `left` are home, or cannot come, or after `stop` when what was under way has
 * ended. `reason`: for the log.
 */
export async function bringHome(
  { agent, migrations }: BringHomeDeps,
  reason: string,
  report: (event: DrainEvent) => void,
  abortSignal: AbortSignal,
  skippedPids: ReadonlySet<number> = new Set(),
): Promise<void> {
  const remoteRecords = agent.remoteTrees
    .all()
    .map(({ record }) => record)
    .filter(({ node, pids }) => node !== agent.peers.self.id && pids.length > 0);
  const candidates = [...remoteRecords, ...agent.tasks.remoteTasks].filter(
    ({ pid }) => !skippedPids.has(pid),
  );
  if (candidates.length > 0) report({ treeCount: candidates.length });
  const queue = [...candidates];
  const worker = async (): Promise<void> => {
    for (let next = queue.shift(); next !== undefined && !abortSignal.aborted; next = queue.shift()) {
      const { pid, comm } = next;
      const failureReason = await migrateHomeWithRetry(migrations, pid, reason, abortSignal);
      // it has ended
      if (agent.remoteTrees.get(pid) === undefined && agent.tasks.nodeOf(pid) === undefined) continue;
      report(
        failureReason === undefined
          ? { pid, comm, target: agent.peers.self.name }
          : { pid, comm, reason: failureReason, migratable: true },
      );
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
}

async function migrateHomeWithRetry(
  migrations: Pick<Migrator, 'migrateAsSystem'>,
  pid: number,
  reason: string,
  abortSignal: AbortSignal,
): Promise<string | undefined> {
  const busyUntilMs = performance.now() + BUSY_TIMEOUT_MS;
  for (let attempt = 1; ;) {
    const refusal = await migrations.migrateAsSystem(pid, 'home', reason, { awaitMemory: true });
    const isBusy = refusal?.kind === 'busy' && performance.now() < busyUntilMs;
    if (refusal === undefined || abortSignal.aborted || (!isBusy && attempt++ === MAX_ATTEMPTS))
      return refusal && formatRefusal(refusal);
    await pause(RETRY_DELAY_MS);
  }
}

interface GatherHomeDeps extends BringHomeDeps {
  readonly balancer: Balancer;
}

/**
 * The same when the processes of all nodes go home at once: goes on until the other nodes take none any more,
 * and names the guests here whose home does not fetch them.
 */
export async function gatherHome(
  deps: GatherHomeDeps,
  report: (event: DrainEvent) => void,
  abortSignal: AbortSignal,
): Promise<void> {
  const stuckPids = new Set<number>();
  const onEvent = (event: DrainEvent): void => {
    if (event.reason !== undefined) stuckPids.add(event.pid ?? 0);
    report(event);
  };
  for (let round = 0; round < MAX_ROUNDS && !abortSignal.aborted; round++) {
    const wasSettled = isSettled(deps);
    await bringHome(deps, 'all processes are returning home', onEvent, abortSignal, stuckPids);
    if (wasSettled) break; // nobody has left since
    await pause(POLL_INTERVAL_MS);
  }
  if (!abortSignal.aborted) reportOrphanedGuests(deps, report);
}

// Until all nodes have heard of it a process may still leave, by a move that was decided before.
function isSettled({ agent, balancer }: GatherHomeDeps): boolean {
  return (
    !agent.remoteTrees.hasActiveMigration &&
    balancer
      .nodes()
      .every(
        ({ id = 0, state }) =>
          id === agent.peers.self.id || state !== 'online' || !balancer.acceptsProcesses(id),
      )
  );
}

function reportOrphanedGuests(
  { agent, balancer }: GatherHomeDeps,
  report: (event: DrainEvent) => void,
): void {
  const online = new Set(
    balancer
      .nodes()
      .filter(({ state }) => state === 'online')
      .map(({ id }) => id),
  );
  for (const {
    record: { pid },
  } of agent.guests.all()) {
    const home = homeNode(pid) ?? agent.peers.self.id;
    if (!online.has(home))
      report({
        pid,
        comm: agent.table.byPid(pid)?.stat.comm ?? 'process',
        reason: `its home node ${agent.peers.name(home)} is unreachable`,
        migratable: true,
      });
  }
}
