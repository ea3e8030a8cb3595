// Tests the placement of programs at execve. The DISTANT_FORK capability, which is encoded in the name of a
// process's cgroup, allows the scheduler to start the process's next program on another node. The name also
// records whether the user has locked the process to its node (`krgrun --lock`).
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ExecPlacement, grantsDistantFork } from '../../../../../agent/scheduling/remote-exec/exec-placement';
import type { AgentContext } from '../../../../../agent/context';
import { encodeControl } from '../../../../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../../../../agent/platform/wire/frames';
import { scratchDirectory } from '../../../../helpers/scratch';
import { encodeSets } from '../../../../../proto/capability-cgroup';
import { applyChanges, defaultSets, type SetChange } from '../../../../../proto/capabilities';

const cgroup = (changes: readonly SetChange[], locked = false): string => {
  const sets = applyChanges(defaultSets(), changes);
  return encodeSets(65_601, sets.ok ? sets.value : defaultSets(), locked, 7);
};

test('detects DISTANT_FORK in the effective or inheritable set of a cgroup, unless it is locked', () => {
  expect(grantsDistantFork(cgroup([]))).toBe(false);
  expect(grantsDistantFork(cgroup([{ setName: 'effective', spec: '+DISTANT_FORK' }]))).toBe(true);
  expect(grantsDistantFork(cgroup([{ setName: 'inheritableEffective', spec: '+DISTANT_FORK' }]))).toBe(true);
  expect(grantsDistantFork(cgroup([{ setName: 'inheritableEffective', spec: '+DISTANT_FORK' }], true))).toBe(
    false,
  );
  expect(grantsDistantFork('somebody-elses')).toBe(false);
});

/**
 * Simulates an execve of a program whose previous run used `workMs` of CPU time, and returns a label for the
 * placement method used. A long-running program is restricted to nodes with compatible CPU features, so that
 * the program can later migrate back to its home node.
 */
async function placementStrategy(
  workMs: number,
  hasMigrated = false,
  { queryCount = 1, refreshChanged = (): void => undefined } = {},
): Promise<string> {
  const scratch = scratchDirectory();
  const record = cgroup([{ setName: 'effective', spec: '+DISTANT_FORK' }]);
  const path = join(scratch.path, record);
  mkdirSync(path);
  writeFileSync(join(path, 'cgroup.procs'), `${process.pid}\n`);
  const frames = [
    encodeFrame(FRAME.watching),
    encodeFrame(
      FRAME.execExited,
      encodeControl('ExecExited', {
        pid: 7,
        name: 'work',
        cpuMs: workMs,
        ageMs: hasMigrated ? 100 * workMs : workMs,
      }),
    ),
    ...Array.from({ length: queryCount }, (_, id) =>
      encodeFrame(
        FRAME.execQuery,
        encodeControl('ExecQuery', { id, pid: process.pid, name: 'work', cpuMs: 0 }),
      ),
    ),
  ];
  const monitorScript = `echo ${Buffer.concat(frames).toString('base64')} | base64 -d >&3; cat <&3 >/dev/null`;
  writeFileSync(join(scratch.path, 'krg-exec-watch'), `#!/bin/sh\n${monitorScript}\n`, { mode: 0o755 });
  const agent = {
    config: { balance: { start_at_home: [] } },
    remoteTrees: { onDeparted: (_pids: readonly number[]): void => undefined },
    nativeDirectory: scratch.path,
    peers: { self: { id: 1 }, otherNodes: [{ id: 2 }], nodes: [] },
    table: { refreshChanged, byOuterPid: () => undefined },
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
        { mayBeConfined: () => Promise.resolve(false) },
      );
      if (hasMigrated) agent.remoteTrees.onDeparted([7]);
      void placement.refresh();
    });
  } finally {
    placement?.close();
    scratch.remove();
  }
}

test('places a short-lived program on any CPU, and a long-lived one only where it can migrate home from', async () => {
  expect(await placementStrategy(5000)).toBe('any CPU');
  expect(await placementStrategy(600_000)).toBe('CPUs it could come home from');
});

test('does not take a program for idle because its deputy slept after a migration', async () => {
  expect(await placementStrategy(5000, true)).toBe('any CPU');
});

test('refreshes the process table for only one of many simultaneous queries at a time', async () => {
  const refreshChanged = jest.fn();
  await placementStrategy(60_000, false, { queryCount: 5, refreshChanged });
  expect(refreshChanged).toHaveBeenCalledTimes(1);
});
