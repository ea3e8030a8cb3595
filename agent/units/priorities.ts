// Keeps the priority of bodies what somebody at home has made that of their deputies: renice(1) tells nobody,
// so it is looked at, about 2 us a deputy. A priority that a program gives itself elsewhere is its own.
import { getPriority, setPriority } from 'node:os';
import type { Outcome, ReniceRequest__Output } from '../../proto';
import { refusal } from '../../proto/errors';
import type { Machine } from './machine';
import type { AwayUnit } from './away-unit';
import { bodyOf } from './nested-units';
import { attempt } from '../linux/proc/proc';

const TELL_LIMIT_MS = 2_000;

export class Priorities {
  private looking = Promise.resolve();

  constructor(private readonly agent: Machine) {}

  /**
   * Looks at all deputies and has the bodies of those that were changed follow. A node that cannot be told
   * now is told at the next look.
   */
  look(): Promise<void> {
    const look = this.looking.then(() => this.lookOnce());
    this.looking = look.catch(() => undefined); // whoever asked hears of it, and the next look takes place
    return look;
  }

  private async lookOnce(): Promise<void> {
    const changed: Promise<void>[] = [];
    for (const unit of this.agent.awayUnits.all()) {
      for (const member of unit.record.members) {
        const now = attempt(() => getPriority(unit.hostPid(member)));
        if (now === undefined) continue;
        const before = unit.priorities.get(member);
        if (before === undefined) unit.priorities.set(member, now);
        else if (before !== now)
          changed.push(
            this.tell(unit, member, now).then((done) => void (done && unit.priorities.set(member, now))),
          );
      }
    }
    await Promise.all(changed);
  }

  private async tell(unit: AwayUnit, member: number, priority: number): Promise<boolean> {
    const { pid, incarnation, node } = unit.record;
    const request = { unit: { pid, incarnation, move: 0 }, member, priority };
    if (node === this.agent.peers.self.id) return this.take(request).refusal === undefined;
    const answer = await this.agent.peers.ask(node, 'Renice', request, TELL_LIMIT_MS);
    return answer.ok && answer.value.refusal === null;
  }

  /** The home of a body that runs here says that its deputy was given this priority. */
  take({ unit, member, priority }: ReniceRequest__Output): Outcome {
    const body = unit === null ? undefined : this.agent.bodies.get(unit.pid);
    this.agent.table.refreshRan();
    const found = this.agent.table.byPid(member);
    if (
      body === undefined ||
      body.record.incarnation !== unit?.incarnation ||
      found?.place !== 'guest' ||
      bodyOf(this.agent, found) !== body
    )
      return { refusal: refusal('guest-not-found', { pid: member }) };
    setPriority(found.hostPid, priority);
    return {};
  }
}
