// Tests the order in which the target node rolls back a restored tree.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { rollBackArrival } from '../../../../../agent/migration/target/roll-back-arrival';

type Arguments = Parameters<typeof rollBackArrival>;

test('announces the discard and clears the robust futex lists before the end of the page transfer kills the guest', async () => {
  const steps: string[] = [];
  const agent = {
    guests: {
      outerPidsOf: () => [4711],
      emit: (event: string) => steps.push(event),
      erase: () => Promise.resolve(),
    },
    files: { clearRobustLists: () => nextTurn().then(() => steps.push('cleared')) },
  } as unknown as Arguments[0];
  const tree = { pages: { end: () => steps.push('killed') } } as unknown as Arguments[1];
  await rollBackArrival(agent, tree, { name: 'paused' } as Arguments[2], () => true);
  expect(steps).toEqual(['discarding', 'cleared', 'killed']);
});
