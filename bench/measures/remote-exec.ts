// Benchmark of the DISTANT_FORK capability, which lets krg start a program on another node when a process
// calls execve (remote exec). Measures the overhead for a command that stays local and for a command that is
// launched remotely. Also measures the benefit, by running `make -j8` on a C project with one node and with
// two nodes of the same lab.
import { join } from 'node:path';
import { fetchDebianSource } from '../peers/debian-source';
import { formatSpread, spreadOf, formatTable, type Spread } from '../report/format';
import { BenchLab, pollUntil } from './lab';
import { describeConditions, publish } from '../report/results';
import { formatFailure, type Baseline, type Row } from '../report/rows';

const COUNT = 40; // consecutive runs per round
const ROUNDS = 7;
const WORK_MS = 400; // CPU time of the command that is launched remotely
const PACKAGE = 'lua5.4'; // about 30 files, built by plain make without a configure script
const BUILD = 'make -s -j8 posix';
const GRANT_CAPABILITIES = 'krgcapset -d +CAN_MIGRATE,DISTANT_FORK';

interface ReportSection {
  readonly text: string;
  readonly rows: readonly Row[];
}

async function timeLaunches(lab: BenchLab, node: string, count: number, command: string): Promise<number[]> {
  const text = await lab.shell(node, command.replace('SPAWN', `${join(lab.directory, 'spawn')} ${count}`));
  return text
    .trim()
    .split('\n')
    .map((line) => Number(line) / 1e6);
}

async function measureLocalExec(lab: BenchLab): Promise<ReportSection> {
  const observed: Record<'native' | 'distant' | 'beside', number[]> = { native: [], distant: [], beside: [] };
  for (let round = 0; round < ROUNDS; round++) {
    // No process on n2 has the DISTANT_FORK capability.
    observed.native.push(...(await timeLaunches(lab, 'n2', COUNT, 'exec SPAWN true')));
    observed.distant.push(
      ...(await timeLaunches(lab, 'n1', COUNT, `${GRANT_CAPABILITIES}; exec SPAWN true`)),
    );
    observed.beside.push(
      ...(await timeLaunches(
        lab,
        'n1',
        COUNT,
        '(krgcapset -d +DISTANT_FORK; sleep 600; true) & SPAWN true; kill $!',
      )),
    );
  }
  const native = spreadOf(observed.native);
  const overhead = spreadOf(observed.distant.map((ms) => ms - native.median));
  const text = formatTable(
    ['time to run true, ms', ''],
    [
      ['local', formatSpread(native)],
      ['with DISTANT_FORK, placed locally', formatSpread(spreadOf(observed.distant))],
      ['without DISTANT_FORK, while another process has it', formatSpread(spreadOf(observed.beside))],
    ],
  );
  return {
    text,
    rows: [
      {
        what: 'DISTANT_FORK overhead for a local run of true',
        unit: 'ms',
        target: { kind: 'below', value: 3 },
        value: overhead,
        peers: [{ name: 'true', value: native }],
      },
    ],
  };
}

