// Measures a home node on which 10,000 jobs wait in the queue.
import type { Row } from '../report/rows';
import { atMost, valueRow } from './rounds';
import { UserLab } from './user-lab';

const JOBS = 10_000;
const IDLE_S = 10;
const DRAIN_S = 20;

const OCCUPY_CPUS = `for _ in 1 2; do
  setsid -f krgrun --queue sh -c 'until [ -e stop ]; do :; done' >/dev/null 2>&1; done; sleep 4`;
// All jobs have the same file open, which is the worst case for the start of each job.
const SUBMIT = `for _ in $(seq ${JOBS}); do krgrun --queue sh -c 'echo >>done' >/dev/null 2>>errors & done
  echo $! >last`;
const COUNT_QUEUED = 'sleep 5; touch done; { krgps -e -o stat= | grep Q; cat done; } | wc -l';
const AGENT_CPU = `ticks() { awk '{ print $14 + $15 }' /proc/$(pgrep -of '^krgd --config')/stat; }
  before=$(ticks); sleep ${IDLE_S}; echo $(($(ticks) - before))`;

/** Submits the jobs while both CPUs are busy, lets the jobs wait, and then frees the CPUs. */
export function measureLongQueue(): Promise<Row[]> {
  return UserLab.with({ balance: true }, async (lab) => {
    await lab.shell(OCCUPY_CPUS);
    const { wallMs } = await lab.measure(SUBMIT);
    const queued = Number(await lab.shell(COUNT_QUEUED));
    const rssKib = Number(await lab.shell("awk '/^VmRSS/ { print $2 }' /proc/$(cat last)/status"));
    const cpuPercent = Number(await lab.root.shell('n1', AGENT_CPU)) / IDLE_S;
    const started = Number(await lab.shell(`touch stop; sleep ${DRAIN_S}; cat errors >&2; wc -l <done`));
    return [
      valueRow('10,000 waiting jobs, submission', 's', [wallMs / 1000]),
      valueRow('10,000 waiting jobs, queued or finished 5 s later', '', [queued]),
      atMost(1000, valueRow('10,000 waiting jobs, resident memory of one job', 'kB', [1.024 * rssKib])),
      valueRow("10,000 waiting jobs, the agent's CPU use", '%', [cpuPercent]),
      valueRow('10,000 waiting jobs, starts of empty jobs', '/s', [started / DRAIN_S]),
    ];
  });
}
