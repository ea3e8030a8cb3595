// The handlers for krgview's GET /api/NAME requests. Each handler queries the agent (krgd), with the
// permissions of the user who started krgview.
import { readlink } from 'node:fs/promises';
import type { Result } from '../../proto/errors';
import type {
  Reply,
  DestinationsResponse,
  JournalResponse,
  LoadsResponse,
  ProcessResponse,
  ProcessesResponse,
  SpansResponse,
} from '../wire';
import type { ViewAgent } from '../view-agent';
import { entryRow, loadsOf, processRow, spansOf } from './rows';

/** `proc` is the mount point of the cluster-wide /proc. */
type QueryHandler = (agent: ViewAgent, params: URLSearchParams, proc: string) => Promise<Reply<object>>;

const HOUR_MS = 3_600_000;
const MAX_ENTRIES = 6_000; // event log entries, from all nodes together

/** The handlers by NAME in the path /api/NAME. */
export const QUERIES: Readonly<Record<string, QueryHandler>> = {
  destinations: (agent, params) => destinations(agent, Number(params.get('pid'))),
  process: (agent, params, proc) => process(agent, Number(params.get('pid')), proc),
  family: (agent, params) => family(agent, Number(params.get('pid'))),
  journal: (agent, params) => journal(agent, Number(params.get('nodes'))),
  processes: (agent, params) => processes(agent, Number(params.get('node'))),
  loads,
  spans,
};

async function destinations(agent: ViewAgent, pid: number): Promise<Reply<DestinationsResponse>> {
  return toReply(await agent.destinations(pid), ({ cantmove, nodes }) => ({
    cantmove,
    reasons: Object.fromEntries(
      nodes.filter(({ message }) => message !== '').map(({ node, message }) => [node, message]),
    ),
  }));
}

async function process(agent: ViewAgent, pid: number, proc: string): Promise<Reply<ProcessResponse>> {
  const [list, why, history, output] = await Promise.all([
    agent.listProcesses({ pids: [pid], withReasons: true }),
    agent.why(pid),
    agent.history({ pid, fromMs: Date.now() - HOUR_MS }),
    readlink(`${proc}/${pid}/fd/1`).catch(() => ''), // fails for another user's process
  ]);
  if (!list.ok) return { ok: false, message: list.error.message };
  const [found] = list.value.processes;
  if (found === undefined) return { ok: false, message: `there is no process ${pid}` };
  const { args, ageMs, cantmove } = found;
  return {
    ok: true,
    process: { ...processRow(found), args, ageMs, cantmove, output },
    why: why.ok ? why.value.reasons : [why.error.message],
    spans: history.ok ? history.value.nodes.flatMap(spansOf) : [],
  };
}

async function processes(agent: ViewAgent, node: number): Promise<Reply<ProcessesResponse>> {
  const list = await agent.listProcesses({ pids: [], withReasons: false, node });
  return toReply(list, (reply) => ({ processes: reply.processes.map((row) => processRow(row)) }));
}

/** Lists the process with its ancestors and children. */
async function family(agent: ViewAgent, pid: number): Promise<Reply<ProcessesResponse>> {
  const list = await agent.listProcesses({ pids: [pid], withRelatives: true });
  return toReply(list, (reply) => ({ processes: reply.processes.map((row) => processRow(row)) }));
}

/**
 * Returns the last hour of the event log, limited to about MAX_ENTRIES entries. `nodes` is the number of
 * nodes. The page calls this once per connection, and gets later entries from the feed (feed.ts).
 */
async function journal(agent: ViewAgent, nodes: number): Promise<Reply<JournalResponse>> {
  const log = await agent.log({ last: Math.ceil(MAX_ENTRIES / Math.max(1, nodes)) });
  const sinceMs = Date.now() - HOUR_MS;
  return toReply(log, ({ entries }) => ({
    entries: entries
      .filter(({ timeMs, kind, pid }) => timeMs > sinceMs && (kind !== 'decision' || pid !== 0))
      .map(entryRow),
  }));
}

async function loads(agent: ViewAgent): Promise<Reply<LoadsResponse>> {
  const history = await agent.history({ fromMs: Date.now() - HOUR_MS, loadsOnly: true });
  return toReply(history, ({ nodes }) => ({ loads: nodes.map(loadsOf) }));
}

async function spans(agent: ViewAgent): Promise<Reply<SpansResponse>> {
  const history = await agent.history({ fromMs: Date.now() - HOUR_MS });
  return toReply(history, ({ nodes }) => ({ spans: nodes.flatMap(spansOf) }));
}

/**
 * Converts the result of an agent call to a reply for the page: the fields that `pick` selects, or the error
 * message.
 */
export function toReply<T, U extends object>(result: Result<T>, pick: (value: T) => U): Reply<U> {
  return result.ok ? { ok: true, ...pick(result.value) } : { ok: false, message: result.error.message };
}
