// Benchmark: the cost of accessing the home node's files from a remote node, through the homefs FUSE file
// system. The same workloads run on the home node n1, which owns the files, and on n2, which has a separate
// disk. The remote runs are repeated with added network latency. The benchmark also measures how much
// separate disks add to migration downtime.
import { formatSpread, spreadOf, formatTable } from '../report/format';
import { describeConditions, publish } from '../report/results';
import { formatDifference, type Row, type Target } from '../report/rows';
import { BenchLab, DISABLE_CACHE_SCRIPT, pollUntil, fixturePath } from './lab';
import { repeatUntil } from './migrations';

const WORK_DIR = '/root/home-files';
const FILE_COUNT = 100_000;
const ROUND_TRIP_MS = 0.2; // network latency added with netem
const COLD_CACHE_NOTE = 'Each run uses a new sandbox with a cold cache.';
const NO_NETEM_REASON = 'not measured: this kernel has no netem';
const WORK_SHARE = 0.7; // fraction of the budget for file workloads; the rest is for migrations

interface Workload {
  readonly name: string;
  readonly what: string;
  readonly unit: string;
  /** The target for the remote run without added latency. */
  readonly target?: Target;
}

const workloads: readonly Workload[] = [
  { name: 'append', what: 'append one line', unit: 'ms', target: { kind: 'at most', value: 0.1 } },
  { name: 'write', what: 'write 256 MiB', unit: 'MB/s', target: { kind: 'at least', value: 200 } },
  { name: 'read', what: 'read 256 MiB', unit: 'MB/s', target: { kind: 'at least', value: 300 } },
  { name: 'small', what: 'write 100 small files', unit: 'ms' },
  { name: 'load', what: 'python with ssl, json and asyncio', unit: 'ms' },
  { name: 'compile', what: 'gcc, 21 small files', unit: 'ms' },
  { name: 'list', what: `ls -l of ${FILE_COUNT} files`, unit: 'ms' },
];

type Measurements = ReadonlyMap<string, number>;

async function runWorkloads(lab: BenchLab, isRemote: boolean): Promise<Measurements> {
  const command = ['python3', fixturePath('files.py'), ...workloads.map(({ name }) => name)].join(' ');
  const text = await lab.shell('n1', `cd ${WORK_DIR}; ${isRemote ? 'krgrun --node n2 ' : ''}${command}`);
  return new Map(
    text
      .trim()
      .split('\n')
      .map((line) => line.split(' '))
      .map(([name = '', value]) => [name, Number(value)]),
  );
}

/** Adds ROUND_TRIP_MS of latency between n1 and n2. Returns false if the kernel has no netem. */
async function addLatency(lab: BenchLab): Promise<boolean> {
  const delay = `tc qdisc replace dev eth0 root netem delay ${ROUND_TRIP_MS / 2}ms 2>&1 || true`;
  return (await lab.shell('n1', delay)) + (await lab.shell('n2', delay)) === '';
}

async function removeLatency(lab: BenchLab): Promise<void> {
  for (const node of ['n1', 'n2']) await lab.shell(node, 'tc qdisc del dev eth0 root');
}

interface Round {
  readonly home: Measurements;
  readonly away: Measurements;
  /** The remote run with added latency; undefined if the kernel has no netem. */
  readonly far: Measurements | undefined;
}

async function measureWorkloads(endMs: number): Promise<Round[]> {
  return BenchLab.with(['--disks', 'own', '--balance', 'off'], async (lab) => {
    await lab.shell('n1', DISABLE_CACHE_SCRIPT);
    await lab.shell('n1', `mkdir -p ${WORK_DIR}/many; cd ${WORK_DIR}/many; seq ${FILE_COUNT} | xargs touch`);
    return repeatUntil(endMs, async () => {
      const home = await runWorkloads(lab, false);
      const away = await runWorkloads(lab, true);
      const hasLatency = await addLatency(lab);
      const far = hasLatency ? await runWorkloads(lab, true) : undefined;
      if (hasLatency) await removeLatency(lab);
      return { home, away, far };
    });
  });
}

