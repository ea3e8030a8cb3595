// Keeps the limits of bodies what the cgroups of their deputies allow at home: `systemctl set-property` tells nobody,
// so it is looked at.
import type { LimitRequest__Output, Outcome } from '../../proto';
import { refusal } from '../../proto/errors';
import { limitLevels, limitTexts, type CgroupLimits } from '../linux/cgroup-limits';
import type { AwayUnit } from './away-unit';
import type { Machine } from './machine';

const TELL_LIMIT_MS = 2_000;

export class HomeLimits {
  constructor(private readonly agent: Pick<Machine, 'awayUnits' | 'bodies' | 'cgroups' | 'peers'>) {}

  /** Has the bodies of deputies whose cgroups have other limits now follow. A node that cannot be told is told next time. */
  async look(): Promise<void> {
    const { awayUnits, cgroups } = this.agent;
    const read = new Map<string, CgroupLimits | undefined>(); // many programs of one service are in the same
    const told = awayUnits.all().map(async (unit) => {
      const { pid, members, limits } = unit.record;
      const cgroup = members.includes(pid) ? cgroups.pathOf(unit.hostPid(pid)) : undefined;
      if (cgroup === undefined) return;
      if (!read.has(cgroup)) read.set(cgroup, cgroups.limitsAt(cgroup));
      const now = read.get(cgroup);
      if (textOf(now) !== textOf(limits)) await this.tell(unit, now);
    });
    await Promise.all(told);
  }

  private async tell(unit: AwayUnit, limits: CgroupLimits | undefined): Promise<void> {
    const { awayUnits, peers } = this.agent;
    const { pid, incarnation, node } = unit.record;
    const request = { unit: { pid, incarnation }, limits: limits ?? {} };
    const answer = await peers.ask(node, 'Limit', request, TELL_LIMIT_MS);
    const isCurrent = awayUnits.get(pid) === unit && unit.record.incarnation === incarnation;
    if (answer.ok && answer.value.refusal === null && isCurrent) awayUnits.commit({ ...unit.record, limits });
  }

  /** The home of a body that runs here says what its cgroups allow by now. */
  take({ unit, limits }: LimitRequest__Output): Outcome {
    const isDone = unit !== null && this.agent.bodies.limit(unit, limits ?? {});
    return isDone ? {} : { refusal: refusal('guest-not-found', { pid: unit?.pid ?? 0 }) };
  }
}

function textOf(limits: CgroupLimits | undefined): string {
  const shared = limitLevels(limits ?? {}).map((level) => [level.cgroup, limitTexts(level, 0)]);
  return JSON.stringify([limitTexts(limits ?? {}, 0), shared]);
}
