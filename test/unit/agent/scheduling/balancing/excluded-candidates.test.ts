// Tests that the scheduler leaves a process alone while another mechanism is responsible for the process.
import { executeMigrationDecision } from '../../../../../agent/scheduling/balancing/execute-migration';
import { MigratableProcesses } from '../../../../../agent/scheduling/balancing/migratable-processes';
import { refusal } from '../../../../../proto/errors';

test('a krgrun that is launching its command is not a candidate', () => {
  const processes = ['krgrun', 'sim'].map((comm, index) => ({
    kind: 'local',
    outerPid: index + 2,
    parentOuterPid: 1,
    stat: { comm },
  }));
  const treeOf = jest.fn((root: unknown) => [root]);
  const agent = { table: { all: () => processes, treeOf }, tasks: { nodeOf: () => undefined } };
  const capabilities = { on: () => undefined, permissions: () => ({ mayMigrate: false }) };
  const candidates = new MigratableProcesses(agent as never, {} as never, capabilities as never, () => []);
  candidates.samples({ usage: new Map() } as never, 0);
  expect(treeOf.mock.calls).toEqual([[processes[1]]]);
});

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
