// Tests the restart of a process tree from a checkpoint after its remote node has died. If the new target
// rejects the tree, the home node must resume monitoring the dead node. Otherwise nothing would trigger
// another attempt.
import { CheckpointSource } from '../../../../../agent/migration/home/checkpoint-source';
import type { AgentContext } from '../../../../../agent/context';
import { planMigration } from '../../../../../agent/migration/protocol/home-record';

test('resumes monitoring the remote node after a failed restart', async () => {
  const resume = jest.fn();
  const agent = { peers: { self: { id: 1 } }, remoteTrees: { get: () => ({ resume }) } };
  const plan = planMigration(1, { node: 2, generation: 1 }, { pid: 65601, target: 3, migrationId: 7 }, 1);
  const saved = { directory: '/nowhere', version: 1, survives: true, streams: [], savepoints: [] };
  await new CheckpointSource(agent as unknown as AgentContext, plan, saved).thaw();
  expect(resume).toHaveBeenCalledTimes(1);
});
