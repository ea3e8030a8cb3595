// Tests that the kill(2) calls of one user's guests cannot fill the agent's heap. The calls of guests that have
// exited stay queued, so a user can submit calls faster than the agent answers them. Needs no lab.
import { constants } from 'node:os';
import { GuestKills } from '../../agent/api/processes/guest-kills';

const [MALLORY, ANNA] = [51_102, 51_101];

test("limits one user's unanswered calls, and still serves other users", async () => {
  const table = { refreshChanged: jest.fn(), byPid: jest.fn() };
  const { handle } = new GuestKills({ table } as never, {} as never, {} as never, {} as never);
  const killAs = (uid: number) => handle({ pid: 2, uid, target: 3, signal: 0 } as never, () => true);
  const flood = Array.from({ length: 3000 }, () => killAs(MALLORY));
  expect(await killAs(ANNA)).toBeUndefined();
  const results = await Promise.all(flood);
  expect(results.filter((result) => result !== constants.errno.EIO)).toHaveLength(2048);
  expect(await killAs(MALLORY)).toBeUndefined();
});