/** Returns the downtime in ms of each migration of a Python process from its home node to n2. */
async function measureDowntimes(disks: 'own' | 'shared', endMs: number): Promise<number[]> {
  return BenchLab.with(['--disks', disks, '--balance', 'off'], async (lab) => {
    const read = async (): Promise<number[]> =>
      (await lab.shell('n1', `cat ${WORK_DIR}/holes 2>/dev/null || true`))
        .split('\n')
        .filter(Boolean)
        .map(Number);
    await lab.shell(
      'n1',
      `mkdir -p ${WORK_DIR}; cd ${WORK_DIR}; rm -f holes; setsid -f python3 ${fixturePath('holes.py')} </dev/null >/dev/null 2>&1`,
    );
    const [pid = 0] = await pollUntil(async () => ((await read()).length > 0 ? read() : undefined));
    const downtimes = await repeatUntil(endMs, async () => {
      const before = (await read()).length;
      await lab.exec('n1', ['migrate', String(pid), 'n2']);
      await lab.shell('n1', 'sleep 0.5');
      const downtimeMs = Math.max(...(await read()).slice(before));
      await lab.exec('n1', ['migrate', String(pid), 'home']);
      await lab.shell('n1', 'sleep 0.5');
      return downtimeMs;
    });
    await lab.shell('n1', `kill -9 ${pid}`);
    return downtimes;
  });
}

const pick = (all: readonly (Measurements | undefined)[], name: string): number[] =>
  all.flatMap((item) => item?.get(name) ?? []);

/**
 * Runs the workloads in a lab with a disk per node. Then measures the downtime twice: with a disk per node,
 * and with a shared disk.
 */
export async function benchHomeFiles(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const startMs = performance.now();
  const rounds = await measureWorkloads(startMs + budgetMs * WORK_SHARE);
  const ownDiskDowntimes = await measureDowntimes('own', startMs + (budgetMs * (1 + WORK_SHARE)) / 2);
  const shared = await measureDowntimes('shared', startMs + budgetMs);
  const [homeResults, remoteResults, delayedResults] = (['home', 'away', 'far'] as const).map((location) =>
    rounds.map((round) => round[location]),
  ) as [Measurements[], Measurements[], Array<Measurements | undefined>];
  const lines = workloads.map(({ name, what, unit }) => [
    `${what}, ${unit}`,
    ...[homeResults, remoteResults, delayedResults].map((all) => formatSpread(spreadOf(pick(all, name)))),
  ]);
  const rows: Row[] = workloads.map(({ name, what, unit, target }) => ({
    what: `guest using homefs: ${what}`,
    unit,
    value: spreadOf(pick(remoteResults, name)),
    target,
    peers: [
      { name: 'at home', value: spreadOf(pick(homeResults, name)) },
      {
        name: `${ROUND_TRIP_MS} ms round-trip latency`,
        value: spreadOf(pick(delayedResults, name)),
        why: NO_NETEM_REASON,
      },
    ],
  }));
  const sharedDowntime = spreadOf(shared);
  rows.push({
    what: 'extra downtime with separate disks, python with ssl and asyncio',
    unit: 'ms',
    value: spreadOf(ownDiskDowntimes.map((ms) => ms - sharedDowntime.median)),
    target: { kind: 'at most', value: 15 },
    peers: [{ name: 'total with a shared disk', value: sharedDowntime }],
  });
  const downtimes = formatTable(
    ['downtime of python with ssl and asyncio, ms', ''],
    [
      ['separate disks', formatSpread(spreadOf(ownDiskDowntimes))],
      ['shared disk', formatSpread(sharedDowntime)],
      [
        'difference of the medians',
        formatDifference(spreadOf(ownDiskDowntimes).median - sharedDowntime.median),
      ],
    ],
  );
  const head = ['', 'at home', 'remote', `remote, ${ROUND_TRIP_MS} ms round-trip latency`];
  publish(
    'home-files',
    [runConditions, COLD_CACHE_NOTE, formatTable(head, lines), downtimes].join('\n\n'),
    rows,
  );
}
