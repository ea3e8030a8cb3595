// Units of this home whose host has died: those that are to survive it are begun again from their last save, on the
// best node that takes them.
import type { Coordinator } from '../home/coordinator';
import type { SavedRecord } from '../../daemon/record-store';
import type { AwayUnit } from '../../units/away-unit';
import type { Machine } from '../../units/machine';

const FIRST_PAUSE_MS = 5000;
const LONGEST_PAUSE_MS = 600_000;

/** From one save. */
interface Attempts {
  readonly saved: SavedRecord;
  readonly pauseMs: number;
  /** On performance.now()'s clock; infinite while one is under way. */
  readonly nextMs: number;
}

/** The node with the most room of those that are fit, by number. */
type Choose = (isFit: (node: number) => boolean) => number | undefined;

export class LostHosts {
  private readonly attempts = new WeakMap<AwayUnit, Attempts>();
  private readonly hopeless = new WeakSet<AwayUnit>();

  constructor(
    private readonly agent: Pick<Machine, 'awayUnits' | 'journal' | 'log' | 'peers'>,
    private readonly coordinator: Pick<Coordinator, 'beginAgain'>,
    private readonly choose: Choose,
  ) {}

  /**
   * Whether the unit is being begun again, or will be: asked as long as it has no body. False: it has ended with that.
   * One that brings down whoever runs it comes back later and later, until it has been saved anew.
   */
  take(unit: AwayUnit, reason: string): boolean {
    const { pid, members, saved } = unit.record;
    if (saved?.survives !== true || !members.includes(pid) || this.hopeless.has(unit)) return false;
    if (this.agent.awayUnits.locate(pid).moving) return true; // it was just being saved, which fails soon
    const earlier = this.attempts.get(unit);
    const isFirst = earlier?.saved.directory !== saved.directory;
    if (!isFirst && performance.now() < earlier.nextMs) return true;
    const pauseMs = isFirst ? FIRST_PAUSE_MS : Math.min(2 * earlier.pauseMs, LONGEST_PAUSE_MS);
    this.attempts.set(unit, { saved, pauseMs, nextMs: Infinity });
    this.beginAgain(unit, saved, reason)
      .catch((error: unknown) => this.agent.log.error({ pid, error: String(error) }, 'cannot begin it again'))
      .finally(() => this.attempts.set(unit, { saved, pauseMs, nextMs: performance.now() + pauseMs }));
    return true;
  }

  private async beginAgain(unit: AwayUnit, saved: SavedRecord, reason: string): Promise<void> {
    const { journal, peers } = this.agent;
    const { pid, comm, node } = unit.record;
    journal.add(
      'error',
      `${pid} (${comm}) is lost on ${peers.name(node)} and is begun again from version ${saved.version}: ${reason}`,
    );
    const tried = new Set<number>();
    let why = 'there is none';
    for (;;) {
      const id = this.choose((one) => !tried.has(one));
      const target = peers.nodes.find((one) => one.id === id);
      unit.trouble =
        target === undefined
          ? `${peers.name(node)} has lost it, and no node takes it, which is tried again: ${why}`
          : `${peers.name(node)} has lost it: it is begun again on ${target.name}`;
      if (target === undefined) return;
      tried.add(target.id);
      const begun = await this.coordinator.beginAgain(pid, target, `${peers.name(node)} has lost it`);
      if (!begun.ok && begun.error.kind === 'not-found') this.hopeless.add(unit);
      if (begun.ok || begun.error.kind === 'not-found' || unit.isJoined) return;
      why = begun.error.sentence;
    }
  }
}
