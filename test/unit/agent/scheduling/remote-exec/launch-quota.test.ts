// Tests the per-user quota on the agent's memory that krgrun requests may occupy before their programs start
// on another node.
import { LaunchQuota } from '../../../../../agent/scheduling/remote-exec/launch-quota';

test("shares one quota among a user's launches, and frees a launch's share only when the launch ends", async () => {
  const quota = new LaunchQuota();
  const fits = (uid: number): Promise<boolean> =>
    quota.during(uid, (reserve) => Promise.resolve(reserve(20 << 20)));
  const failing = quota.during(1000, async (reserve) => {
    expect([reserve(10 << 20), reserve(10 << 20), await fits(1000), await fits(1001)]).toEqual([
      true,
      true,
      false,
      true,
    ]);
    throw new Error('the launch has failed');
  });
  await expect(failing).rejects.toThrow('the launch has failed');
  expect(await fits(1000)).toBe(true);
});
