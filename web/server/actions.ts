// The handlers for krgview's POST /do/NAME requests. Each handler validates the request body and calls the
// agent (krgd), with the permissions of the user who started krgview.
import { array, boolean, integer, number, object, parse, picklist, pipe, string } from 'valibot';
import type { ViewAgent } from '../view-agent';
import type { Reply, DrainProgress, MigrateResponse } from '../wire';
import { toReply } from './queries';

type ActionHandler = (agent: ViewAgent, body: unknown) => Promise<Reply<object>>;

const REASON = 'requested in krgview';
const pid = pipe(number(), integer());
const MigrateBody = object({ pid, target: string() });
const LockBody = object({ pid, on: boolean() });
const SignalBody = object({ pids: array(pid), number: picklist([9, 15, 18, 19]) });
const BalanceBody = object({ on: boolean() });
const DrainBody = object({ node: string() });

/** The handlers by NAME in the path /do/NAME. */
export const ACTIONS: Readonly<Record<string, ActionHandler>> = { move, lock, signal, balance };

async function move(agent: ViewAgent, body: unknown): Promise<Reply<MigrateResponse>> {
  const done = await agent.migrate({ ...parse(MigrateBody, body), reason: REASON });
  return toReply(done, ({ node, downtimeMs, note }) => ({ node, downtimeMs, note }));
}

async function lock(agent: ViewAgent, body: unknown): Promise<Reply<object>> {
  const { pid: locked, on } = parse(LockBody, body);
  const changes = [{ set: 'lock', spec: on ? 'on' : 'off' }];
  return toReply(await agent.capabilities({ pid: locked, changes }), () => ({}));
}

async function signal(agent: ViewAgent, body: unknown): Promise<Reply<object>> {
  const { pids, number: value } = parse(SignalBody, body);
  const targets = pids.map((id) => ({ kind: 'process', id }));
  const done = await agent.control({ action: 'kill', value, targets });
  const failed = done.ok
    ? done.value.results.find(({ errno, message }) => errno !== 0 || message !== '')
    : undefined;
  if (failed === undefined) return toReply(done, () => ({}));
  return { ok: false, message: failed.message === '' ? refusalOf(failed.errno) : failed.message };
}

function refusalOf(errno: number): string {
  if (errno === 1) return 'cannot send the signal: the process belongs to another user';
  return errno === 3 ? 'the process has already exited' : `cannot send the signal (errno ${errno})`;
}

async function balance(agent: ViewAgent, body: unknown): Promise<Reply<object>> {
  const done = await agent.balance(parse(BalanceBody, body).on);
  return toReply(done, ({ unreachable }) => ({ unreachable }));
}

/**
 * Migrates all automatically migratable processes off a node, until none is left or `stop` is aborted. Calls
 * `send` for each progress event, and for a failure.
 */
export async function drain(
  agent: ViewAgent,
  body: unknown,
  send: (event: DrainProgress) => void,
  stop: AbortSignal,
): Promise<void> {
  const { node } = parse(DrainBody, body);
  const done = await agent.drain(
    { node },
    ({ treeCount, pid: about, comm, target, reason }) =>
      send({ treeCount, pid: about, comm, target, reason, refused: '' }),
    stop,
  );
  if (!done.ok) send({ treeCount: 0, pid: 0, comm: '', target: '', reason: '', refused: done.error.message });
}
