// Comparison: batches of independent jobs on two nodes, with krg, GNU parallel over ssh, and Slurm.
import type { Row } from '../report/rows';
import { installRivals, startSlurm, startSsh } from './rivals';
import { atMost, interleave, ratioRow, valueRow } from './rounds';
import { UserLab } from './user-lab';

interface BatchResult {
  /** The time until the last job has finished. */
  readonly makespanS: number;
  readonly meanCompletionS: number;
}

// Runs a script that prints the output of `count` jobs (bench/fixtures/job.c). Throws if a job is missing.
async function runBatch(lab: UserLab, count: number, script: string): Promise<BatchResult> {
  const { stdout, startMs } = await lab.measure(script);
  const endsS = [...stdout.matchAll(/^done (\d+)$/gm)].map(([, endMs]) => (Number(endMs) - startMs) / 1000);
  if (endsS.length !== count) throw new Error(`only ${endsS.length} of ${count} jobs finished: ${script}`);
  return { makespanS: Math.max(...endsS), meanCompletionS: endsS.reduce((sum, end) => sum + end) / count };
}

/** Runs 200 jobs of 0.2 s through GNU parallel, with four slots. */
export function compareShortJobs(budgetMs: number): Promise<Row[]> {
  return UserLab.with({ balance: true }, async (lab) => {
    await installRivals(lab);
    await startSsh(lab);
    await lab.installFixture('job');
    const batch = (command: string) => async (): Promise<number> =>
      (await runBatch(lab, 200, `seq 200 | parallel -N0 ${command} job 200`)).makespanS;
    const { krg, ssh } = await interleave(budgetMs, {
      krg: batch('-j4 krgrun'),
      ssh: batch('-M -S 2/:,2/n2'),
    });
    const what = '200 jobs of 0.2 s';
    return [
      valueRow(what, 's', krg, { 'parallel -M with ssh': ssh }),
      atMost(0.95, ratioRow(`${what}, over parallel -M with ssh`, krg, ssh)),
    ];
  });
}

/** Submits 60 jobs of 1.5 s at once. */
export function compareCrowd(budgetMs: number): Promise<Row[]> {
  return UserLab.with({ balance: true }, async (lab) => {
    await installRivals(lab);
    const shared = await startSlurm(lab);
    await lab.installFixture('job');
    const { krg, slurm } = await interleave(budgetMs, {
      krg: () => runBatch(lab, 60, 'for _ in $(seq 60); do krgrun --queue job 1500 & done; wait'),
      slurm: () =>
        runBatch(
          lab,
          60,
          `cd ${shared}; sbatch -Q --array 1-60 --wrap 'exec job 1500'
          while [ -n "$(squeue -h)" ]; do sleep 1; done; cat *.out; rm *.out`,
        ),
    });
    const rowsOf = (label: string, metric: keyof BatchResult): Row[] => {
      const [ours = [], theirs = []] = [krg, slurm].map((results) => results.map((result) => result[metric]));
      const what = `60 jobs of 1.5 s, ${label}`;
      return [
        valueRow(what, 's', ours, { Slurm: theirs }),
        atMost(1, ratioRow(`${what}, over Slurm`, ours, theirs)),
      ];
    };
    return [...rowsOf('makespan', 'makespanS'), ...rowsOf('mean completion time', 'meanCompletionS')];
  });
}
