// Tests which processes the scheduler may propose for a worker, and which ones a home node sends there.
import {
  applyWorkerRestrictions,
  taskNodeSets,
  workerTargetRefusal,
} from '../../../../../agent/cluster/rpc/worker-placement';

const full = { id: 1, name: 'n1', address: '10.0.0.1', port: 7700 };
const worker = { ...full, id: 2, name: 'pc', isWorker: true };
const nodes = [full, worker];
const [FULL_PID, WORKER_PID] = [(1 << 16) + 100, (2 << 16) + 100];

test.each([
  ["a user's process", full, FULL_PID, false, { deny: [9] }],
  ["root's process", full, FULL_PID, true, { deny: [9, 2] }],
  ['a guest of the worker', worker, FULL_PID, false, { deny: [9] }],
  ['a process that has started on the worker', worker, WORKER_PID, false, { deny: [9], allow: [2] }],
])('narrows the node sets of %s', (_label, self, pid, isRoots, expected) => {
  expect(applyWorkerRestrictions({ deny: [9] }, { nodes, self }, pid, () => isRoots)).toEqual(expected);
});

test('keeps tasks off workers', () => {
  expect(taskNodeSets({ nodes, self: full }, FULL_PID)).toEqual({ deny: [2] });
});

test.each([
  [full, worker, 'user', undefined],
  [full, worker, 'root', 'root-on-worker'],
  [full, worker, 'task', 'task-on-worker'],
  [worker, full, 'user', 'worker-not-home'],
  [worker, worker, 'root', undefined],
] as const)('case %#: the home node applies the same rules', (self, target, subject, code) => {
  expect(workerTargetRefusal({ self }, target, subject)?.code).toBe(code);
});
