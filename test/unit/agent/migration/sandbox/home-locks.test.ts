// Tests the transfer of file locks when a process migrates between two remote nodes. The home node holds the
// locks, and the source node supplies the list of processes.
import { HomeLocks } from '../../../../../agent/migration/sandbox/home-locks';

const [PID, OTHER_PID] = [65_601, 65_602];

test('passes the locks to the server of the migrating tree, even if the source names other processes', async () => {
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
