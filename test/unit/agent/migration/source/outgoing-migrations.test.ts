// What the source makes ready on the word of another node that a unit is about to be dumped.
import type { FrozenTrees } from '../../../../../agent/migration/source/frozen-trees';
import { OutgoingMigrations } from '../../../../../agent/migration/source/outgoing-migrations';
import type { SourceOutcome } from '../../../../../agent/migration/source/source-outcome';
import type { TreeInspector } from '../../../../../agent/migration/source/tree-inspector';
import type { AgentContext } from '../../../../../agent/context';
import { localRange } from '../../../../../proto';

const ROOT = localRange(2).low;
const CHILD = ROOT + 1;

test('CRIU is started for the root of a body, and for none of the processes it has started', () => {
  const startsCriu = jest.fn(() => true); // asked right before CRIU is started; with true it is not
  const agent = {
    guests: { get: (pid: number) => (pid === ROOT ? {} : undefined) },
    failpoints: { isOverridden: startsCriu },
    peers: { self: { id: 1 } },
    table: { byPid: (pid: number) => ({ pid, kind: 'guest' }) },
  } as unknown as AgentContext;
  const migrations = new OutgoingMigrations(
    agent,
    {} as FrozenTrees,
    {} as TreeInspector,
    {} as SourceOutcome,
  );
  migrations.expectDump(CHILD);
  expect(startsCriu).not.toHaveBeenCalled();
  migrations.expectDump(ROOT);
  expect(startsCriu).toHaveBeenCalledTimes(1);
});
