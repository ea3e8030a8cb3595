// Tests what happens to the surviving children of a disconnected guest when the home node reports the root's end.
import { OrphanedGuests } from '../../../../../agent/migration/recovery/orphaned-guests';
import { continueCutCalls } from '../../../../../agent/migration/source/cut-calls';
import { localRange } from '../../../../../proto';

jest.mock('../../../../../agent/migration/source/cut-calls');

const [HOME, SELF] = [1, 2];
const CHILD = { outerPid: 77, kind: 'guest' };
const NOW_MS = 10_000;

function setUp(isSuspended: boolean, locate: () => object, isRestartable = false) {
  const record = { pid: localRange(HOME).low, home: HOME, generation: 1, rootEnded: false };
  const guest = { record, isSuspended, isRestartable, detachedSinceMs: 0 };
  const guests = {
    all: () => [guest],
    get: () => guest,
    outerPidsOf: () => [CHILD.outerPid],
    kill: jest.fn(),
    markDeputiesEnded: jest.fn(),
    resume: jest.fn(),
  };
  const agent = {
    guests,
    config: { limits: { home_timeout_s: 60 } },
    peers: { self: { id: SELF }, name: String, call: () => Promise.resolve({ ok: true, value: locate() }) },
    table: { refreshAfterFreeze: () => undefined, byPid: () => undefined, byOuterPid: () => CHILD },
  };
  return { record, guests, orphans: new OrphanedGuests(agent as never, { get: () => undefined }) };
}

test('spares the children if the home node reports the end and removes its record during the query', async () => {
  const { record, guests, orphans } = setUp(false, () => ({ node: 0, generation: 0, migrating: false }));

  const check = orphans.check(NOW_MS);
  record.rootEnded = true;
  await check;

  expect(guests.kill).not.toHaveBeenCalled();
});

test('repairs and resumes suspended children if the report of the end precedes the query', async () => {
  const { record, guests, orphans } = setUp(true, () => ({ node: SELF, generation: 1, migrating: false }));

  record.rootEnded = true;
  await orphans.check(NOW_MS);

  expect(continueCutCalls).toHaveBeenCalledWith(expect.anything(), [CHILD]);
  expect(guests.resume).toHaveBeenCalledTimes(1);
});

test.each([
  ['resumes suspended children if the home node has removed its record', 'resume', true, 0, false],
  ['kills a suspended tree without a record if the end was never reported', 'kill', false, 0, false],
  ['kills suspended children if the record names another node', 'kill', true, 3, false],
  ['kills the suspended children of a job, whose lease nobody renews', 'kill', true, 0, true],
] as const)('%s', async (_title, action, rootEnded, node, isJob) => {
  const { record, guests, orphans } = setUp(
    true,
    () => ({ node, generation: node, migrating: false }),
    isJob,
  );

  record.rootEnded = rootEnded;
  await orphans.check(NOW_MS);

  expect(guests[action]).toHaveBeenCalledTimes(1);
});

test.each([
  ['stops waiting for the deputies if the home node has removed its record', 0, 1],
  ['keeps waiting for the deputies while the home node has the record', 1, 0],
])('%s', async (_title, generation, calls) => {
  const { record, guests, orphans } = setUp(false, () => ({ node: SELF, generation, migrating: false }));

  record.rootEnded = true;
  await orphans.check(NOW_MS);

  expect(guests.markDeputiesEnded).toHaveBeenCalledTimes(calls);
});
