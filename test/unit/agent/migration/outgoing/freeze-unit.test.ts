// When a unit cannot be gathered for a freeze, and what is said then.
import type { NodeProcess } from '../../../../../agent/linux/process-table';
import { readStat } from '../../../../../agent/linux/proc/proc';
import { freezeUnit } from '../../../../../agent/migration/outgoing/freeze-unit';
import type { FrozenUnit, FrozenUnits } from '../../../../../agent/migration/outgoing/frozen-units';
import type { Machine } from '../../../../../agent/units/machine';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const OWN = readStat(process.pid)?.startTicks ?? 0;

/** `members`: what is found of it at each look. */
function freeze(startTicks: number, members: () => readonly NodeProcess[]): Promise<void> {
  const root = { pid: 65_602, hostPid: process.pid, stat: { startTicks } } as NodeProcess;
  const table = { refreshRan: () => undefined, unitOf: members };
  const agent = { table, bodies: new Map(), cgroups: { pathOf: () => undefined } } as unknown as Machine;
  const unit = { record: { native: true, origins: {} }, freezeCgroup: '/nowhere' } as unknown as FrozenUnit;
  return freezeUnit(agent, { write: () => undefined } as unknown as FrozenUnits, unit, root);
}

test('a program that was killed meanwhile has ended, and does not fork too fast', async () => {
  const isAnother = freeze(OWN - 1, () => [{ hostPid: process.pid } as NodeProcess]); // by now it has its PID
  await expect(isAnother).rejects.toMatchObject({ refusal: refusalLike('process-exited', 65602) });
});

test('a child that waits for a CPU to end on is waited for', async () => {
  const endsMs = performance.now() + 500;
  const ending = [{ hostPid: process.pid } as NodeProcess];
  const frozen = freeze(OWN, () => (performance.now() < endsMs ? ending : []));
  await expect(frozen).rejects.toThrow(/ENOENT.*\/nowhere/); // which is frozen next
});
