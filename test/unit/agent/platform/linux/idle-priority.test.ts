// Tests the pure parts of idle priority. test/cluster/balancing/workstation.test.ts tests the real cgroups.
import { findV1Mount, whyNotIdle } from '../../../../../agent/platform/linux/idle-priority';

const limitsWith = (rtprio: number): number[] => [...Array<number>(14).fill(-1), rtprio, -1];

test.each([
  ['ordinary, batch and idle threads', 0, [0, 3, 5], undefined],
  ['a limit that allows a real-time policy', 95, [0], 'real-time-guest'],
  ['an unlimited real-time priority', -1, [], 'real-time-guest'],
  ['a real-time thread with SCHED_RESET_ON_FORK', 0, [0, 0x40000002], 'real-time-guest'],
])('classifies a program with %s', (_, rtprio, policies, code) => {
  expect(whyNotIdle(limitsWith(rtprio), policies)?.code).toBe(code);
});

test('finds a v1 controller among combined and similarly named controllers', () => {
  const mountinfo = [
    '30 25 0:26 / /sys/fs/cgroup/cpu,cpuacct rw shared:9 - cgroup cgroup rw,cpu,cpuacct',
    '31 25 0:27 / /sys/fs/cgroup/cpuset rw shared:10 - cgroup cgroup rw,cpuset',
    '32 25 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw,nsdelegate',
  ].join('\n');
  expect(findV1Mount(mountinfo, 'cpu')).toBe('/sys/fs/cgroup/cpu,cpuacct');
  expect(findV1Mount(mountinfo, 'blkio')).toBeUndefined();
});
