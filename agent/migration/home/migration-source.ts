// Where a move takes a unit from, as its home asks for it: the node on which it runs.
import type {
  DescribeReply__Output,
  DumpReply__Output,
  PrepareReply__Output,
  Result,
  TreeDescription__Output,
} from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import type { MigrationPlan } from '../protocol/home-record';
import { refusalOfResult, unwrapReply } from '../../cluster/rpc/peer-client';
import { reportedUserName } from '../../platform/linux/user-names';
import type { StreamPosition } from '../../platform/daemon/record-store';
import { sanitizeDescription } from '../common/sanitize-description';
import type { RemoteTree } from '../trees/remote-tree';
import type { AgentContext } from '../../context';

const RPC_TIMEOUT_MS = 5_000;
const DESCRIBE_TIMEOUT_MS = 15_000; // it looks at all that a unit has, and others may leave a busy node with it
const DUMP_TIMEOUT_MS = 420_000;
// for memory that still follows from the last move; then the user may try again
const POSTCOPY_WAIT_TIMEOUT_MS = 60_000;
const POSTCOPY_POLL_INTERVAL_MS = 100;

/** What has the unit before a move, and lets go of it only after the commit. Each rejects with why it cannot. */
export interface MigrationSource {
  /** Node that sends images and memory. */
  readonly node: number;
  /** Where the streams of a unit stood that is taken from the past. */
  readonly streams?: readonly StreamPosition[];
  describe(): Promise<TreeDescription__Output>;
  /** It will probably be dumped soon. */
  expectDump(): void;
  /** From then on nothing of it runs, and the target has its images. */
  dump(target: number, prepared: PrepareReply__Output, mode: string): Promise<DumpReply__Output>;
  /** Before the commit: it is as if nothing had been tried. */
  thaw(): Promise<void>;
  /** After the commit: nothing of it is left there. */
  discard(): Promise<void>;
}

/**
 * What `source` says of a unit of this home, with the names of its users here; a host says nothing of its rights.
 * Throws why it cannot move.
 */
export function readDescription(
  { remoteTrees, peers }: Pick<AgentContext, 'remoteTrees' | 'peers'>,
  source: number,
  reply: Result<DescribeReply__Output>,
): TreeDescription__Output {
  const { description } = unwrapReply(reply);
  if (description === null) throw new RefusalError(refusal('empty-description'));
  const sanitized = peers.isTrusted(source)
    ? description
    : withHomeCredentials(remoteTrees.get(description.tree?.pid ?? 0), description);
  const processes = sanitized.processes.map((process) => ({
    ...process,
    userName: reportedUserName(process.uid),
  }));
  return { ...sanitized, processes };
}

function withHomeCredentials(
  remoteTree: RemoteTree | undefined,
  description: TreeDescription__Output,
): TreeDescription__Output {
  const user = remoteTree?.user ?? null;
  if (remoteTree === undefined || user === null) throw new RefusalError(refusal('owner-unknown'));
  const limits = (remoteTree.record.limits ?? null) as TreeDescription__Output['limits'];
  return sanitizeDescription(description, { user, limits });
}

export class RunningTreeSource implements MigrationSource {
  readonly node: number;

  constructor(
    private readonly agent: Pick<AgentContext, 'remoteTrees' | 'journal' | 'peers'>,
    private readonly plan: MigrationPlan,
  ) {
    this.node = plan.source;
  }

  // A unit whose memory still follows from its last move is `busy` for as long: that is waited for.
  async describe(): Promise<TreeDescription__Output> {
    const { peers } = this.agent;
    const { before } = this.plan;
    const deadlineMs = performance.now() + POSTCOPY_WAIT_TIMEOUT_MS;
    let reply = await peers.call(this.node, 'Describe', before, DESCRIBE_TIMEOUT_MS);
    while (refusalOfResult(reply)?.kind === 'busy' && performance.now() <= deadlineMs) {
      await new Promise((resolve) => setTimeout(resolve, POSTCOPY_POLL_INTERVAL_MS));
      reply = await peers.call(this.node, 'Describe', before, DESCRIBE_TIMEOUT_MS);
    }
    return readDescription(this.agent, this.node, reply);
  }

  expectDump(): void {
    void this.agent.peers.call(this.node, 'ExpectDump', this.plan.before, RPC_TIMEOUT_MS);
  }

  async dump(
    target: number,
    { data, files, homeNetwork }: PrepareReply__Output,
    mode: string,
  ): Promise<DumpReply__Output> {
    const { before, after } = this.plan;
    const request = { tree: before, target, generation: after.generation, mode, data, files, homeNetwork };
    return unwrapReply(await this.agent.peers.call(this.node, 'Dump', request, DUMP_TIMEOUT_MS));
  }

  async thaw(): Promise<void> {
    await this.agent.peers.call(this.node, 'Thaw', this.plan.before, RPC_TIMEOUT_MS);
  }

  async discard(): Promise<void> {
    const { peers, journal } = this.agent;
    const { before } = this.plan;
    const name = peers.name(this.node);
    const refusal = refusalOfResult(await peers.call(this.node, 'Discard', before, RPC_TIMEOUT_MS));
    if (refusal === undefined) return;
    const note = `the old copy of ${before.pid} on ${name} stays frozen and will be discarded when ${name} responds`;
    journal.add('note', `${note}: ${refusal.message}`, before);
  }
}
