// Tests how the cgroup limits of a process on its home node are combined, and applied on the node where the
// process runs.
import { effectiveLimits, limitTexts } from '../../../../../agent/platform/linux/cgroup-limits';

const UNLIMITED = { cpu: 'max 100000\n', memory: 'max\n', pids: 'max\n' };

test.each<readonly [string, Parameters<typeof effectiveLimits>[0], ReturnType<typeof effectiveLimits>]>([
  ['no controller, as on a machine with cgroup v1', [{}, {}], undefined],
  ['no limit', [UNLIMITED, { memory: 'max\n' }], undefined],
  ['a service with CPUQuota=150%', [{}, { ...UNLIMITED, cpu: '150000 100000\n' }], { cpus: 1.5 }],
  [
    'nested cgroups, where the lowest limit wins',
    [
      { cpu: '50000 50000\n', memory: '2097152\n', pids: '33\n' },
      { cpu: '50000 100000\n', memory: '4194304\n', pids: '9\n' },
    ],
    { cpus: 0.5, memoryBytes: 2_097_152, pids: 9 },
  ],
  ['a pids.max of 0', [{ pids: '0\n' }], { pids: 1 }],
])('computes the effective limits for %s', (_label, cgroups, limits) => {
  expect(effectiveLimits(cgroups)).toEqual(limits);
});

test('never sets the memory limit below the current usage, and omits unspecified limits', () => {
  expect(limitTexts({ cpus: 1.5, memoryBytes: 100, pids: 9 }, 50)).toEqual({
    cpu: '150000 100000',
    memory: '100',
    pids: '9',
  });
  expect(limitTexts({ cpus: 0.001, memoryBytes: 100, pids: 0 }, 200)).toEqual({
    cpu: '1000 100000',
    memory: '200',
  });
});
