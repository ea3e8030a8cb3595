// Tests that the scheduler leaves a process alone while the process is too young, or while another mechanism is
// responsible for the process.
import { executeMigrationDecision } from '../../../../../agent/scheduling/balancing/execute-migration';
import { MigratableProcesses } from '../../../../../agent/scheduling/balancing/migratable-processes';
import { readUptimeMs } from '../../../../../agent/platform/linux/proc/proc';
import { refusal } from '../../../../../proto/errors';

jest.mock('../../../../../agent/platform/linux/proc/proc', () => ({
  ...jest.requireActual<object>('../../../../../agent/platform/linux/proc/proc'),
  readUptimeMs: jest.fn(),
}));

test('a krgrun that is launching its command is not a candidate', () => {
  const processes = ['krgrun', 'sim'].map((comm, index) => ({
    kind: 'local',
    outerPid: index + 2,
    parentOuterPid: 1,
    stat: { comm },
  }));
  const treeOf = jest.fn((root: unknown) => [root]);
  const agent = { table: { all: () => processes, treeOf }, tasks: { nodeOf: () => undefined } };
  const capabilities = {
    withCachedRecords: (work: () => unknown) => work(),
    on: () => undefined,
    permissions: () => ({ mayMigrate: false }),
  };
  const candidates = new MigratableProcesses(agent as never, {} as never, capabilities as never, () => []);
  candidates.samples({ usage: new Map() } as never, 0);
  expect(treeOf.mock.calls).toEqual([[processes[1]]]);
});

test.each([
  { ageMs: 300, nodes: {}, inspections: 0 },
  { ageMs: 800, nodes: {}, inspections: 1 },
  { ageMs: 300, nodes: { deny: [1] }, inspections: 1 },
])(
  'inspects a busy tree of $ageMs ms with node sets $nodes $inspections times',
  ({ ageMs, nodes, inspections }) => {
    jest.mocked(readUptimeMs).mockReturnValue(ageMs);
    const stat = { comm: 'job', startTicks: 0, cpuTicks: 0, rssBytes: 0 };
    const root = { kind: 'local', pid: 2, outerPid: process.pid, parentOuterPid: 1, stat };
    const agent = {
      table: { all: () => [root], treeOf: () => [root], byOuterPid: () => undefined },
      tasks: { nodeOf: () => undefined },
      guests: { get: () => undefined },
      peers: { self: { id: 1 }, nodes: [] },
      homeCooldowns: { reasonFor: () => undefined },
      config: { balance: { start_at_home: [] } },
      bandwidth: { average: 1, fixedMigrationCostMs: 1 },
    };
    const capabilities = {
      withCachedRecords: (work: () => unknown) => work(),
      on: () => undefined,
      permissions: () => ({ mayMigrate: true, nodes }),
      isLocked: () => false,
      mightUseHomeGpu: () => false,
    };
    const quickCheck = jest.fn(() => new Promise(() => undefined));
    const candidates = new MigratableProcesses(
      agent as never,
      { quickCheck } as never,
      capabilities as never,
      () => [],
    );
    const samples = candidates.samples(
      { usage: new Map([[process.pid, { cpus: 1, runnable: 1 }]]) } as never,
      0,
    );
    expect(samples).toMatchObject([{ migratable: false }]);
    expect(quickCheck).toHaveBeenCalledTimes(inspections);
  },
);

test('a migration that the memory guard defers fails as busy, and is never requested', async () => {
  const [migrate, onMigrationFinished] = [jest.fn(), jest.fn()];
  const deps = {
    context: { failpoints: { trigger: jest.fn() }, log: { warn: jest.fn() }, peers: { name: String } },
    balancer: { onMigrationFinished, reservations: { rejections: { store: jest.fn() } } },
    requests: { migrate },
    whyDeferred: () => refusal('memory-guard-active', { node: 'n1' }),
  };
  await executeMigrationDecision(deps as never, { pid: 65_700, target: 2, limitRunnable: 1 } as never);
  expect(migrate).not.toHaveBeenCalled();
  expect(onMigrationFinished).toHaveBeenCalledWith(
    expect.objectContaining({ ok: false, refusalKind: 'busy' }),
  );
});
