// Tests the policy of a workstation: when the owner claims the node, and which guests the memory cap excludes.
import { localRange } from '../../../../proto/pid';
import { acceptArrival } from '../../../../scheduler/rules/admission';
import {
  admissibleGuestBytes,
  guestsOverCap,
  ownerClaimOf,
  withOwnerSample,
  withoutReclaim,
  withReclaim,
  type OwnerConfig,
  type OwnerSample,
  type OwnerState,
} from '../../../../scheduler/rules/owner';
import { createScheduler } from '../../../../scheduler/state/state';
import { aNode, CONFIG, findDecision, SchedulerDriver } from '../fixtures';

const LEAVE: OwnerConfig = { policy: 'leave', idleMs: 60_000, busyCpus: 0.5 };
const YIELD: OwnerConfig = { ...LEAVE, policy: 'yield' };
const [LOCAL_PID, GUEST_PID] = [localRange(1).low, localRange(2).low];

// Samples once a second for five minutes, and lists the changes of the claim.
function claimChanges(
  config: OwnerConfig,
  sampleAt: (second: number) => Partial<OwnerSample>,
  initial: OwnerState = {},
): string[] {
  const changes: string[] = [];
  let [state, previous] = [initial, 'open'];
  for (let second = 0; second < 300; second++) {
    const sample = { inputAtMs: undefined, localCpus: 0, ...sampleAt(second) };
    state = JSON.parse(JSON.stringify(withOwnerSample(state, sample, 1000 * second, config))) as OwnerState;
    const claim = ownerClaimOf(state, 1000 * second, config) ?? 'open';
    if (claim !== previous) changes.push(`${second} ${claim}`);
    previous = claim;
  }
  return changes;
}

const typingAt =
  (...seconds: number[]) =>
  (second: number): Partial<OwnerSample> =>
    seconds.includes(second) ? { inputAtMs: 1000 * second } : {};

test('closes the node at the first input, and does not flap during pauses shorter than the idle time', () => {
  expect(claimChanges(LEAVE, typingAt(5, 50, 100))).toEqual(['5 in-use', '160 open']);
});

test('ignores a login whose last input is old', () => {
  expect(claimChanges(LEAVE, () => ({ inputAtMs: -60_000 }))).toEqual([]);
});

test('keeps the node open for an active owner unless the policy is leave', () => {
  expect(claimChanges(YIELD, typingAt(5))).toEqual([]);
});

test('counts sustained local load, but neither short commands nor background load', () => {
  expect(claimChanges(LEAVE, (second) => ({ localCpus: second < 30 ? 1 : 0 }))).toEqual([
    '10 in-use',
    '89 open',
  ]);
  expect(claimChanges(LEAVE, (second) => ({ localCpus: second % 10 < 8 ? 4 : 0.4 }))).toEqual([]);
});

test('reopens after the idle time although the clock was set back', () => {
  const state = { activity: { atMs: 1e9, cause: 'input' } } as const;
  expect(claimChanges(LEAVE, () => ({}), state)).toEqual(['0 in-use', '60 open']);
});

test('keeps a reclaim for its duration and until the machine is idle, and only once', () => {
  expect(claimChanges(YIELD, () => ({}), withReclaim({}, 0, 0))).toEqual(['0 reclaimed', '60 open']);
  expect(claimChanges(YIELD, () => ({}), withReclaim({}, 100_000, 0))).toEqual(['0 reclaimed', '100 open']);
  expect(claimChanges(YIELD, typingAt(90, 200), withReclaim({}, 100_000, 0))).toEqual([
    '0 reclaimed',
    '150 open',
  ]);
});

test('cancels a reclaim, but not the activity since the reclaim', () => {
  const reclaimed = withReclaim({}, 100_000, 0);
  expect(ownerClaimOf(withoutReclaim(reclaimed), 1, LEAVE)).toBeUndefined();
  const used = withOwnerSample(reclaimed, { inputAtMs: 5, localCpus: 0 }, 5, LEAVE);
  expect(ownerClaimOf(withoutReclaim(used), 6, LEAVE)).toBe('in-use');
});

const GUESTS = [10, 60, 30, 50].map((rssBytes) => ({ pid: rssBytes, rssBytes }));

test.each([
  ['nobody within the cap', 150, [], []],
  ['the smallest guest that suffices', 125, [], [30]],
  ['the largest guest, and then the smallest that suffices', 85, [], [60, 10]],
  ['another guest instead of a stuck guest', 125, [30], [50]],
  ['all other guests if a stuck guest exceeds the cap', 55, [60], [50, 30, 10]],
])('the memory cap sends away %s', (_, capBytes, stuck, expected) => {
  expect(guestsOverCap(GUESTS, capBytes, new Set(stuck))).toEqual(expected);
});

test('grants reservations only for guests that fit below the cap together', () => {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  const node = aNode({ cpus: 8, admissibleGuestBytes: admissibleGuestBytes(GUESTS, 1000) });
  driver.send({ kind: 'sample', node, processes: [] });
  const reserve = (pid: number, rssBytes: number): boolean | undefined => {
    const request = {
      from: 2,
      id: pid,
      purpose: 'launch',
      pid,
      demand: 1,
      rssBytes,
      limitRunnable: 8,
    } as const;
    return findDecision(driver.send({ kind: 'reserve-request', ...request }), 'reserve-reply')?.granted;
  };
  expect([
    reserve(GUEST_PID, 751),
    reserve(GUEST_PID + 1, 500),
    reserve(GUEST_PID + 2, 500),
    reserve(LOCAL_PID, 5000),
  ]).toEqual([false, true, false, true]);
});

test.each(['in-use', 'reclaimed'] as const)(
  'a node that is %s accepts only its own processes',
  (admission) => {
    const driver = new SchedulerDriver(createScheduler(CONFIG));
    driver.send({ kind: 'admission', admission });
    expect(acceptArrival(driver.state, undefined, LOCAL_PID).ok).toBe(true);
    expect(acceptArrival(driver.state, undefined, GUEST_PID)).toMatchObject({
      error: { code: 'target-in-use' },
    });
  },
);
