// Tests the throughput and the fairness of the queues of many home nodes.
import { mulberry32 } from '../../helpers/random';
import { QueueCluster, type ClusterSpec, type JobSpec, type SimJob } from './queue-cluster';

const GIB = 2 ** 30;
/** Until then, the nodes only exchange load reports. */
const WARM_UP_MS = 10_000;
const HOUR_MS = 3_600_000;

const batch = (count: number, job: Partial<JobSpec>): JobSpec[] =>
  Array.from({ length: count }, () => ({
    ...{ home: 1, uid: 1, command: 'job', submitMs: WARM_UP_MS, workMs: 10_000, bytes: GIB / 4 },
    ...job,
  }));
/** Makes the jobs end at different times. */
const staggered = (jobs: readonly JobSpec[]): JobSpec[] =>
  jobs.map((job, index) => ({ ...job, workMs: job.workMs * (0.5 + ((index * 0.618) % 1)) }));
const waitOf = ({ startMs = Infinity, submitMs }: SimJob): number => startMs - submitMs;

// Each user has a home node and three programs. Run times vary a hundredfold, and memory sizes twentyfold.
function mixedWorkload(users: number, count: number, seed: number): JobSpec[] {
  const rng = mulberry32(seed);
  return Array.from({ length: count }, (_, index) => {
    const uid = 1 + Math.floor(users * rng() ** 1.5);
    const program = Math.floor(3 * rng());
    const bytes = (0.1 + ((uid * 7 + program * 3) % 20) / 10) * (0.8 + 0.2 * rng()) * GIB;
    const submitMs = WARM_UP_MS + (index / count) * 20_000;
    return { home: 10 * uid, uid, command: `p${program}`, submitMs, workMs: 1000 * 100 ** rng(), bytes };
  });
}

// The large cluster takes about a minute. The small cluster still has more nodes than fresh load reports.
const [NODES, CPUS, USERS, JOBS] =
  process.env['KRG_LONG'] === undefined ? [80, 1, 8, 1000] : [200, 4, 20, 10_000];

test(`${NODES} nodes, ${USERS} users and ${JOBS} jobs keep 95 % of the CPUs busy, and no job starves`, () => {
  const spec = { nodes: NODES, cpus: CPUS, memoryBytes: 4 * CPUS * GIB };
  const { jobs, cpuMs } = new QueueCluster(spec, mixedWorkload(USERS, JOBS, 1)).run(HOUR_MS);
  const totalWorkMs = jobs.reduce((sum, { workMs }) => sum + workMs, 0);
  expect(cpuMs.used / cpuMs.available).toBeGreaterThanOrEqual(0.95);
  expect(Math.max(...jobs.map(waitOf))).toBeLessThan(totalWorkMs / (NODES * CPUS));
});

describe('on ten nodes', () => {
  const SMALL: ClusterSpec = { nodes: 10, cpus: 4, memoryBytes: 16 * GIB };
  const flood = staggered(batch(1000, {}));

  // Returns the number of jobs that took a CPU while the last job was waiting.
  function overtakers(spec: ClusterSpec, jobs: readonly JobSpec[]): number {
    const all = new QueueCluster(spec, jobs).run(100_000).jobs;
    const { submitMs, startMs: lastMs = Infinity } = all.at(-1) as SimJob;
    return all.filter(({ startMs = 0 }) => startMs > submitMs && startMs < lastMs).length;
  }

  test.each([1, 2])("one user's 1,000 jobs do not overtake another user's job from home %d", (home) => {
    expect(overtakers(SMALL, [...flood, ...batch(1, { uid: 2, home, submitMs: 60_000 })])).toBe(0);
  });

  test('without the exchange of reports, the job from another home is overtaken', () => {
    const jobs = [...flood, ...batch(1, { uid: 2, home: 2, submitMs: 60_000 })];
    expect(overtakers({ ...SMALL, exchange: false }, jobs)).toBeGreaterThan(10);
  });

  test.each([
    ['another home', [batch(500, { uid: 2, home: 2 })]],
    ['three other homes', [2, 3, 4].map((home) => batch(200, { uid: 2, home }))],
    ['short jobs', [batch(1500, { uid: 2, home: 2, workMs: 2000 })]],
  ])('a user with %s gets half of the CPU time', (_name, batches) => {
    const { jobs } = new QueueCluster(SMALL, [...flood, ...staggered(batches.flat())]).run(110_000);
    const usedBy = (user: number): number =>
      jobs.reduce((sum, { uid, endMs, workMs }) => sum + (uid === user && endMs ? workMs : 0), 0);
    expect(usedBy(2) / (usedBy(1) + usedBy(2))).toBeCloseTo(0.5, 1);
  });

  test("a job that needs most of a node does not starve behind other homes' small jobs", () => {
    const small = [1, 2].flatMap((home) => staggered(batch(1000, { home, uid: home, bytes: 3 * GIB })));
    const large = { uid: 3, home: 3, submitMs: 60_000, bytes: 14 * GIB, declaredBytes: 14 * GIB };
    const { jobs } = new QueueCluster(SMALL, [...small, ...batch(1, large)]).run(200_000);
    expect(waitOf(jobs.at(-1) as SimJob)).toBeLessThan(60_000); // 30 s of backfill, and one run of 15 s
  });
});
