// Counts the network round trips for which an operation waits. Each operation runs at a low and at a high
// latency, and the count is the additional time divided by the additional round-trip time. Requests that
// overlap therefore count once, and background traffic does not count.
import { spreadOf } from '../report/format';
import type { Row } from '../report/rows';
import { atMost, interleave, valueRow } from './rounds';
import { Stopwatch } from './stopwatch';
import { LAN_LATENCY_MS, UserLab } from './user-lab';

const HIGH_LATENCY_MS = 5;
const IMPORT = 'python3 -c "import ssl, json, asyncio"';
const CREATE_PROJECT = `mkdir project; cd project; echo 'all: f1.o f2.o f3.o f4.o f5.o f6.o' >Makefile
  for i in $(seq 6); do printf '#include <stdio.h>\\nvoid f%d(void) { puts("x"); }\\n' $i >f$i.c; done`;

const OPERATIONS = {
  downtime: { what: 'the downtime of a small process', limit: 6 },
  launch: { what: 'a warm remote start', limit: undefined },
  coldImport: { what: 'import ssl, json, asyncio on a new node', limit: 100 },
  warmImport: { what: 'import ssl, json, asyncio, repeated immediately', limit: 20 },
  make: { what: 'a warm make of 6 files', limit: 60 },
  write: { what: 'writing 2.7 MB in 4 KiB pieces', limit: 10 },
} as const;
type Operation = keyof typeof OPERATIONS;

// Returns the durations of each operation, in milliseconds.
function timeOperations(latencyMs: number, budgetMs: number): Promise<Record<Operation, number[]>> {
  return UserLab.with({ latencyMs }, async (lab) => {
    // The remote shell takes the time, so that the remote start is not included.
    const timeRemotely = async (command: string): Promise<number> =>
      1000 * Number(await lab.shell(`krgrun --node n2 bash -ec 'TIMEFORMAT=%R; time ${command}' 2>&1`));
    await lab.installFixture('stopwatch');
    await lab.shell(CREATE_PROJECT);
    const coldImport = [await timeRemotely(IMPORT)];
    await timeRemotely('make -sBC project');
    const stopwatch = await Stopwatch.start(lab, 1);
    const warm = await interleave(budgetMs, {
      downtime: () => stopwatch.migrateTo('n2').finally(() => stopwatch.migrateTo('n1')),
      launch: async () => (await lab.measure('krgrun --node n2 true')).wallMs,
      warmImport: () => timeRemotely(IMPORT),
      make: () => timeRemotely('make -sBC project'),
      write: () => timeRemotely('dd if=/dev/zero of=zeros bs=4096 count=660 status=none'),
    });
    return { ...warm, coldImport };
  });
}

/** Returns one row per operation. */
export async function countRoundTrips(budgetMs: number): Promise<Row[]> {
  const near = await timeOperations(LAN_LATENCY_MS, budgetMs / 4);
  const far = await timeOperations(HIGH_LATENCY_MS, (3 * budgetMs) / 4);
  return (Object.keys(OPERATIONS) as Operation[]).map((operation) => {
    const { what, limit } = OPERATIONS[operation];
    const nearMs = spreadOf(near[operation]).median;
    const counts = far[operation].map((farMs) => (farMs - nearMs) / (2 * (HIGH_LATENCY_MS - LAN_LATENCY_MS)));
    const row = valueRow(`round trips of ${what}`, '', counts);
    return limit === undefined ? row : atMost(limit, row);
  });
}
