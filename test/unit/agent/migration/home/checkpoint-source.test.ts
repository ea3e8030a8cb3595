// A unit whose host has died is looked after again when a node did not take it: else nobody would try another time.
import { CheckpointSource } from '../../../../../agent/migration/home/checkpoint-source';
import type { AgentContext } from '../../../../../agent/context';
import { planMigration } from '../../../../../agent/migration/protocol/home-record';

test('its host is looked after again when an attempt has failed', async () => {
  const resume = jest.fn();
  const agent = { peers: { self: { id: 1 } }, remoteTrees: { get: () => ({ resume }) } };
  const plan = planMigration(1, { node: 2, generation: 1 }, { pid: 65601, target: 3, migrationId: 7 });
  const saved = { directory: '/nowhere', version: 1, survives: true, streams: [], savepoints: [] };
  await new CheckpointSource(agent as unknown as AgentContext, plan, saved).thaw();
  expect(resume).toHaveBeenCalledTimes(1);
});
