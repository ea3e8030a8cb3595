// Runs the agent's real two-phase commit (agent/migration/home/two-phase-commit.ts) on a simulated home node. This
// file supplies what the agent's environment supplies: RPCs, a clock, and the operations of a `Transaction`.
import { ok, type Refusal, type Result } from '../../../../proto';
import { RefusalError } from '../../../../proto/errors';
import {
  TwoPhaseCommit,
  type CommitClock,
  type Transaction,
} from '../../../../agent/migration/home/two-phase-commit';
import {
  mayCommit,
  sourceCleanupKind,
  type MigrationPlan,
} from '../../../../agent/migration/protocol/home-record';
import type { TreeRef } from '../../../../agent/migration/protocol/types';
import { unwrapReply } from '../../../../agent/cluster/rpc/peer-client';
import { StepTimer } from '../../../../agent/platform/daemon/step-timer';
import { joinRemote } from './home-monitor';
import type { ProtocolReply, ProtocolRequest, RequestKind } from './messages';
import { becomeDeputy } from './source-machine';
import type { Draft, HomeTree, ProtocolConfig, SimulatedAgent } from './state';

/** A migration that the home node has accepted. */
interface Attempt {
  readonly nodeId: number;
  readonly config: ProtocolConfig;
  readonly plan: MigrationPlan;
  readonly requester: number;
  readonly request: ProtocolRequest;
}

type Reply = Result<{ readonly refusal: null; readonly steps: [] }>;

/** The model's names for the RPCs that `TwoPhaseCommit` makes itself. */
const REQUEST_KINDS = {
  AwaitPaused: 'restore',
  StillPaused: 'restore',
  Resume: 'resume',
  Abort: 'abort',
} as const;

/** Runs one migration to its end, and replies to the requester. Never settles if the agent crashes meanwhile. */
export async function coordinate(agent: SimulatedAgent, attempt: Attempt): Promise<void> {
  const { nodeId, config } = attempt;
  const clock: CommitClock = {
    now: () => agent.now(),
    sleep: (ms) => sleep(agent, ms),
    yieldToSend: () => Promise.resolve(),
  };
  const peers = {
    call: (node: number, method: keyof typeof REQUEST_KINDS, tree: TreeRef, timeoutMs: number) =>
      call(
        agent,
        node,
        REQUEST_KINDS[method],
        tree,
        method === 'AwaitPaused' ? timeoutMs : Math.min(timeoutMs, config.rpcTimeoutMs),
      ),
  };
  // The model's participants do not fail after the decision, so a logged error is a bug.
  const log = {
    warn: () => undefined,
    error: (fields: object) => agent.fail(new Error(JSON.stringify(fields))),
  };
  const commit = new TwoPhaseCommit(
    { peers, log } as never,
    transactionOf(agent, attempt),
    new StepTimer(nodeId, () => agent.now()),
    clock,
  );
  const failure = await commit.run().then(
    () => undefined,
    (error: unknown) => {
      if (error instanceof RefusalError) return error.refusal;
      throw error;
    },
  );
  agent.act((draft) => finish(draft, attempt, failure));
}

function transactionOf(agent: SimulatedAgent, { config, plan, request }: Attempt): Transaction {
  const { source, target, before, after } = plan;
  const { pid } = before;
  const { limitRunnable } = request;
  const { rpcTimeoutMs } = config;
  const homeTree = (): HomeTree | undefined => agent.state()?.homes.get(pid);
  return {
    plan,
    target: { id: target, name: `n${target}`, address: '', port: 0 },
    sourceNode: source,
    restoreTimeoutMs: config.restoreTimeoutMs,
    participants: [
      {
        name: 'processes',
        prepare: () => sleep(agent, config.participantMs),
        check: () =>
          refuseIf(
            homeTree()?.isKilled !== false,
            'not-found',
            'the process was killed during the migration',
          ),
        commit: () => sleep(agent, config.commitMs),
      },
    ],
    describe: async () => void unwrapReply(await call(agent, source, 'describe', before, rpcTimeoutMs)),
    prepare: async () => {
      const fields = { peer: source, ...(limitRunnable === undefined ? {} : { limitRunnable }) };
      unwrapReply(await call(agent, target, 'prepare', after, rpcTimeoutMs, fields));
    },
    dump: async () => {
      // The home node's heartbeats pause, and with them the timeout for the source's silence.
      agent.act((draft) => updateTree(draft, pid, { joinId: 0, nextJoinMs: Infinity }));
      const fields = { peer: target, targetGeneration: after.generation };
      unwrapReply(await call(agent, source, 'dump', before, config.dumpTimeoutMs, fields));
    },
    writeRecord: () => {
      refuseIf(!mayCommit(homeTree()?.record, plan), 'busy', 'the home record has changed');
      refuseIf(agent.failsCommit(), 'failed', 'the record could not be written');
      const record = { node: target, generation: after.generation, source };
      agent.act((draft) => {
        draft.emit({ kind: 'commit', tree: after, record });
        updateTree(draft, pid, { record });
      });
    },
    endSource: async () => {
      if (sourceCleanupKind(plan) === 'deputies') agent.act((draft) => becomeDeputy(draft, pid));
      else await call(agent, source, 'discard', before, rpcTimeoutMs);
    },
    thawSource: async () => void (await call(agent, source, 'thaw', before, rpcTimeoutMs)),
  };
}

function refuseIf(condition: boolean, kind: Refusal['kind'], message: string): void {
  if (condition) throw new RefusalError({ kind, message });
}

function updateTree(draft: Draft, pid: number, change: Partial<HomeTree>): void {
  const tree = draft.state.homes.get(pid);
  if (tree !== undefined) draft.set('homes', pid, { ...tree, ...change });
}

// Resolves with the reply to the request whose ID `start` returns, or with undefined after the timeout.
function wait(
  agent: SimulatedAgent,
  timeoutMs: number,
  start: (draft: Draft) => number,
): Promise<ProtocolReply | undefined> {
  return new Promise((resolve) =>
    agent.act((draft) => draft.set('waits', start(draft), { deadlineMs: draft.now + timeoutMs, resolve })),
  );
}

async function sleep(agent: SimulatedAgent, ms: number): Promise<void> {
  if (ms > 0) await wait(agent, ms, (draft) => draft.nextId());
}

async function call(
  agent: SimulatedAgent,
  node: number,
  kind: RequestKind,
  tree: TreeRef,
  timeoutMs: number,
  fields: Pick<ProtocolRequest, 'peer' | 'targetGeneration' | 'limitRunnable'> = {},
): Promise<Reply> {
  const reply = await wait(agent, timeoutMs, (draft) => draft.request(node, kind, tree, fields));
  if (reply === undefined) return { ok: false, error: { kind: 'unreachable', message: `${kind} timed out` } };
  return reply.ok
    ? ok({ refusal: null, steps: [] })
    : { ok: false, error: { kind: reply.refusalKind ?? 'failed', message: reply.reason } };
}

function finish(draft: Draft, { requester, request }: Attempt, failure: Refusal | undefined): void {
  const { pid } = request.tree;
  draft.reply(
    requester,
    request,
    failure && { ok: false, refusalKind: failure.kind, reason: failure.message },
  );
  const tree = draft.state.homes.get(pid);
  if (tree?.record === undefined) return draft.set('homes', pid, undefined);
  // While the heartbeats were paused, the remote node's silence must not count toward the timeout.
  const lastContactMs = tree.nextJoinMs === Infinity ? draft.awakeMs : tree.lastContactMs;
  updateTree(draft, pid, { isMigrating: false, lastContactMs });
  joinRemote(draft, pid);
}
