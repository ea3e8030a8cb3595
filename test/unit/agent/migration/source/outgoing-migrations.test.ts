// Tests how the source node starts CRIU in advance when another node announces the dump of a process tree.
import type { DirectSignals } from '../../../../../agent/migration/source/direct-signals';
import type { FrozenTrees } from '../../../../../agent/migration/source/frozen-trees';
import { OutgoingMigrations } from '../../../../../agent/migration/source/outgoing-migrations';
import type { SourceOutcome } from '../../../../../agent/migration/source/source-outcome';
import type { TreeInspector } from '../../../../../agent/migration/source/tree-inspector';
import type { AgentContext } from '../../../../../agent/context';
import { localRange } from '../../../../../proto';

const ROOT = localRange(2).low;
const CHILD = ROOT + 1;

test('starts CRIU for the root process of a guest tree, but not for a descendant', () => {
  const isOverridden = jest.fn(() => true); // called just before CRIU starts; true prevents the start
  const guest = {};
  const agent = {
    cgroups: { nameOf: () => `guests/${ROOT}.1` },
    guests: { get: (pid: number) => (pid === ROOT ? guest : undefined), ofCgroup: () => guest },
    failpoints: { isOverridden },
    peers: { self: { id: 1 } },
    table: { byPid: (pid: number) => ({ pid, outerPid: process.pid, kind: 'guest' }) },
  } as unknown as AgentContext;
  const migrations = new OutgoingMigrations(
    agent,
    {} as FrozenTrees,
    {} as TreeInspector,
    {} as SourceOutcome,
    {} as DirectSignals,
  );
  migrations.expectDump(CHILD);
  expect(isOverridden).not.toHaveBeenCalled();
  migrations.expectDump(ROOT);
  expect(isOverridden).toHaveBeenCalledTimes(1);
});
