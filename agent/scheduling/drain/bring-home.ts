// Migrates a node's remote processes back to that node, their home, several at a time. Runs on the home node:
// on request, when the node leaves the cluster, or when all nodes return their guests.
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode, type DrainEvent } from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import type { Balancer } from '../balancing/balancer';
import type { RootAgentContext } from '../../root-context';
import type { Migrator } from '../../migration/common/operations';

type Dependencies = Pick<RootAgentContext, 'guests' | 'peers' | 'remoteTrees' | 'table' | 'tasks'>;

const CONCURRENCY = 4;
const MAX_ATTEMPTS = 3;
// How long to retry while a tree is busy with another migration or with post-copy from its last migration, or is
// not at a safe point.
const BUSY_TIMEOUT_MS = 60_000;
const RETRY_DELAY_MS = 500;
const MAX_ROUNDS = 60;
// How long a home node that seems offline, but has not been declared dead, gets to fetch its guests.
const SUSPECT_HOME_TIMEOUT_MS = 10_000;
// The pause between the rounds of `gatherHome`, which waits for gossip to report that the other nodes have
// stopped accepting processes. Also the interval of the wait for migrations in progress.
const POLL_INTERVAL_MS = 250;

interface BringHomeDeps {
  readonly agent: Dependencies;
  readonly migrations: Pick<Migrator, 'migrateAsSystem'>;
}

/**
 * Brings home all remote trees and tasks except `skippedPids`, and resolves when each has arrived or failed.
 * After an abort, resolves when the migrations in progress have finished.
 *
 * @param reason the reason to log for the migrations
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
      // The program has exited, so nothing needs to be reported.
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

/**
 * Brings home all remote trees and tasks of a node that leaves the cluster. First waits for the migrations and
 * launches in progress, because a tree is not listed as remote before its commit. The caller must have set
 * `isLeavingCluster` in `remoteTrees` and `tasks`, so that nothing further can leave.
 */
export async function bringHomeBeforeRemoval(
  deps: BringHomeDeps,
  report: (event: DrainEvent) => void,
  abortSignal: AbortSignal,
): Promise<void> {
  const { remoteTrees, table, tasks } = deps.agent;
  const listBusy = (): number[] => [...remoteTrees.listLocked(), ...tasks.listBusy()];
  const untilMs = performance.now() + BUSY_TIMEOUT_MS;
  // Later locks do not count: periodic checkpoints could keep some tree locked at all times.
  let busyPids = new Set(listBusy());
  while (busyPids.size > 0 && !abortSignal.aborted && performance.now() < untilMs) {
    await pause(POLL_INTERVAL_MS);
    const earlierPids = busyPids;
    busyPids = new Set(listBusy().filter((pid) => earlierPids.has(pid)));
  }
  for (const pid of busyPids)
    report({
      pid,
      comm: table.byPid(pid)?.stat.comm ?? 'process',
      reason: 'the process was still migrating or being checkpointed; try again',
      migratable: true,
    });
  await bringHome(deps, 'its home node is leaving the cluster', report, abortSignal, busyPids);
}

interface GatherHomeDeps extends BringHomeDeps {
  readonly balancer: Balancer;
}

/**
 * This node's part in sending all of the cluster's processes home. Repeats `bringHome` until no other node
 * accepts processes and no migration is active, for at most `MAX_ROUNDS` rounds. Then reports the guests on
 * this node whose home node is offline and cannot fetch them.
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
    if (wasSettled) break; // no process can have left since the check
    await pause(POLL_INTERVAL_MS);
  }
  await reportOrphanedGuests(deps, report, abortSignal);
}

// A process can still leave through an earlier scheduler decision, until all online nodes have stopped
// accepting processes and no migration is active.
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

// A home node that has stalled for a moment seems offline here, although that node is fetching its guests.
async function reportOrphanedGuests(
  { agent, balancer }: GatherHomeDeps,
  report: (event: DrainEvent) => void,
  abortSignal: AbortSignal,
): Promise<void> {
  const homeOf = (pid: number): number => homeNode(pid) ?? agent.peers.self.id;
  const homeStateOf = (pid: number): string =>
    balancer.nodes().find(({ id }) => id === homeOf(pid))?.state ?? 'left';
  const listGuests = (): number[] => agent.guests.all().map(({ record }) => record.pid);
  const orphans = new Set(listGuests().filter((pid) => homeStateOf(pid) !== 'online'));
  const listRemaining = (): number[] => listGuests().filter((pid) => orphans.has(pid));
  const mayBeFetched = (pid: number): boolean => !['dead', 'left'].includes(homeStateOf(pid));
  const untilMs = performance.now() + SUSPECT_HOME_TIMEOUT_MS;
  while (!abortSignal.aborted && performance.now() < untilMs && listRemaining().some(mayBeFetched))
    await pause(POLL_INTERVAL_MS);
  if (abortSignal.aborted) return;
  for (const pid of listRemaining())
    report({
      pid,
      comm: agent.table.byPid(pid)?.stat.comm ?? 'process',
      reason: `its home node ${agent.peers.name(homeOf(pid))} is unreachable`,
      migratable: true,
    });
}
