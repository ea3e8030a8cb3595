// Tests the limit on the CPU time that one user's processes can demand for verdicts on automatic migration.
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { AutoMigration } from '../../../../../agent/scheduling/balancing/auto-migration';
import { AUTOMATIC } from '../../../../../proto/automatic-modes';

const [ATTACKER, BYSTANDER] = [51_000, 51_001];
const VERDICT_COST_MS = 100;

afterEach(() => jest.restoreAllMocks());

test("postpones a user's expensive verdicts, and no other user's", () => {
  let [nowMs, cpuMs] = [0, 0];
  jest.spyOn(performance, 'now').mockImplementation(() => nowMs);
  jest.spyOn(process, 'cpuUsage').mockImplementation(() => ({ user: 1000 * cpuMs, system: 0 }));
  const modes = { [AUTOMATIC]: 'sessions' } as const;
  const table = { byOuterPid: () => ({}) };
  const policy = new AutoMigration(
    () => modes,
    () => table as never,
    () => false,
  );
  jest.spyOn(policy, 'evaluate').mockImplementation(() => {
    cpuMs += VERDICT_COST_MS;
    return { mayMigrate: true, reason: '' };
  });
  const busy = (outerPid: number, uid: number): NodeProcess =>
    ({ outerPid, uid, kind: 'local', schedstat: '', stat: { cpuTicks: 1e6, startTicks: 1 } }) as never;
  const chain = Array.from({ length: 1000 }, (_, index) => busy(100 + index, ATTACKER));
  const countAllowed = (): number => chain.filter((member) => policy.mayMigrate(member)).length;
  expect(countAllowed()).toBe(3);
  expect(policy.mayMigrate(busy(99, BYSTANDER))).toBe(true);
  nowMs += 2000;
  expect(countAllowed()).toBe(4);
});
