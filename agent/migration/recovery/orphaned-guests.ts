// Handles guests (processes that run here for another home node) whose relay connection to the home node has
// been down for a while. Queries the home node, and then resumes or kills the guest according to the reply.
// If the home node stays unreachable, the guest is suspended, and eventually killed.
import { decideGuest, PERMANENT_FAILURE_MS } from '../protocol/in-doubt';
import type { AgentContext } from '../../context';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { Guest } from '../trees/guest';
import { queryLocation } from '../common/query-location';
import { continueCutCalls } from '../source/cut-calls';
import type { FrozenTrees } from '../source/frozen-trees';
import { guestRootedAt } from '../trees/nested-trees';

const QUERY_HOME_AFTER_MS = 2000; // A home node whose agent restarts normally reconnects within this time.
const RPC_TIMEOUT_MS = 1000;

// Children that outlive the root keep running without a relay and without a home record. A suspended guest always
// needs a verdict, because nothing else resumes or kills such a guest.
function needsVerdict({ isSuspended, detachedSinceMs, record }: Guest): boolean {
  return isSuspended || (detachedSinceMs !== undefined && record.rootEnded !== true);
}

/** Polls the home nodes of disconnected guests and applies the verdict of `decideGuest`. */
export class OrphanedGuests {
  constructor(
    private readonly agent: Pick<
      AgentContext,
      | 'cgroups'
      | 'config'
      | 'guests'
      | 'journal'
      | 'nativeDirectory'
      | 'peers'
      | 'remoteTrees'
      | 'sleepTimes'
      | 'table'
    >,
    private readonly frozen: Pick<FrozenTrees, 'get'>,
  ) {}

  /** Checks all guests once. Called periodically; the caller must not overlap calls. */
  async check(nowMs: number): Promise<void> {
    await Promise.all(this.agent.guests.all().map((guest) => this.checkGuest(guest, nowMs)));
  }

  // The suspension has cut blocked transfers short. The repair reads the program's files, and so needs the home node.
  private async resume(guest: Guest): Promise<void> {
    const { guests, table } = this.agent;
    if (!guest.isSuspended) return;
    await table.refreshAfterFreeze();
    await continueCutCalls(this.agent, this.processesOf(guest));
    if (guests.get(guest.record.pid) === guest) guests.resume(guest);
  }

  // Returns the guest's tree, or the survivors of a root that has ended.
  private processesOf({ record }: Guest): NodeProcess[] {
    const { guests, table } = this.agent;
    const root = table.byPid(record.pid);
    if (root !== undefined && guestRootedAt(this.agent, root) !== undefined) return table.treeOf(root);
    return guests
      .outerPidsOf(record)
      .flatMap((outerPid) => table.byOuterPid(outerPid) ?? [])
      .filter(({ kind }) => kind === 'guest');
  }

  private async checkGuest(guest: Guest, nowMs: number): Promise<void> {
    const detachedMs = guest.detachedSinceMs === undefined ? 0 : nowMs - guest.detachedSinceMs;
    if (detachedMs < QUERY_HOME_AFTER_MS && !guest.isSuspended) return;
    if (!needsVerdict(guest)) return this.checkDeputies(guest, detachedMs);
    const { pid, home } = guest.record;
    const { peers, guests, config } = this.agent;
    const timeoutS = config.limits.home_timeout_s;
    const answer = await queryLocation(this.agent, guest.record, RPC_TIMEOUT_MS);
    // The guest has reconnected, or the guest or its root has exited during the query.
    if (guests.get(pid) !== guest || !needsVerdict(guest)) return;
    const verdict = decideGuest(this.describeCopy(guest), answer, detachedMs, 1000 * timeoutS);
    if (verdict === 'run') await this.resume(guest);
    else if (verdict === 'suspend')
      await guests.suspend(guest, `home node ${peers.name(home)} has been unreachable for ${timeoutS} s`);
    else if (verdict === 'end-silent')
      await guests.kill(guest, `home node ${peers.name(home)} has been unreachable for a day`);
    else if (verdict === 'end-unknown')
      await guests.kill(guest, `home node ${peers.name(home)} no longer has a record of the process`);
  }

  // The home node reports the end of the last deputy only once, so this node may have missed the report.
  private async checkDeputies(guest: Guest, detachedMs: number): Promise<void> {
    const { pid, generation, deputiesEnded } = guest.record;
    if (deputiesEnded === true) return;
    const answer = await queryLocation(this.agent, guest.record, RPC_TIMEOUT_MS);
    const isForgotten =
      answer === undefined ? detachedMs > PERMANENT_FAILURE_MS : answer.generation !== generation;
    if (isForgotten && this.agent.guests.get(pid) === guest) this.agent.guests.markDeputiesEnded(guest);
  }

  // Builds the input of `decideGuest`.
  private describeCopy({
    record: { pid, generation, rootEnded },
    isRestartable,
  }: Guest): Parameters<typeof decideGuest>[0] {
    const node = this.agent.peers.self.id;
    const frozen = this.frozen.get(pid);
    const isFrozen = frozen?.record.generation === generation;
    // The shim has frozen a job too, and without a record nothing renews the job's lease.
    const mayOutliveRecord = rootEnded === true && !isRestartable;
    return { node, generation, isFrozen, isBeingDumped: frozen?.phase === 'dumping', mayOutliveRecord };
  }
}
