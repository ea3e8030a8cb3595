// Tests how the cluster-wide /proc combines the CPUs, memory, load and clocks of all nodes, so that the
// cluster looks like one machine.
import {
  countCpus,
  joinCpuInfo,
  localStat,
  sumLines,
  sumLoad,
  sumStat,
  sumUptime,
  type NodeSystemFiles,
} from '../../../../../agent/api/procfs/totals';
import { ViewClocks } from '../../../../../agent/api/procfs/clocks';

const STAT =
  'cpu  10 20 30\ncpu0 4 8 12\ncpu1 6 12 18\nintr 100 1 2 3\nctxt 7\nbtime 1000\nprocesses 5\nprocs_running 2\nprocs_blocked 1\nsoftirq 9 1 2\n';
const node = (name: string, texts: Readonly<Record<string, string>>): NodeSystemFiles => ({
  name,
  texts: new Map(Object.entries(texts)),
});
const CLOCK = { uptimeS: 500, bootS: 1234 };

test('numbers the CPUs of all nodes consecutively and sums their counters', () => {
  const nodes = [node('a', { stat: STAT }), node('b', { stat: STAT })];
  expect(sumStat(nodes, CLOCK)).toBe(
    'cpu  20 40 60\ncpu0 4 8 12\ncpu1 6 12 18\ncpu2 4 8 12\ncpu3 6 12 18\nintr 200\nctxt 14\nbtime 1234\nprocesses 10\nprocs_running 4\nprocs_blocked 2\nsoftirq 18\n',
  );
  expect(countCpus(STAT)).toBe(2);
  expect(localStat(STAT, CLOCK)).toBe(STAT.replace('btime 1000', 'btime 1234'));
  const cpuinfo = 'processor\t: 0\nmodel name\t: x\n\nprocessor\t: 1\n\n';
  expect(joinCpuInfo([node('a', { cpuinfo }), node('b', { cpuinfo })])).toBe(
    `${cpuinfo}${cpuinfo.replace(': 0', ': 2').replace(': 1', ': 3')}`,
  );
});

test('sums memory counters but not the page size, and keeps the column alignment', () => {
  const first = 'MemTotal:        8000 kB\nHugePages_Total:       1\nHugepagesize:       2048 kB\n';
  const second =
    'MemTotal:       14000 kB\nHugePages_Total:       2\nHugepagesize:       2048 kB\nNew:               5 kB\n';
  expect(sumLines([node('a', { meminfo: first }), node('b', { meminfo: second })], 'meminfo')).toBe(
    'MemTotal:       22000 kB\nHugePages_Total:       3\nHugepagesize:       2048 kB\nNew:               5 kB\n',
  );
  expect(
    sumLines([node('a', { vmstat: 'pgfault 9\nnr_x 1\n' }), node('b', { vmstat: 'pgfault 3\n' })], 'vmstat'),
  ).toBe('pgfault 12\nnr_x 1\n');
});

test('sums the load averages and reports the longest uptime', () => {
  const nodes = [
    node('a', { loadavg: '0.50 1.00 2.00 1/100 812\n', uptime: '10.00 5.00\n' }),
    node('b', { loadavg: '0.25 0.50 1.00 2/50 65602\n', uptime: '500.00 7.50\n' }),
    node('silent', {}),
  ];
  expect(sumLoad(nodes)).toBe('0.75 1.50 3.00 3/150 65602\n');
  expect(sumUptime(nodes, CLOCK)).toBe('500.00 12.50\n');
});

describe('node clocks', () => {
  test('shifts start times to the clock of the node with the longest uptime', () => {
    const clocks = new ViewClocks();
    expect([clocks.aheadMs, clocks.shiftMs(2)]).toEqual([0, 0]);
    clocks.recordSample({ id: 2 }, 9_005, 1_000, 1_010); // uptime 8 s longer than this node's
    clocks.recordSample({ id: 3 }, 505, 1_000, 1_010); // uptime 0.5 s shorter than this node's
    expect(clocks.aheadMs).toBe(8_000);
    expect([1, 2, 3].map((id) => clocks.shiftMs(id))).toEqual([8_000, 0, 8_500]);
  });

  test('uses the sample with the fastest round trip until the node reboots', () => {
    const clocks = new ViewClocks();
    clocks.recordSample({ id: 2 }, 5_005, 1_000, 1_010);
    // The offset differs from the first sample, but within the error of a 400 ms round trip.
    clocks.recordSample({ id: 2 }, 6_300, 2_000, 2_400);
    expect(clocks.shiftMs(2)).toBe(0);
    expect(clocks.aheadMs).toBe(4_000);
    clocks.recordSample({ id: 2 }, 30, 9_000, 9_400);
    expect(clocks.aheadMs).toBe(0);
    expect(clocks.shiftMs(2)).toBe(9_170);
  });
});
