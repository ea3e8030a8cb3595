// Microbenchmark: the CPU time, in microseconds, of one step of the SWIM failure detector and of the load
// gossip. Both are pure state machines. Usage: `node dist/bench/scheduler/steps.js [SECONDS]`
import { formatTable } from '../report/format';
import { mulberry32 } from '../../test/helpers/random';
import { mergeLoadTable, selectEntries } from '../../scheduler/load-exchange/load-table';
import { type LoadTable, type LoadEntry } from '../../scheduler/load-exchange/types';
import { DEFAULT_GOSSIP } from '../../scheduler/config/config';
import { DEFAULT_MEMBERSHIP } from '../../agent/cluster/swim/config';
import type { MembershipEvent, MemberUpdate } from '../../agent/cluster/swim/messages';
import { createMemberBase } from '../../agent/cluster/swim/member-table';
import { membershipStep } from '../../agent/cluster/swim/failure-detector';
import { createMembership, type MembershipState } from '../../agent/cluster/swim/state';

const NODES = 10_000;
/**
 * The number of nodes with a separate state. Cycling through many states causes cache misses, as in a real
 * simulation.
 */
const STATES = 1_000;
const BATCH = 1_000;

const rng = mulberry32(7);
const randomBelow = (bound: number): number => Math.floor(rng() * bound);

/** Returns the CPU microseconds per `call`, measured over `seconds` of CPU time. */
function measureCpuMicroseconds(seconds: number, call: (iteration: number) => void): number {
  for (let iteration = 0; iteration < BATCH; iteration += 1) call(iteration);
  const before = process.cpuUsage();
  let iterations = 0;
  let spentUs = 0;
  while (spentUs < seconds * 1e6) {
    for (let iteration = 0; iteration < BATCH; iteration += 1) call(iteration);
    iterations += BATCH;
    const { user, system } = process.cpuUsage(before);
    spentUs = user + system;
  }
  return spentUs / iterations;
}

const aliveUpdate = (nodeId: number): MemberUpdate => ({
  nodeId,
  status: 'alive',
  incarnation: 0,
  bootEpoch: 1,
  bootId: `boot-${nodeId}`,
  by: nodeId,
});

function createStates(): MembershipState[] {
  const updates = Array.from({ length: NODES }, (_, index) => aliveUpdate(index + 1));
  const base = createMemberBase(updates);
  const states = updates
    .slice(0, STATES)
    .map(({ nodeId, bootId }) =>
      createMembership(DEFAULT_MEMBERSHIP, { nodeId, bootEpoch: 1, bootId }, 0, base),
    );
  return states.map((state) => membershipStep(state, { kind: 'tick' }, 0, rng).state);
}

/**
 * Returns a function that performs one SWIM probe. The next node handles its due timer tick, a random other
 * node answers the ping, and the first node processes the ack.
 */
function probeRound(states: MembershipState[]): (iteration: number) => void {
  const step = (index: number, event: MembershipEvent, now: number): ReturnType<typeof membershipStep> => {
    const result = membershipStep(states[index] as MembershipState, event, now, rng);
    states[index] = result.state;
    return result;
  };
  return (iteration) => {
    const index = iteration % STATES;
    const now = (states[index] as MembershipState).dueMs;
    for (const effect of step(index, { kind: 'tick' }, now).effects) {
      if (effect.kind !== 'send' || effect.message.kind === 'sync') continue;
      const other = (index + 1 + randomBelow(STATES - 1)) % STATES;
      const reply = membershipStep(
        states[other] as MembershipState,
        { kind: 'message', from: index + 1, message: effect.message },
        (states[other] as MembershipState).dueMs - 1,
        rng,
      );
      states[other] = reply.state;
      for (const { message } of reply.effects.filter((sent) => sent.kind === 'send'))
        step(index, { kind: 'message', from: other + 1, message }, now);
    }
  };
}

const report = (nodeId: number, seq: number, sampledAtMs: number): LoadEntry => ({
  nodeId,
  name: `n${nodeId}`,
  bootEpoch: 1,
  seq,
  cpus: 2,
  speed: 1,
  upperRunnable: seq % 5,
  runnable: seq % 7,
  reserved: 0,
  exportAgeMs: 1_000,
  freeMemoryBytes: 2 ** 33,
  totalMemoryBytes: 2 ** 34,
  degraded: false,
  interactive: false,
  admission: 'open',
  sampledAtMs,
});

/**
 * Returns a function that performs one load gossip message: one node selects entries from its load table, and
 * another node merges the entries.
 */
function gossip(): (iteration: number) => void {
  const tables = Array.from({ length: STATES }, (): LoadTable => new Map());
  const ownEntries = Array.from({ length: STATES }, (_, index) => report(index + 1, 1, 0));
  let now = 0;
  let sent = 0;
  return () => {
    now += 100 / STATES; // each node makes five exchanges per second, of two messages each
    sent += 1;
    const from = randomBelow(STATES);
    const to = randomBelow(STATES);
    if (rng() < 0.1) ownEntries[from] = report(from + 1, sent, now);
    tables[to] = mergeLoadTable(
      tables[to] as LoadTable,
      selectEntries(tables[from] as LoadTable, ownEntries[from], now, DEFAULT_GOSSIP),
      to + 1,
      now,
      DEFAULT_GOSSIP,
    );
  };
}

function main(argument: string | undefined): number {
  const seconds = Number(argument ?? 3);
  if (!(seconds > 0)) {
    process.stderr.write(
      `steps: ${String(argument)} is not a valid number of seconds; expected a number above 0, such as 3\n`,
    );
    return 2;
  }
  const idle = createStates();
  const rows: [string, (iteration: number) => void][] = [
    [
      'tick with nothing due',
      (iteration) =>
        void membershipStep(idle[iteration % STATES] as MembershipState, { kind: 'tick' }, 0, rng),
    ],
    [`probe: tick, ping, ack (3 steps), ${NODES} members`, probeRound(createStates())],
    [`load table: select ${DEFAULT_GOSSIP.windowSize}, merge into ${DEFAULT_GOSSIP.tableSize}`, gossip()],
  ];
  process.stdout.write(
    formatTable(
      ['what', 'us of CPU'],
      rows.map(([label, call]) => [label, measureCpuMicroseconds(seconds, call).toFixed(2)]),
    ),
  );
  return 0;
}

process.exitCode = main(process.argv[2]);
