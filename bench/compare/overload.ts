// Measures how soon an idle node has work after a user has started many plain `&` jobs on one home node.
import type { Row } from '../report/rows';
import { atMost, interleave, valueRow } from './rounds';
import { UserLab } from './user-lab';

const JOBS = 60;
const MAX_WAIT_S = 15;
const SETTLE_S = 4; // lets the load averages of the previous round decay

// A guest's first CPU time counts as work. The poll runs on n2, whose CPU is free, and forks only `sleep`.
const AWAIT_GUEST = `end=$((SECONDS + ${MAX_WAIT_S}))
while [ $SECONDS -lt $end ]; do
  for comm in /proc/[0-9]*/comm; do
    read -r name 2>/dev/null <$comm && [ "$name" = job ] &&
      read -r _ _ state _ 2>/dev/null <\${comm%comm}stat && [ "$state" = R ] && break 2
  done
  sleep 0.05
done
echo $EPOCHREALTIME`;

async function measureDelayS(lab: UserLab): Promise<number> {
  const stop = `${lab.root.directory}/stop`;
  await lab.root.shell('n2', `rm -f ${stop}; sleep ${SETTLE_S}`);
  const [arrivedS, { startMs }] = await Promise.all([
    lab.shell(AWAIT_GUEST, 'n2').finally(() => lab.root.shell('n2', `touch ${stop}`)),
    lab.measure(`for _ in $(seq ${JOBS}); do job 600000 & done
      until [ -e ${stop} ]; do sleep 0.5; done; kill $(jobs -p); wait`),
  ]);
  return Number(arrivedS) - startMs / 1000;
}

/** Starts 60 CPU-bound jobs on n1 without krgrun, and times the first job that runs on n2. */
export function measureOverload(budgetMs: number): Promise<Row[]> {
  return UserLab.with({ balance: true }, async (lab) => {
    await lab.installFixture('job');
    await lab.root.shell('n1', 'krgadm scheduler automatic sessions');
    const { krg } = await interleave(budgetMs, { krg: () => measureDelayS(lab) });
    return [atMost(3, valueRow(`${JOBS} plain \`&\` jobs, until the idle node has work`, 's', krg))];
  });
}
