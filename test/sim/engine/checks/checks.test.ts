// Tests the simulator's invariant checkers by presenting each checker with a state that it must reject.
import { createScheduler } from '../../../../scheduler/state/state';
import { DEFAULT_GOSSIP, DEFAULT_POLICY } from '../../../../scheduler/config/config';
import type { LoadEntry } from '../../../../scheduler/load-exchange/types';
import { DEFAULT_MEMBERSHIP } from '../../../../agent/cluster/swim/config';
import { createMembership } from '../../../../agent/cluster/swim/state';
import { Agent } from '../agents/agent';
import { InvariantChecker, SimulationError } from './invariants';
import { NodeClock } from '../machines/clock';
import { Copies } from '../moves/copies';
import { createProcess, type Process } from '../machines/process';
import { World } from '../world';

const world = new World({ nodes: 3, seed: 1, seconds: 1, replay: 'this test' });
const agents = new Map<number, Agent>();
const invariants = new InvariantChecker(world, (id) => agents.get(id) as Agent);
const lose = (process: Process): void => {
  process.state = 'lost';
};

function migratedProcess(): { copies: Copies; process: Process } {
  const copies = new Copies(world, invariants, lose);
  const process = createProcess(65_601, 1, 1, { cpuSeconds: 10 }, 0);
  Object.assign(process, { state: 'frozen', generation: 1 });
  world.processes.set(process.pid, process);
  return { copies, process };
}

test('rejects two running copies of a process, and includes the replay instructions in the error', () => {
  const { copies, process } = migratedProcess();
  expect(() => copies.checkRun(process, 2, 2)).not.toThrow();
  process.runningAt = 3;
  expect(() => copies.checkRun(process, 2, 2)).toThrow(SimulationError);
  expect(() => copies.checkRun(process, 2, 2)).toThrow(
    /starts running on n2 in generation 2 while it runs on n3.*to reproduce: this test$/,
  );
});

test('rejects running a copy of an old generation, or a copy of a process that has exited', () => {
  const { copies, process } = migratedProcess();
  process.generation = 2;
  expect(() => copies.checkRun(process, 1, 1)).toThrow('after it ran in generation 2');
  process.state = 'ended';
  expect(() => copies.checkRun(process, 1, 3)).toThrow('after it was ended');
});

test('reports an error when the last copy of a process disappears without a node failure', () => {
  const { copies, process } = migratedProcess();
  const [source, target] = [
    copies.add(process.pid, 1, 1, 'frozen', 100),
    copies.add(process.pid, 2, 2, 'paused', 100),
  ];
  copies.remove(source);
  expect(() => copies.onCopyLost(process, 1, 'moved')).not.toThrow();
  copies.remove(target);
  expect(() => copies.onCopyLost(process, 2, 'given-up')).toThrow(
    'process 65601 was lost on n2 (given-up), although neither n2 nor its home node n1 failed',
  );
  expect(world.machine(2).usedBytes).toBe(0);
});

test('accepts the loss of a process whose node went down', () => {
  const { copies, process } = migratedProcess();
  copies.add(process.pid, 2, 1, 'frozen', 0);
  copies.nodeLost(2, []);
  expect(process.state).toBe('lost');
});

test('requires committed generations to increase', () => {
  invariants.checkCommit(1, 1);
  invariants.checkCommit(1, 2);
  expect(() => invariants.checkCommit(1, 2)).toThrow('process 1 was committed in generation 2 after 2');
});

test('rejects a report age that is too high, or too low by more than the transit time, and an oversized load table', () => {
  const config = {
    nodeId: 1,
    nodeName: 'n1',
    bootEpoch: 1,
    balance: true,
    policyName: 'none' as const,
    policy: DEFAULT_POLICY,
    gossip: DEFAULT_GOSSIP,
  };
  const [first, second] = [1, 2].map(
    (id) => new Agent(id, new NodeClock(0, 1), Math.random, createScheduler({ ...config, nodeId: id })),
  );
  if (first === undefined || second === undefined) throw new Error('two agents were made');
  agents.set(1, first).set(2, second);
  world.nowUs = 5_000_000;
  second.recordReport(9, 4_000_000);
  const entry = { nodeId: 2, bootEpoch: 1, seq: 9, sampledAtMs: 4_000 } as LoadEntry;
  expect(invariants.checkAge(first, entry)).toBe(1000);
  expect(() => invariants.checkAge(first, { ...entry, sampledAtMs: 3_900 })).toThrow(
    'n1 considers the load report of n2 1100.000 ms old, but it is 1000.000 ms old',
  );
  expect(invariants.checkAge(first, { ...entry, sampledAtMs: 4_020 }, 20_000)).toBe(1000);
  expect(() => invariants.checkAge(first, { ...entry, sampledAtMs: 4_030 }, 20_000)).toThrow(
    'n1 considers the load report of n2 970.000 ms old, but it is 1000.000 ms old, including 20.000 ms in transit',
  );
  expect(invariants.checkAge(first, { ...entry, seq: 8 })).toBeUndefined();
  first.scheduler = {
    ...first.scheduler,
    loadTable: new Map(Array.from({ length: 65 }, (_, index) => [index, entry])),
  };
  expect(() => invariants.checkScheduler(first)).toThrow(
    'the load table of n1 has 65 entries; the limit is 64',
  );
});

