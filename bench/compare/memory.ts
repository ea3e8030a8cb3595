// Comparison: batches whose memory does not fit at once, on two nodes of 1000 MiB, with krg and Slurm. krg is told
// nothing about the jobs, and Slurm is told the size of the largest job. All lab nodes share the machine's memory,
// so test/fixtures/small-node.c provides each node's /proc/meminfo and OOM killer.
import type { Row } from '../report/rows';
import { installRivals, NODE_MEMORY_MIB, startSlurm } from './rivals';
import { atMost, interleave, ratioRow, valueRow } from './rounds';
import { USER, UserLab } from './user-lab';

/** Slurm gets more slots than the nodes have CPUs, so that only the memory limits the jobs that mostly wait. */
const SLURM_SLOTS = 16;

interface Batch {
  readonly title: string;
  readonly sizesMib: readonly number[];
  readonly cpuMs: number;
  readonly waitMs: number;
  readonly slurmSlots: number;
}

interface BatchResult {
  readonly makespanS: number;
  readonly killed: number;
}

/** Submits 60 jobs of 100 MiB at once. */
export function compareEqualMemory(budgetMs: number): Promise<Row[]> {
  const sizesMib = Array.from({ length: 60 }, () => 100);
  return compare(budgetMs, { title: '60 jobs of 100 MiB', sizesMib, cpuMs: 700, waitMs: 0, slurmSlots: 1 });
}

/** Submits 40 jobs that mostly wait, of which every tenth is ten times as large as the smallest. */
export function compareMixedMemory(budgetMs: number): Promise<Row[]> {
  const sizesMib = Array.from({ length: 4 }, () => [50, 100, 50, 50, 200, 50, 100, 500, 50, 100]).flat();
  const title = '40 jobs of 50 to 500 MiB';
  return compare(budgetMs, { title, sizesMib, cpuMs: 300, waitMs: 4000, slurmSlots: SLURM_SLOTS });
}

function compare(budgetMs: number, { title, sizesMib, cpuMs, waitMs, slurmSlots }: Batch): Promise<Row[]> {
  return UserLab.with({ balance: true }, async (lab) => {
    await installRivals(lab);
    const shared = await startSlurm(lab, slurmSlots);
    await lab.installFixture('job');
    await shrinkNodes(lab);
    const run = async (script: string): Promise<BatchResult> => {
      const { stdout, startMs } = await lab.measure(script);
      const endsMs = [...stdout.matchAll(/^done (\d+)$/gm)].map(([, endMs]) => Number(endMs));
      return { makespanS: (Math.max(...endsMs) - startMs) / 1000, killed: sizesMib.length - endsMs.length };
    };
    const forEachJob = (command: string): string => `for mib in ${sizesMib.join(' ')}; do ${command} done`;
    const job = `job ${cpuMs} $mib ${waitMs}`;
    const { krg, slurm } = await interleave(budgetMs, {
      krg: () => run(`${forEachJob(`krgrun --queue ${job} &`)}; wait`),
      slurm: () =>
        run(`cd ${shared}; ${forEachJob(`sbatch -Q --mem ${Math.max(...sizesMib)} --wrap "exec ${job}";`)}
          while [ -n "$(squeue -h)" ]; do sleep 1; done; cat *.out; rm *.out`),
    });
    const series = (metric: keyof BatchResult): number[][] =>
      [krg, slurm].map((results) => results.map((result) => result[metric]));
    const [[ours = [], theirs = []], [oursKilled = [], theirsKilled = []]] = [
      series('makespanS'),
      series('killed'),
    ];
    return [
      // The maximum, because a median would hide a round with a kill.
      atMost(
        0,
        valueRow(`${title}, most jobs killed`, '', [Math.max(...oursKilled)], {
          Slurm: [Math.max(...theirsKilled)],
        }),
      ),
      valueRow(`${title}, makespan`, 's', ours, { Slurm: theirs }),
      atMost(1, ratioRow(`${title}, makespan, over Slurm`, ours, theirs)),
    ];
  });
}

async function shrinkNodes(lab: UserLab): Promise<void> {
  await lab.installFixture('small-node');
  await lab.onAllNodes(`
    setsid -f small-node ${NODE_MEMORY_MIB} ${USER.uid} /run/meminfo kill </dev/null >/dev/null 2>&1
    timeout 30 sh -c 'until [ -s /run/meminfo ]; do sleep 0.1; done'; mount --bind /run/meminfo /proc/meminfo`);
  await lab.shell(
    'until (timeout 2 krgrun --memory 2G true 2>&1 || true) | grep impossible; do sleep 0.2; done',
  );
}
