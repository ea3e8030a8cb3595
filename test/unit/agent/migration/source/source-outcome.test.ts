// Tests when the source node replies to the home node's request to resume a frozen process tree.
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { FrozenTree, FrozenTrees } from '../../../../../agent/migration/source/frozen-trees';
import type { PostcopyServer } from '../../../../../agent/migration/source/postcopy-server';
import { SourceOutcome } from '../../../../../agent/migration/source/source-outcome';
import type { AgentContext } from '../../../../../agent/context';

const REF = { pid: 70_000, generation: 1, migrationId: 7 };

// Returns a frozen guest with a renamed socket file, which takes asynchronous work to roll back.
function frozenGuest(resumeStreams: () => void) {
  const record = { ...REF, isOriginal: false, processes: [], sockets: ['/tmp/listener'] };
  const tree = { record, phase: 'in-doubt', freezeCgroup: '/nonexistent' } as unknown as FrozenTree;
  const forget = jest.fn();
  const agent = {
    files: { changeSockets: () => nextIteration() },
    guests: { get: () => ({ resumeStreams }) },
    log: { error: () => undefined },
  } as unknown as AgentContext;
  const frozen = { get: () => tree, forget } as unknown as FrozenTrees;
  return { tree, forget, outcome: new SourceOutcome(agent, frozen, {} as PostcopyServer) };
}

test('completes a thaw only when the tree is no longer registered as frozen', async () => {
  const { tree, forget, outcome } = frozenGuest(() => undefined);
  await outcome.thaw(REF);
  expect(forget).toHaveBeenCalledWith(tree);
});

test('ends the memory transfer before the tree resumes', async () => {
  const steps: string[] = [];
  const { tree, outcome } = frozenGuest(() => steps.push('resume'));
  tree.pages = { end: () => steps.push('end') } as never;
  await outcome.thaw(REF);
  expect(steps).toEqual(['end', 'resume']);
});

test('leaves a tree to the in-doubt resolver if the rollback fails', async () => {
  const { tree, forget, outcome } = frozenGuest(() => {
    throw new Error('the shim does not respond');
  });
  await outcome.thaw(REF);
  expect(forget).not.toHaveBeenCalled();
  expect(tree.phase).toBe('in-doubt');
});

test.each([
  ['rolls back a tree that this agent froze', false, { rollbacks: 1, nextQueryMs: 2000 }],
  ["leaves an earlier agent's tree to the in-doubt resolver", true, { rollbacks: 0, nextQueryMs: 0 }],
])('Thaw %s', async (_, isAdopted, expected) => {
  const ref = { pid: 70_000, generation: 1, migrationId: 5 };
  const tree = { record: ref, phase: 'in-doubt', isAdopted, nextQueryMs: 2000 };
  const outcome = new SourceOutcome({} as never, { get: () => tree } as never, {} as never);
  const rollBack = jest.spyOn(outcome, 'rollBack').mockResolvedValue();
  await outcome.thaw(ref);
  expect({ rollbacks: rollBack.mock.calls.length, nextQueryMs: tree.nextQueryMs }).toEqual(expected);
});
