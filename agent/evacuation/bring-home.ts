// Has all processes of this node that run elsewhere come home, several at once: somebody wants them back, or
// the node leaves the cluster, or all nodes empty themselves of each other's.
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode, type ExpelEvent } from '../../proto';
import { formatRefusal } from '../../proto/errors';
import type { Balancer } from '../balancing/balancer';
import type { Agent } from '../tasks/agent';
import type { MigrationRequests } from '../processes/migration-requests';

const AT_ONCE = 4;
const TRIES = 3;
const BUSY_LIMIT_MS = 60_000; // a move that is under way, or memory that still follows from the last one
const TRY_AGAIN_MS = 500;
const ROUNDS = 60;
const LOOK_MS = 250; // the others hear within about a second that we take nobody, and we of them

interface Bringing {
  readonly agent: Agent;
  readonly migrations: MigrationRequests;
}

/**
 * Resolves when all but those in `left` are home, or cannot come, or after `stop` when what was under way has
 * ended. `reason`: for the log.
 */
export async function bringHome(
  { agent, migrations }: Bringing,
  reason: string,
  report: (event: ExpelEvent) => void,
  stop: AbortSignal,
  left: ReadonlySet<number> = new Set(),
): Promise<void> {
  const bodies = agent.awayUnits
    .all()
    .map(({ record }) => record)
    .filter(({ node, members }) => node !== agent.peers.self.id && members.length > 0);
  const away = [...bodies, ...agent.tasks.away].filter(({ pid }) => !left.has(pid));
  if (away.length > 0) report({ units: away.length });
  const waiting = [...away];
  const worker = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined && !stop.aborted; next = waiting.shift()) {
      const { pid, comm } = next;
      const sentence = await bring(migrations, pid, reason, stop);
      // it has ended
      if (agent.awayUnits.get(pid) === undefined && agent.tasks.nodeOf(pid) === undefined) continue;
      report(
        sentence === undefined
          ? { pid, comm, target: agent.peers.self.name }
          : { pid, comm, reason: sentence, movable: true },
      );
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
}

async function bring(
  migrations: MigrationRequests,
  pid: number,
  reason: string,
  stop: AbortSignal,
): Promise<string | undefined> {
  const busyUntilMs = performance.now() + BUSY_LIMIT_MS;
  for (let tries = 1; ;) {
    const refusal = await migrations.migrateAsSystem(pid, 'home', reason, { waitMemory: true });
    const isBusy = refusal?.kind === 'busy' && performance.now() < busyUntilMs;
    if (refusal === undefined || stop.aborted || (!isBusy && tries++ === TRIES))
      return refusal && formatRefusal(refusal);
    await pause(TRY_AGAIN_MS);
  }
}

interface Gathering extends Bringing {
  readonly balancer: Balancer;
}

/**
 * The same when the processes of all nodes go home at once: goes on until the other nodes take none any more,
 * and names the guests here whose home does not fetch them.
 */
export async function gatherHome(
  parts: Gathering,
  report: (event: ExpelEvent) => void,
  stop: AbortSignal,
): Promise<void> {
  const stuck = new Set<number>();
  const hear = (event: ExpelEvent): void => {
    if (event.reason !== undefined) stuck.add(event.pid ?? 0);
    report(event);
  };
  for (let round = 0; round < ROUNDS && !stop.aborted; round++) {
    const wasSettled = isSettled(parts);
    await bringHome(parts, 'all processes go home', hear, stop, stuck);
    if (wasSettled) break; // nobody has left since
    await pause(LOOK_MS);
  }
  if (!stop.aborted) reportForsaken(parts, report);
}

// Until all nodes have heard of it a process may still leave, by a move that was decided before.
function isSettled({ agent, balancer }: Gathering): boolean {
  return (
    !agent.awayUnits.isMoving &&
    balancer
      .nodes()
      .every(({ id = 0, state }) => id === agent.peers.self.id || state !== 'online' || !balancer.admits(id))
  );
}

function reportForsaken({ agent, balancer }: Gathering, report: (event: ExpelEvent) => void): void {
  const online = new Set(
    balancer
      .nodes()
      .filter(({ state }) => state === 'online')
      .map(({ id }) => id),
  );
  for (const {
    record: { pid },
  } of agent.bodies.all()) {
    const home = homeNode(pid) ?? agent.peers.self.id;
    if (!online.has(home))
      report({
        pid,
        comm: agent.table.byPid(pid)?.stat.comm ?? 'process',
        reason: `its home ${agent.peers.name(home)} does not answer`,
        movable: true,
      });
  }
}