// Keeps n1 busy, so that the scheduler launches the command on n2 once it has learned that the command
// computes for a long time.
async function measureRemoteExec(lab: BenchLab): Promise<ReportSection> {
  const work = `${lab.compile('compute')} ${WORK_MS}`;
  const loops = [0, 1].map(() => lab.spawn('n1', ['sh', '-c', 'while :; do :; done']));
  try {
    const countLaunches = async (): Promise<number> =>
      Number(await lab.shell('n1', 'krgadm log --all | grep -c "(compute) was launched" || true'));
    await pollUntil(
      async () => (
        await lab.shell('n1', `${GRANT_CAPABILITIES}; ${work}; ${work}`),
        (await countLaunches()) > 0 ? true : undefined
      ),
      60_000,
    );
    const before = await countLaunches();
    const remoteTimes = await timeLaunches(lab, 'n1', ROUNDS, `${GRANT_CAPABILITIES}; exec SPAWN ${work}`);
    const launchedRemotely = (await countLaunches()) - before;
    const directTimes = await timeLaunches(lab, 'n2', ROUNDS, `exec SPAWN ${work}`);
    const native = spreadOf(directTimes);
    const text = formatTable(
      [`a command that computes for ${WORK_MS} ms, ms`, ''],
      [
        ['started on n2', formatSpread(native)],
        [
          `started on a busy n1 and launched on n2 (${launchedRemotely} of ${ROUNDS})`,
          formatSpread(spreadOf(remoteTimes)),
        ],
      ],
    );
    return {
      text,
      rows: [
        {
          what: 'remote exec overhead with DISTANT_FORK',
          unit: 'ms',
          value: spreadOf(remoteTimes.map((ms) => ms - native.median)),
          peers: [{ name: 'started on n2', value: native }],
        },
      ],
    };
  } finally {
    loops.forEach((loop) => loop.kill());
  }
}

async function build(lab: BenchLab, source: string, command: string): Promise<number> {
  const script = `cd ${source}; make clean > /dev/null; TIMEFORMAT=%R; { time ${command} > build.log 2>&1; } 2>&1; src/lua -e 'assert(1 + 1 == 2)'`;
  const seconds = await lab.shell('n1', script);
  return Number(seconds.trim().split('\n')[0]);
}

async function measureBuild(lab: BenchLab, endMs: number): Promise<ReportSection> {
  const what = `make -j8 of ${PACKAGE}, time on two nodes relative to one`;
  let source: string;
  try {
    source = await fetchDebianSource(PACKAGE, lab.directory);
  } catch (error) {
    const why = `cannot fetch the sources: ${formatFailure(error)}`;
    return { text: `${what}: skipped, ${why}`, rows: [{ what, unit: '', why }] };
  }
  // Warm-up: the scheduler learns the CPU time of each program name, and the files enter the page cache.
  await build(lab, source, `krgrun ${BUILD}`);
  const oneNode: number[] = [];
  const twoNodes: number[] = [];
  for (let round = 0; round < ROUNDS && (round === 0 || performance.now() < endMs); round++) {
    oneNode.push(await build(lab, source, BUILD));
    twoNodes.push(await build(lab, source, `krgrun ${BUILD}`));
  }
  const ratio: Spread = spreadOf(twoNodes.map((seconds, index) => seconds / (oneNode[index] ?? NaN)));
  const launchCount = (
    await lab.shell('n1', 'krgadm log --all | grep -c "(gcc) was launched" || true')
  ).trim();
  const peers: Baseline[] = [{ name: 'on one node, s', value: spreadOf(oneNode) }];
  const text = formatTable(
    [`${BUILD} of ${PACKAGE}, s`, ''],
    [
      ['on one node', formatSpread(spreadOf(oneNode))],
      ['krgrun, on two nodes', formatSpread(spreadOf(twoNodes))],
      ['ratio, pair by pair', formatSpread(ratio)],
      ['compilers launched on n2, all rounds', launchCount],
    ],
  );
  return { text, rows: [{ what, unit: '', target: { kind: 'below', value: 1 }, value: ratio, peers }] };
}

/** Runs all three measurements in one lab with one CPU per node. */
export async function benchDistantFork(budgetMs: number): Promise<void> {
  const endMs = performance.now() + budgetMs;
  const runConditions = describeConditions();
  const parts = await BenchLab.with(['--cpus', '0,1', '--balance', 'on'], async (lab) => {
    lab.compile('spawn');
    return [await measureLocalExec(lab), await measureRemoteExec(lab), await measureBuild(lab, endMs)];
  });
  publish(
    'distant',
    `${runConditions}\n\n${parts.map(({ text }) => text).join('\n\n')}`,
    parts.flatMap(({ rows }) => rows),
  );
}
