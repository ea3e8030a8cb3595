// The home node's interface to the source of a migration, and the implementation for a running process tree,
// which makes RPCs to the node where the tree runs. checkpoint-source.ts has the implementation for a
// checkpoint.
import type {
  DescribeReply__Output,
  DumpReply__Output,
  PrepareReply__Output,
  Result,
  TreeDescription__Output,
} from '../../../proto';
import { cannotMigrate, refusal, RefusalError, type Refusal } from '../../../proto/errors';
import type { MigrationPlan } from '../protocol/home-record';
import { refusalIn, refusalOfResult, unwrapReply } from '../../cluster/rpc/peer-client';
import type { MigrationOptions } from '../common/operations';
import type { StreamPosition } from '../../platform/daemon/record-store';
import { assertRecordedCredentials } from '../common/recorded-credentials';
import type { AgentContext } from '../../context';
import type { OwnerFields } from '../../../proto/owner';

const RPC_TIMEOUT_MS = 5_000;
// Describe inspects every resource of the tree, possibly on a busy node that other trees are leaving at the
// same time.
const DESCRIBE_TIMEOUT_MS = 15_000;
const DUMP_TIMEOUT_MS = 420_000;
// How long to wait for the post-copy of the previous migration to finish. After that, the migration fails and
// the user can retry.
const POSTCOPY_WAIT_TIMEOUT_MS = 60_000;
const POSTCOPY_POLL_INTERVAL_MS = 100;

/**
 * Holds a process tree before a migration, and releases the tree only after the commit. If `describe` or
 * `dump` fails, the promise rejects with the reason.
 */
export interface MigrationSource {
  /** The ID of the node that sends the images and the memory. */
  readonly node: number;
  /** The stream positions at the checkpoint. Defined only for a restart from a checkpoint. */
  readonly streams?: readonly StreamPosition[];
  describe(): Promise<TreeDescription__Output>;
  /** Hints that `dump` will probably be called soon, so that the source can start CRIU early. */
  expectDump(): void;
  /** Dumps the tree. When the promise resolves, no process of the tree runs and the target has the images. */
  dump(target: number, prepared: PrepareReply__Output, mode: string): Promise<DumpReply__Output>;
  /**
   * Rejects if a file of the tree has been replaced since the freeze. Call after the target has opened the files.
   * Only a frozen tree holds its files, so a source of stored images lacks this method.
   *
   * @returns whether the source has answered
   */
  checkFiles?(): Promise<boolean>;
  /** Rolls back before the commit, and leaves the tree as if no migration had been attempted. */
  thaw(): Promise<void>;
  /** Removes the source's copy of the tree, after the commit. */
  discard(): Promise<void>;
}

/**
 * Unwraps the reply of node `source` to Describe. The home node's record of the tree `pid` bounds the
 * credentials.
 *
 * @throws {RefusalError} if the tree cannot migrate
 */
export function readDescription(
  { remoteTrees, peers }: Pick<AgentContext, 'remoteTrees' | 'peers'>,
  pid: number,
  source: number,
  reply: Result<DescribeReply__Output>,
): TreeDescription__Output {
  const { description } = unwrapReply(reply);
  if (description === null) throw new RefusalError(refusal('empty-description'));
  const record = remoteTrees.get(pid)?.record;
  // Only a tree that has never left this node has no record.
  if (record === undefined && source !== peers.self.id) throw new RefusalError(refusal('owner-unknown'));
  if (record !== undefined) assertRecordedCredentials(description, record);
  return description;
}

/** Returns why the described tree is not at a safe point, or undefined if it is. */
export function unsafePointOf({
  unsafePoint,
  processes: [root],
}: TreeDescription__Output): Refusal | undefined {
  const reason = refusalIn({ refusal: unsafePoint });
  return reason && cannotMigrate(root?.pid ?? 0, root?.comm ?? 'process', reason);
}

/** A migration source for a running tree. Forwards each operation to the node where the tree runs. */
export class RunningTreeSource implements MigrationSource {
  readonly node: number;
  /** The owner according to `describe`. The source dumps the tree only with these credentials. */
  private owner: Partial<OwnerFields> = {};

  constructor(
    private readonly agent: Pick<AgentContext, 'remoteTrees' | 'journal' | 'peers'>,
    private readonly plan: MigrationPlan,
    private readonly options: Pick<MigrationOptions, 'force' | 'needsPermission'> = {},
  ) {
    this.node = plan.source;
  }

  // The source replies with a refusal of kind `busy` while the restore, post-copy or lock transfer of the
  // previous migration is in progress. Poll until that migration has finished.
  async describe(): Promise<TreeDescription__Output> {
    const { peers } = this.agent;
    const { before } = this.plan;
    const deadlineMs = performance.now() + POSTCOPY_WAIT_TIMEOUT_MS;
    let reply = await peers.call(this.node, 'Describe', before, DESCRIBE_TIMEOUT_MS);
    while (refusalOfResult(reply)?.kind === 'busy' && performance.now() <= deadlineMs) {
      await new Promise((resolve) => setTimeout(resolve, POSTCOPY_POLL_INTERVAL_MS));
      reply = await peers.call(this.node, 'Describe', before, DESCRIBE_TIMEOUT_MS);
    }
    const description = readDescription(this.agent, before.pid, this.node, reply);
    const unsafePoint = this.options.force === true ? undefined : unsafePointOf(description);
    if (unsafePoint !== undefined) throw new RefusalError(unsafePoint);
    this.owner = { user: description.user, isRoot: description.isRoot };
    return description;
  }

  expectDump(): void {
    void this.agent.peers.call(this.node, 'ExpectDump', this.plan.before, RPC_TIMEOUT_MS);
  }

  async dump(
    target: number,
    { data, files, homeNetwork }: Pick<PrepareReply__Output, 'data' | 'files' | 'homeNetwork'>,
    mode: string,
    isSuspension = false,
  ): Promise<DumpReply__Output> {
    const { before, after } = this.plan;
    const request = { tree: before, target, generation: after.generation, mode, data, files, homeNetwork };
    const { force = false, needsPermission = false } = this.options;
    return unwrapReply(
      await this.agent.peers.call(
        this.node,
        'Dump',
        { ...request, ...this.owner, force, needsPermission, isSuspension },
        DUMP_TIMEOUT_MS,
      ),
    );
  }

  // A source that does not answer cannot veto the commit, because the target may have the only copy of the tree.
  async checkFiles(): Promise<boolean> {
    const reply = await this.agent.peers.call(this.node, 'CheckFiles', this.plan.before, RPC_TIMEOUT_MS);
    if (reply.ok) unwrapReply(reply);
    return reply.ok;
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

/** Returns the result of `dump` for a source that sends images from the disk. */
export function describeStoredDump(
  { processes, channels, ppid, limits }: TreeDescription__Output,
  modeReason: string,
): DumpReply__Output {
  const transfer = { steps: [], mode: 'copy', modeReason };
  return {
    refusal: null,
    processes,
    channels,
    ppid,
    limits,
    hasNewOrphans: false,
    mustEndFirst: false,
    ...transfer,
  };
}
