// Which programs have DISTANT_FORK, by the cgroup they are in, and where they may begin.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ExecPlacement, grantsDistantFork } from '../../../../../agent/scheduling/remote-exec/exec-placement';
import type { AgentContext } from '../../../../../agent/context';
import { scratchDirectory } from '../../../../helpers/scratch';
import { encodeSets } from '../../../../../proto/capability-cgroup';
import { applyChanges, defaultSets, type SetChange } from '../../../../../proto/capabilities';

const cgroup = (changes: readonly SetChange[], locked = false): string => {
  const sets = applyChanges(defaultSets(), changes);
  return encodeSets(65_601, sets.ok ? sets.value : defaultSets(), locked, 7);
};

test("a cgroup gives DISTANT_FORK to its owner or to the owner's children, unless they are locked", () => {
  expect(grantsDistantFork(cgroup([]))).toBe(false);
  expect(grantsDistantFork(cgroup([{ setName: 'effective', spec: '+DISTANT_FORK' }]))).toBe(true);
  expect(grantsDistantFork(cgroup([{ setName: 'inheritableEffective', spec: '+DISTANT_FORK' }]))).toBe(true);
  expect(grantsDistantFork(cgroup([{ setName: 'inheritableEffective', spec: '+DISTANT_FORK' }], true))).toBe(
    false,
  );
  expect(grantsDistantFork('somebody-elses')).toBe(false);
});

/** How a place is looked for when one of these is executed next, after others of its name computed for `workMs`. */
async function placementStrategy(workMs: number): Promise<string> {
  const scratch = scratchDirectory();
  const record = cgroup([{ setName: 'effective', spec: '+DISTANT_FORK' }]);
  const path = join(scratch.path, record);
  mkdirSync(path);
  writeFileSync(join(path, 'cgroup.procs'), `${process.pid}\n`);
  const monitorScript = `echo ready; echo exited 7 work ${workMs}; echo query 1 ${process.pid} work 0; cat >/dev/null`;
  writeFileSync(join(scratch.path, 'krg-exec-watch'), `#!/bin/sh\n${monitorScript}\n`, { mode: 0o755 });
  const agent = {
    nativeDirectory: scratch.path,
    peers: { self: { id: 1 }, otherNodes: [{ id: 2 }], nodes: [] },
    table: { refreshChanged: () => undefined, byOuterPid: () => undefined },
    cgroups: { recordPaths: () => [path], pathOf: () => path, recordAt: () => record },
  };
  let placement: ExecPlacement | undefined;
  try {
    return await new Promise((resolve) => {
      const resolveWith = (strategy: string) => () => (resolve(strategy), Promise.resolve({ nodeId: 1 }));
      const balancer = { schedulerState: { balance: true }, onProcessExited: () => undefined };
      placement = new ExecPlacement(
        agent as unknown as AgentContext,
        {
          ...balancer,
          place: resolveWith('any CPU'),
          placeProgram: resolveWith('CPUs it could come home from'),
        } as never,
        {} as never,
      );
      void placement.refresh();
    });
  } finally {
    placement?.close();
    scratch.remove();
  }
}

test('what ends soon begins on any CPU, what may want to come home only where it could', async () => {
  expect(await placementStrategy(5000)).toBe('any CPU');
  expect(await placementStrategy(600_000)).toBe('CPUs it could come home from');
});
