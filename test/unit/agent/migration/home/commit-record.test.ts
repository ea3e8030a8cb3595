// Tests what the record that commits a migration takes over from the current record.
import { buildCommitRecord } from '../../../../../agent/migration/home/commit-record';

const [ROOT, CHILD] = [70_000, 70_001];

test("keeps the kill of a child's process group that arrived during the migration", () => {
  const planned = { pid: ROOT, pids: [ROOT, CHILD], node: 2, channels: [] };
  const kills = { unreportedKills: [CHILD], killed: [CHILD], killedGroups: [CHILD] };
  const agent = {
    peers: { self: { id: 1 }, isTrusted: () => true },
    remoteTrees: new Map([[ROOT, { record: { ...planned, pids: [ROOT], ...kills } }]]),
  };
  const record = buildCommitRecord(
    agent as never,
    { after: { pid: ROOT }, target: 3 } as never,
    { processes: [], channels: [], ppid: 1, limits: null },
    planned as never,
    { nodeFiles: false, nodeNetwork: false },
    { fileServer: undefined, savepoints: [], checkpoint: undefined },
    undefined,
  );
  expect(record).toMatchObject({ pids: [ROOT], ...kills });
});
