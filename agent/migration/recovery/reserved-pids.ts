// PIDs of this node's ranges that programs on other nodes still have after a reboot of this one: each node that may
// have such is asked once, and the PID cursors go round them.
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

const STARTUP_QUERY_TIMEOUT_MS = 300; // nobody is served meanwhile
const QUERY_TIMEOUT_MS = 2_000;
const SET_CURSOR_TIMEOUT_MS = 5_000;

export class ReservedPids {
  private readonly answeredNodes = new Set<number>();
  private readonly reserved: number[] = [];

  private readonly startedMs = awakeMs();
  private readonly sinceMs = performance.now();

  /** `hasPast`: whether an agent has run with this disk before. */
  private constructor(
    private readonly agent: Dependencies,
    private readonly hasRunBefore: boolean,
  ) {}

  /**
   * Asks for the first time, before anybody is told that this node does not know a body: it would be ended at
   * once, and yet be there for a moment.
   */
  static async start(agent: Dependencies): Promise<ReservedPids> {
    const reservedPids = new ReservedPids(agent, recordAgentStart(agent));
    await reservedPids.poll(reservedPids.startedMs, () => undefined, STARTUP_QUERY_TIMEOUT_MS);
    return reservedPids;
  }

  /**
   * Asks those that have not answered, unless they have told since this node was started that they have no guests
   * (`guestsOf`; undefined: they have not told). A node without a past asks only who tells of some: where many are
   * started at once each would connect to all. `nowMs` as awake-clock.ts counts. Periodic.
   * Bodies that nobody looks after stand still after `home_timeout_s`, and end when they hear of this node.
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

  // Children born in bodies have the other half; krg-init keeps that cursor, which goes on from where it is
  // put.
  private async setGuestCursor(): Promise<void> {
    const range = guestRange(this.agent.peers.self.id);
    const freeRange = largestFreeRange(range, this.reserved);
    if (freeRange.low === range.low) return;
    const [program = '', ...rest] = this.agent.guestNamespace.commandPrefix;
    await execFile(program, [...rest, 'sh', '-c', `echo ${freeRange.low} >/proc/sys/kernel/ns_last_pid`], {
      timeout: SET_CURSOR_TIMEOUT_MS,
    });
  }

  private releaseAll(): void {
    for (const { id } of this.agent.peers.otherNodes) this.answeredNodes.add(id);
    if (this.reserved.length > 0) this.agent.pidCursor.release(this.reserved);
    this.reserved.length = 0;
  }
}

// Whether an earlier start was noted; where this one cannot be, the next could not tell, so each counts as a later one.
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
