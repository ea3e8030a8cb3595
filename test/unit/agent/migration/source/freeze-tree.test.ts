// Tests the refusals and the waiting when the processes of a tree cannot be gathered or frozen.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeProcess } from '../../../../../agent/platform/linux/process-table';
import { Cgroups } from '../../../../../agent/platform/linux/cgroups';
import { readStat } from '../../../../../agent/platform/linux/proc/proc';
import { freezeTree } from '../../../../../agent/migration/source/freeze-tree';
import type { FrozenTree, FrozenTrees } from '../../../../../agent/migration/source/frozen-trees';
import type { AgentContext } from '../../../../../agent/context';
import { refusalLike } from '../../../../helpers/refusal-matchers';
import { scratchDirectory } from '../../../../helpers/scratch';

let mockPausedMs = 0;
jest.mock('node:timers/promises', () => ({
  ...jest.requireActual<object>('node:timers/promises'),
  setTimeout: (ms: number) => Promise.resolve((mockPausedMs += ms)),
}));

const OWN_START_TICKS = readStat(process.pid)?.startTicks ?? 0;
const UNUSED_PID = 1 << 23; // above the kernel's limit
// This error shows that the gathering has ended: the next step tries to freeze the nonexistent cgroup.
const GATHERED = /ENOENT.*\/nowhere\/cgroup\.(events|freeze)/;

const child = (index: number): NodeProcess =>
  ({
    pid: 65_700 + index,
    outerPid: UNUSED_PID + index,
    stat: { comm: 'child', startTicks: 1 },
  }) as NodeProcess;

/** Returns a scan that finds another child each time. */
function newChildren(): () => NodeProcess[] {
  let count = 0;
  return () => [child(count++)];
}

/** Tries to freeze a tree. `members` returns the tree's processes at each scan, and `pathOf` their cgroup. */
function freeze(
  members: () => readonly NodeProcess[],
  {
    startTicks = OWN_START_TICKS,
    freezeCgroup = '/nowhere',
    pathOf = (): string | undefined => '/origin',
  } = {},
): Promise<void> {
  const root = { pid: 65_602, outerPid: process.pid, stat: { startTicks, comm: 'parent' } } as NodeProcess;
  const table = { refreshChanged: () => undefined, treeOf: members, all: () => [] };
  const agent = {
    table,
    guests: new Map(),
    cgroups: { pathOf, plainPathOf: () => '/' },
  } as unknown as AgentContext;
  const tree = { record: { isOriginal: true, origins: {} }, freezeCgroup } as unknown as FrozenTree;
  return freezeTree(
    agent,
    { addOrigins: () => undefined, partitionsOf: () => [] } as unknown as FrozenTrees,
    tree,
    root,
  );
}

afterEach(() => {
  mockPausedMs = 0;
  jest.restoreAllMocks();
  jest.useRealTimers();
});

test('reports a killed process as exited, not as forking too fast', async () => {
  // another process has reused the PID
  const reusedPidFreeze = freeze(() => [child(0)], { startTicks: OWN_START_TICKS - 1 });
  await expect(reusedPidFreeze).rejects.toMatchObject({ refusal: refusalLike('process-exited', 65602) });
});

test('waits for an exiting child that needs CPU time to finish', async () => {
  await expect(freeze(() => (mockPausedMs < 4000 ? [child(0)] : []))).rejects.toThrow(GATHERED);
  expect(mockPausedMs).toBeGreaterThanOrEqual(4000);
});

test.each([
  ['exiting inside the freeze cgroup', '/nowhere'],
  ['gone just after the scan', undefined],
])('freezes a tree that always has a child that is %s', async (_, cgroup) => {
  await expect(freeze(newChildren(), { pathOf: () => cgroup })).rejects.toThrow(GATHERED);
});

test('refuses a tree that always has a new process outside the freeze cgroup', async () => {
  await expect(freeze(newChildren())).rejects.toMatchObject({
    refusal: refusalLike('forks-too-fast', 65602),
  });
});

test('names a child that never enters the freeze cgroup, and does not blame forking', async () => {
  await expect(freeze(() => [child(0)])).rejects.toMatchObject({
    refusal: refusalLike('freeze-timeout', 65700),
  });
});

test('refuses a tree that the kernel does not freeze in time', async () => {
  const scratch = scratchDirectory();
  writeFileSync(join(scratch.path, 'cgroup.events'), 'frozen 0\n');
  const freezeCgroup = Cgroups.freeze.bind(Cgroups);
  jest.spyOn(Cgroups, 'freeze').mockImplementation((path) => {
    jest.useFakeTimers();
    const frozen = freezeCgroup(path);
    jest.runAllTimers();
    return frozen;
  });
  const frozen = freeze(() => [], { freezeCgroup: scratch.path }).finally(() => scratch.remove());
  await expect(frozen).rejects.toMatchObject({ refusal: refusalLike('freeze-timeout', 65602) });
});