test('rejects a reservation ledger that does not add up or has negative amounts', () => {
  const config = {
    nodeId: 1,
    nodeName: 'n1',
    bootEpoch: 1,
    balance: true,
    policyName: 'balance' as const,
    policy: DEFAULT_POLICY,
    gossip: DEFAULT_GOSSIP,
  };
  const agent = new Agent(1, new NodeClock(0, 1), Math.random, createScheduler(config));
  const reservation = {
    from: 2,
    id: 1,
    purpose: 'move' as const,
    pid: 7,
    demand: 1,
    rssBytes: 0,
    phase: 'reserved' as const,
    expiresAtMs: 9,
    sampledRunnable: 0,
  };
  const setLedger = (consumed: number, more: object = {}): void => {
    agent.scheduler = {
      ...agent.scheduler,
      reservations: { all: [{ ...reservation, ...more }], granted: 3, consumed, expired: 1 },
    };
  };
  setLedger(1);
  expect(() => invariants.checkScheduler(agent)).not.toThrow();
  setLedger(2);
  expect(() => invariants.checkScheduler(agent)).toThrow(
    'n1 has granted 3 reservations, but 2 were consumed, 1 have expired and 1 are active',
  );
  setLedger(1, { rssBytes: -1 });
  expect(() => invariants.checkScheduler(agent)).toThrow(
    'n1 has an invalid reservation of 1 tasks and -1 bytes for n2',
  );
});

test('enforces the limits on queued rumors and on migrations per process lifetime', () => {
  const agent = new Agent(
    1,
    new NodeClock(0, 1),
    Math.random,
    createScheduler({
      nodeId: 1,
      nodeName: 'n1',
      bootEpoch: 1,
      balance: true,
      policyName: 'balance',
      policy: DEFAULT_POLICY,
      gossip: DEFAULT_GOSSIP,
    }),
  );
  const membership = createMembership(
    { ...DEFAULT_MEMBERSHIP, maxRumors: 0 },
    { nodeId: 1, bootEpoch: 1, bootId: 'a' },
    0,
  );
  expect(() => invariants.checkDetector(agent, { ...membership, rumors: [] })).not.toThrow();
  expect(() =>
    invariants.checkDetector(agent, {
      ...membership,
      rumors: [
        {
          update: { nodeId: 2, status: 'dead', incarnation: 1, bootEpoch: 1, bootId: 'b', by: 1 },
          transmits: 0,
        },
      ],
    }),
  ).toThrow('n1 has 1 queued rumors; the limit is 0');
  const process = createProcess(65_602, 1, 1, { cpuSeconds: 10 }, 0);
  world.nowUs = 10_000_000;
  // The process has lived 10,000 ms, and its first stay must last 3,200 ms (32 times the cost of 100 ms).
  // The limit is 1 + log2(1 + 10,000 / 3,200) = 3.04, plus 0.03 for the cap on the length of a stay.
  process.migrations = 4;
  expect(() => invariants.checkMigrationCount(process, 100)).toThrow(
    'process 65602 migrated 4 times in 10000 ms; the limit is 3.1',
  );
  process.migrations = 3;
  expect(() => invariants.checkMigrationCount(process, 100)).not.toThrow();
});

test('accepts the loss of a guest after its home node went down, but only for a reason that the protocol allows', () => {
  const { copies, process } = migratedProcess();
  copies.add(process.pid, 1, 0, 'deputy', 0);
  const guest = copies.add(process.pid, 2, 1, 'paused', 0);
  copies.nodeLost(1, []);
  expect(process.isLossExcused).toBe(false);
  copies.remove(guest);
  expect(() => copies.onCopyLost(process, 2, 'given-up')).toThrow(SimulationError);
  expect(() => copies.onCopyLost(process, 2, 'unknown-at-home')).not.toThrow();
});

test('does not let a node failure excuse the loss of a process that runs elsewhere or has run since', () => {
  const { copies, process } = migratedProcess();
  copies.add(process.pid, 1, 1, 'frozen', 0);
  const guest = copies.add(process.pid, 2, 2, 'running', 0);
  process.runningAt = 2;
  copies.nodeLost(1, []);
  expect(process.isLossExcused).toBe(false);
  process.runningAt = 0;
  copies.nodeLost(3, [process]);
  expect(process.isLossExcused).toBe(true);
  copies.checkRun(process, 2, 2);
  copies.remove(guest);
  expect(() => copies.onCopyLost(process, 2, 'given-up')).toThrow(SimulationError);
});

test('does not let a node failure excuse the loss of a process that arrived on the node later', () => {
  const { copies, process } = migratedProcess();
  copies.nodeLost(2, []);
  copies.remove(copies.add(process.pid, 2, 1, 'paused', 0));
  expect(() => copies.onCopyLost(process, 2, 'ended-at-home')).toThrow(SimulationError);
});
