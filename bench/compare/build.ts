// Comparison: `make -j4` of libiberty on two nodes, with krg and with distcc, at three latencies.
import { join } from 'node:path';
import { fetchDebianSource } from '../peers/debian-source';
import type { Row } from '../report/rows';
import { installRivals, startDistcc } from './rivals';
import { atMost, interleave, ratioRow, valueRow } from './rounds';
import { LAN_LATENCY_MS, UserLab } from './user-lab';

const CASES = [
  { latencyMs: LAN_LATENCY_MS, baseline: 'distcc', limit: 0.95 },
  { latencyMs: 1, baseline: 'distcc', limit: 1.1 },
  { latencyMs: 10, baseline: 'one node', limit: 1.05 }, // krg should keep the build at home
] as const;

async function measureBuilds(
  lab: UserLab,
  budgetMs: number,
): Promise<Record<'krg' | 'distcc' | 'one node', number[]>> {
  const source = await fetchDebianSource('libiberty', join(lab.root.directory, 'libiberty'));
  await installRivals(lab);
  await startDistcc(lab);
  await lab.shell(`cp -r ${source} source; mkdir build; cd build; sh ../source/libiberty/configure`);
  const build = (command: string) => async (): Promise<number> =>
    (await lab.measure(`cd build; rm -f *.o *.a; ${command} 2>&1`)).wallMs / 1000;
  return interleave(budgetMs, {
    'one node': build('make -j4'),
    distcc: build('DISTCC_FALLBACK=0 DISTCC_HOSTS="n2/3 localhost/1" make -j4 CC="distcc gcc"'),
    krg: build('krgrun make -j4'),
  });
}

/** Returns the build times and their ratios. */
export async function compareBuild(budgetMs: number): Promise<Row[]> {
  const rows: Row[] = [];
  for (const { latencyMs, baseline, limit } of CASES) {
    const { krg, ...others } = await UserLab.with({ latencyMs, balance: true }, (lab) =>
      measureBuilds(lab, budgetMs / CASES.length),
    );
    const what = `make -j4 of libiberty at ${latencyMs} ms`;
    rows.push(
      valueRow(what, 's', krg, others),
      atMost(limit, ratioRow(`${what}, over ${baseline}`, krg, others[baseline])),
    );
  }
  return rows;
}
