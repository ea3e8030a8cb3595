// Prevents PID reuse after a reboot. Processes that migrated away before this node rebooted may still exist
// on other nodes, with PIDs from this node's ranges. This module queries each such node once, and moves the
// PID cursors (`ns_last_pid`) so that the kernel skips those PIDs. See docs/design/pids-and-proc.md.
import { join } from 'node:path';
import { guestRange, homeNode } from '../../../proto';
import type { AgentContext } from '../../context';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { tryReadFile, replaceFile } from '../../platform/daemon/replace-file';
import { execFile } from '../../platform/linux/child-process';
import { largestFreeRange } from '../../platform/linux/pid-cursor';

type Dependencies = Pick<
  AgentContext,
  'config' | 'guestNamespace' | 'journal' | 'peers' | 'pidCursor' | 'remoteTrees'
>;

const CURSOR_FILE = '/proc/sys/kernel/ns_last_pid';
const STARTUP_QUERY_TIMEOUT_MS = 300; // short, because the agent serves no requests meanwhile
const QUERY_TIMEOUT_MS = 2_000;
const SET_CURSOR_TIMEOUT_MS = 5_000;

/**
 * Finds and reserves the PIDs that are still in use on other nodes, for `limits.home_timeout_s` after
 * startup.
 */
export class ReservedPids {
  private readonly answeredNodes = new Set<number>();
  private readonly reserved: number[] = [];

  private readonly startedMs = awakeMs();
  private readonly sinceMs = performance.now();

  /** @param hasRunBefore whether an agent has previously run with this node's disk */
  private constructor(
    private readonly agent: Dependencies,
    private readonly hasRunBefore: boolean,
  ) {}

  /**
   * Runs the first round of queries. Call before the agent answers other nodes. Otherwise a node could learn
   * that its guest is unknown here and kill the guest before the query. The query would then miss a PID that
   * remains in use for a moment.
   */
  static async start(agent: Dependencies): Promise<ReservedPids> {
    const reservedPids = new ReservedPids(agent, recordAgentStart(agent));
    await reservedPids.poll(reservedPids.startedMs, () => undefined, STARTUP_QUERY_TIMEOUT_MS);
    return reservedPids;
  }

  /**
   * Queries the nodes that have not replied yet, except nodes that have reported zero guests since this agent
   * started. Called periodically. On the first ever start, only nodes that report guests are queried.
   * Otherwise, when many new nodes start together, every node would connect to every other node.
   *
   * The reservations end after `limits.home_timeout_s`. By then, guests without contact to their home node
   * are suspended, and they are killed as soon as their node reaches this node.
   *
   * @param nowMs the current time from `awakeMs()`
   * @param guestCountOf returns the number of guests that a node has reported since `sinceMs`, or undefined
   *   without a report
   */
  async poll(
    nowMs: number,
    guestCountOf: (id: number, sinceMs: number) => number | undefined,
    timeoutMs = QUERY_TIMEOUT_MS,
  ): Promise<void> {
    if (nowMs - this.startedMs > 1000 * this.agent.config.limits.home_timeout_s) return this.releaseAll();
    const mayHaveGuests = (guests: number | undefined): boolean =>
      guests === undefined ? this.hasRunBefore : guests > 0;
    const targets = this.agent.peers.otherNodes.filter(
      ({ id }) => !this.answeredNodes.has(id) && mayHaveGuests(guestCountOf(id, this.sinceMs)),
    );
    const found = (await Promise.all(targets.map(({ id }) => this.queryNode(id, timeoutMs)))).flat();
    if (found.length === 0) return;
    this.reserved.push(...found);
    this.agent.journal.add(
      'note',
      `other nodes still run ${found.length} processes from before ${this.agent.peers.self.name} started: their PIDs are reserved`,
    );
    this.agent.pidCursor.avoid(found);
    await this.setGuestCursor();
  }

  private async queryNode(id: number, timeoutMs: number): Promise<number[]> {
    const { self } = this.agent.peers;
    const answer = await this.agent.peers.call(
      id,
      'ListProcesses',
      { pids: [], withReasons: false, node: id },
      timeoutMs,
    );
    if (!answer.ok) return [];
    this.answeredNodes.add(id);
    const trackedPids = new Set(this.agent.remoteTrees.all().flatMap(({ record }) => record.pids));
    return answer.value.processes
      .map(({ pid }) => pid)
      .filter((pid) => homeNode(pid) === self.id && !trackedPids.has(pid));
  }

  // Moves the PID cursor of the guest namespace to the largest free range. Children forked by guests get
  // their PIDs from the upper half of this node's PIDs. krg-init, PID 1 of the guest namespace, manages that
  // cursor, and continues from the value written here.
  private async setGuestCursor(): Promise<void> {
    const range = guestRange(this.agent.peers.self.id);
    const freeRange = largestFreeRange(range, this.reserved);
    if (freeRange.low === range.low) return;
    const [program = '', ...rest] = this.agent.guestNamespace.commandPrefix;
    // After a mere restart of the agent, the cursor is already past the reserved PIDs. Moving the cursor back
    // would reuse the thread IDs of the trees that have left, which could then not return.
    const highest = this.reserved.reduce((max, pid) => Math.max(max, pid), 0);
    const script = `[ "$(cat ${CURSOR_FILE})" -ge ${highest} ] || echo ${freeRange.low} >${CURSOR_FILE}`;
    await execFile(program, [...rest, 'sh', '-c', script], { timeout: SET_CURSOR_TIMEOUT_MS });
  }

  private releaseAll(): void {
    for (const { id } of this.agent.peers.otherNodes) this.answeredNodes.add(id);
    if (this.reserved.length > 0) this.agent.pidCursor.release(this.reserved);
    this.reserved.length = 0;
  }
}

// Creates the marker file for this start, and returns whether the file already existed. If the file cannot be
// written, the next start could not detect this start, so every start conservatively counts as a restart.
function recordAgentStart({ config }: Dependencies): boolean {
  const file = join(config.paths.lib, 'started');
  if (tryReadFile(file) !== undefined) return true;
  try {
    replaceFile(file, '');
    return false;
  } catch {
    return true;
  }
}
