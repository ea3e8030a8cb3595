// Locks of a program that goes from one host to the next, by the word of the one that it leaves.
import { HomeLocks } from '../../../../../agent/migration/sandbox/home-locks';

const [PID, OTHER_PID] = [65_601, 65_602];

test('they go where that program goes, whomever else its host names', async () => {
  const lookedUpPids: number[] = [];
  const servers = {
    serverOf: async () => ({ id: 'its own' }),
    pendingServerOf: (pid: number) => void lookedUpPids.push(pid),
  };
  const home = { nativeSockets: { address: String }, peers: { self: { id: 1 } } };
  const locks = new HomeLocks(home as never, servers as never);
  await expect(locks.passToTarget(PID, 3, [OTHER_PID, PID], [{ pid: PID, ownerId: 1 }])).rejects.toThrow(
    'runs no file server',
  );
  expect(lookedUpPids).toEqual([PID]);
});
