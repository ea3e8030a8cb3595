// PIDs of this node's ranges that programs on other nodes still have after a reboot of this one: each node that may
// have such is asked once, and the PID cursors go round them.
import { join } from 'node:path';
import { guestRange, homeNode } from '../../proto';
import type { Machine } from '../units/machine';
import { awakeMs } from '../daemon/awake-clock';
import { readReplaced, replaceFile } from '../daemon/replace-file';
import { execFile } from '../linux/child-process';
import { partWithout } from '../linux/pid-cursor';

const FIRST_LIMIT_MS = 300; // nobody is served meanwhile
const ASK_LIMIT_MS = 2_000;
const SET_LIMIT_MS = 5_000;

export class HeldPids {
  private readonly answered = new Set<number>();
  private readonly held: number[] = [];

  private readonly startedMs = awakeMs();
  private readonly sinceMs = performance.now();

  /** `hasPast`: whether an agent has run with this disk before. */
  private constructor(
    private readonly agent: Machine,
    private readonly hasPast: boolean,
  ) {}

  /**
   * Asks for the first time, before anybody is told that this node does not know a body: it would be ended at
   * once, and yet be there for a moment.
   */
  static async begin(agent: Machine): Promise<HeldPids> {
    const held = new HeldPids(agent, noteStart(agent));
    await held.check(held.startedMs, () => undefined, FIRST_LIMIT_MS);
    return held;
  }

  /**
   * Asks those that have not answered, unless they have told since this node was started that they have no guests
   * (`guestsOf`; undefined: they have not told). A node without a past asks only who tells of some: where many are
   * started at once each would connect to all. `nowMs` as awake-clock.ts counts. Periodic.
   * Bodies that nobody looks after stand still after `home_lost_s`, and end when they hear of this node.
   */
  async check(
    nowMs: number,
    guestsOf: (id: number, sinceMs: number) => number | undefined,
    limitMs = ASK_LIMIT_MS,
  ): Promise<void> {
    if (nowMs - this.startedMs > 1000 * this.agent.config.limits.home_lost_s) return this.finish();
    const mayHaveSome = (guests: number | undefined): boolean =>
      guests === undefined ? this.hasPast : guests > 0;
    const asked = this.agent.peers.others.filter(
      ({ id }) => !this.answered.has(id) && mayHaveSome(guestsOf(id, this.sinceMs)),
    );
    const found = (await Promise.all(asked.map(({ id }) => this.ask(id, limitMs)))).flat();
    if (found.length === 0) return;
    this.held.push(...found);
    this.agent.journal.add(
      'note',
      `other nodes still have ${found.length} programs from before ${this.agent.peers.self.name} was started: their PIDs are not given out again`,
    );
    this.agent.pidCursor.avoid(found);
    await this.setGuestCursor();
  }

  private async ask(id: number, limitMs: number): Promise<number[]> {
    const { self } = this.agent.peers;
    const answer = await this.agent.peers.ask(
      id,
      'ListProcesses',
      { pids: [], withReasons: false, node: id },
      limitMs,
    );
    if (!answer.ok) return [];
    this.answered.add(id);
    const known = new Set(this.agent.awayUnits.all().flatMap(({ record }) => record.members));
    return answer.value.processes
      .map(({ pid }) => pid)
      .filter((pid) => homeNode(pid) === self.id && !known.has(pid));
  }

  // Children born in bodies have the other half; krg-init keeps that cursor, which goes on from where it is
  // put.
  private async setGuestCursor(): Promise<void> {
    const range = guestRange(this.agent.peers.self.id);
    const part = partWithout(range, this.held);
    if (part.low === range.low) return;
    const [program = '', ...rest] = this.agent.guest.enter;
    await execFile(program, [...rest, 'sh', '-c', `echo ${part.low} >/proc/sys/kernel/ns_last_pid`], {
      timeout: SET_LIMIT_MS,
    });
  }

  private finish(): void {
    for (const { id } of this.agent.peers.others) this.answered.add(id);
    if (this.held.length > 0) this.agent.pidCursor.release(this.held);
    this.held.length = 0;
  }
}

// Whether an earlier start was noted; where this one cannot be, the next could not tell, so each counts as a later one.
function noteStart({ config }: Machine): boolean {
  const file = join(config.paths.lib, 'started');
  if (readReplaced(file) !== undefined) return true;
  try {
    replaceFile(file, '');
    return false;
  } catch {
    return true;
  }
}
