// In turn, whatever the load.
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import { getPolicy } from '../../../../scheduler/policies/registry';
import { ROUND_ROBIN } from '../../../../scheduler/policies/round-robin';
import { aProcess, aView, anEntry } from '../fixtures';

const SPEC = { mode: 'auto', rssBytes: 0 } as const;
const peers = [anEntry(2, { runnable: 9 }), anEntry(3), anEntry(5)];
const busyProcesses = [aProcess(7, { load: 0.4 }), aProcess(8, { load: 0.5 }), aProcess(9, { load: 0.1 })];

test('births go to one node after the other, home in its turn', () => {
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

test('a crowded node sends to whose turn it is, though that be more crowded', () => {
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

test('by the policy none nothing moves and everything is born at home', () => {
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
