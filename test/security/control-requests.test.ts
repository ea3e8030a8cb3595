// Tests that a user's kill request can neither stall the agent nor keep the agent's resources. Needs no lab.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Signals } from '../../agent/api/processes/signals';
import { DirectSignals } from '../../agent/migration/source/direct-signals';
import { checkSignalPermission } from '../../agent/platform/native/may-signal';
import { localRange } from '../../proto';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(60_000);

const ACTOR = { uid: 1000, gid: 1000, pid: 0, userName: 'attacker' };
const scratch = scratchDirectory();
const refreshChanged = jest.fn();
const listProcesses = jest.fn(() => []);
const agent = {
  nativeDirectory: scratch.path,
  guests: { on: () => undefined },
  peers: { self: { id: 1, name: 'n1' } },
  remoteTrees: { all: () => [], get: () => undefined },
  table: { refreshChanged, all: listProcesses, byPid: () => undefined, byOuterPid: () => undefined },
};

function kill(targets: { kind: string; id: number }[]): ReturnType<Signals['actLocally']> {
  const signals = new Signals(
    agent as never,
    {} as never,
    new DirectSignals(agent as never, {} as never, () => false),
    {} as never,
  );
  const bareTargets = targets.map((target) => ({ ...target, listed: null }));
  return signals.actLocally({ action: 'kill', value: 0, actor: ACTOR, targets: bareTargets });
}

afterAll(() => scratch.remove());

test('refreshes the process table once for any number of targets', async () => {
  const { results } = await kill(
    Array.from({ length: 1000 }, () => ({ kind: 'process', id: localRange(1).low })),
  );
  expect(results).toHaveLength(1000);
  expect(refreshChanged).toHaveBeenCalledTimes(1);
});

test('reads the groups of the guests once for any number of groups', async () => {
  const group = { kind: 'group', id: localRange(2).low };
  const { results } = await kill(Array.from({ length: 1000 }, () => ({ ...group })));
  expect(results).toHaveLength(1000);
  expect(listProcesses).toHaveBeenCalledTimes(1);
});

test('ends a helper that its user has stopped', async () => {
  const helper = join(scratch.path, 'krg-procctl');
  writeFileSync(helper, '#!/bin/sh\nkill -STOP $$\n');
  chmodSync(helper, 0o755);
  const [{ results }, reason] = await Promise.all([
    kill([{ kind: 'process', id: 1 }]),
    checkSignalPermission(agent, ACTOR, [{ pid: 1, outerPid: 1 }] as never),
  ]);
  expect(results).toEqual([{ message: expect.stringContaining('krg-procctl failed') as string }]);
  expect(reason).toBeDefined();
});
