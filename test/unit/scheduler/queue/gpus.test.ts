// Tests how the queue orders and places the jobs that need GPUs.
import { JobQueue } from '../../../../scheduler/queue/job-queue';
import type { QueuedJob, QueueNode } from '../../../../scheduler/queue/types';

const node = (id: number, gpus: number, gpusInUse = 0): QueueNode => ({
  ...{ id, gpus, gpusInUse },
  hasFreeCpu: true,
  availableBytes: 2 ** 40,
});
const job = (pid: number, gpus?: number): QueuedJob => ({
  ...{ pid, gpus, position: pid, command: `job${pid}` },
  uid: 1000,
  declaredBytes: 1,
  nodes: {},
});

// Submits the jobs, and returns the node of each job that starts.
function start(
  jobs: readonly QueuedJob[],
  nodes: readonly QueueNode[],
  queue = new JobQueue(() => 1000),
): object {
  jobs.forEach((submitted) => queue.submit(submitted));
  for (let next = queue.next(nodes, 0); next !== undefined; next = queue.next(nodes, 0))
    queue.start(next.job, next.nodes[0] ?? 0, 0);
  return Object.fromEntries([...queue.running].map(([pid, run]) => [pid, run.node]));
}

test('counts the GPUs of jobs that no load report shows yet', () => {
  const queue = new JobQueue(() => 1000);
  expect(start([job(1, 1), job(2, 1), job(3, 1), job(4)], [node(1, 0), node(2, 2)], queue)).toEqual({
    1: 2,
    2: 2,
    4: 1,
  });
  expect(queue.obstacleOf(3)).toEqual({ kind: 'gpus' });
});

test('counts the GPUs that the jobs of other home nodes hold', () => {
  expect(start([job(1, 2)], [node(1, 2, 1), node(2, 4, 2)])).toEqual({ 1: 2 });
});

test('keeps the free GPUs of one node for an earlier, larger job', () => {
  const nodes = [node(1, 4, 3), node(2, 4, 1)];
  expect(start([job(1, 4), job(2, 1), job(3, 1)], nodes)).toEqual({ 2: 1 });
});
