// Tests the scheduling policies `round-robin`, which picks nodes in rotation regardless of their load, and
// `none`, which does no load balancing.
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import { getPolicy } from '../../../../scheduler/policies/registry';
import { ROUND_ROBIN } from '../../../../scheduler/policies/round-robin';
import { aProcess, aView, anEntry } from '../fixtures';

const SPEC = { mode: 'auto', rssBytes: 0 } as const;
const peers = [anEntry(2, { runnable: 9 }), anEntry(3), anEntry(5)];
const busyProcesses = [aProcess(7, { load: 0.4 }), aProcess(8, { load: 0.5 }), aProcess(9, { load: 0.1 })];

test('places new programs on each node in rotation, including the local node', () => {
  const placedNode = (lastChosenNode: number): number => {
    const choice = ROUND_ROBIN.choosePlacement(
      aView([], peers, { lastChosenNode }),
      SPEC,
      [],
      0,
      DEFAULT_POLICY,
      () => 0,
    );
    return choice.kind === 'home' ? 1 : choice.target;
  };
  expect([1, 2, 3, 4, 5].map(placedNode)).toEqual([2, 3, 5, 5, 1]);
});

test('migrates from an overloaded node to the next node in rotation, even if that node is busier', () => {
  const choice = ROUND_ROBIN.chooseMigration(
    aView(busyProcesses, peers, { lastChosenNode: 5 }),
    0,
    DEFAULT_POLICY,
    () => 0,
  );
  expect(choice).toMatchObject({
    kind: 'move',
    offer: { target: { entry: { nodeId: 2 } } },
    reason: 'n1 has 3.0 runnable per CPU, and n2 is next in round-robin order: migrating 7 (awk)',
  });
  expect(
    ROUND_ROBIN.chooseMigration(aView(busyProcesses.slice(0, 1), peers), 0, DEFAULT_POLICY, () => 0),
  ).toMatchObject({
    kind: 'stay',
    cause: 'not-loaded',
  });
});

test('the policy none migrates nothing and starts every program locally', () => {
  const none = getPolicy('none');
  expect(none.chooseMigration(aView(busyProcesses, peers), 0, DEFAULT_POLICY, () => 0)).toMatchObject({
    reason: 'n1 has 3.0 runnable per CPU, but the policy is none, so no process migrates',
  });
  expect(
    none.choosePlacement(aView(busyProcesses, peers), SPEC, [], 0, DEFAULT_POLICY, () => 0),
  ).toMatchObject({
    kind: 'home',
  });
});
