// Generates the random faults of a simulation from the per-minute rates in `Chaos`. The list is generated
// before the run, so every scheduling policy faces the same faults.
import type { Chaos, Fault, SimulationOptions } from '../api';
import { ln } from '../exact-math';
import { between, type Rng } from '../random';

type FaultFactory = (
  atMs: number,
  rng: Rng,
  size: number,
  chaos: Required<Pick<Chaos, 'stallMs' | 'durationMs'>>,
) => Fault[];

const FAULT_FACTORIES: readonly (readonly [keyof Chaos, FaultFactory])[] = [
  [
    'crashesPerMinute',
    (atMs, rng, size, { durationMs }) => [
      { atMs, kind: 'crash', node: between(rng, 1, size), backAfterMs: between(rng, ...durationMs) },
    ],
  ],
  [
    'agentCrashesPerMinute',
    (atMs, rng, size, { durationMs }) => [
      { atMs, kind: 'agent-crash', node: between(rng, 1, size), backAfterMs: between(rng, ...durationMs) },
    ],
  ],
  [
    'stallsPerMinute',
    (atMs, rng, size, { stallMs }) => [
      { atMs, kind: 'stall', node: between(rng, 1, size), forMs: between(rng, ...stallMs) },
    ],
  ],
  [
    'clockJumpsPerMinute',
    (atMs, rng, size) => [
      { atMs, kind: 'clock-jump', node: between(rng, 1, size), byMs: between(rng, 10, 10_000) },
    ],
  ],
  ['clogsPerMinute', clogFaults],
  ['partitionsPerMinute', partitionFaults],
];

/**
 * Returns the random faults for a run, followed by a final `heal`. The list is empty if `chaos` is not set.
 */
export function chaosFaults({ chaos, seconds, nodes }: SimulationOptions, rng: Rng): Fault[] {
  if (chaos === undefined) return [];
  const size = typeof nodes === 'number' ? nodes : nodes.length;
  const untilMs = chaos.untilMs ?? seconds * 800;
  const ranges = {
    stallMs: chaos.stallMs ?? ([100, 30_000] as const),
    durationMs: chaos.durationMs ?? ([2_000, 20_000] as const),
  };
  const faults = FAULT_FACTORIES.flatMap(([name, make]) =>
    poissonTimes(Number(chaos[name] ?? 0), untilMs, rng).flatMap((atMs) => make(atMs, rng, size, ranges)),
  );
  return [...faults.filter(({ atMs }) => atMs < untilMs), { atMs: untilMs, kind: 'heal' }];
}

function poissonTimes(perMinute: number, untilMs: number, rng: Rng): number[] {
  const found: number[] = [];
  if (!(perMinute > 0)) return found;
  const nextIntervalMs = (): number => (-60_000 / perMinute) * ln(1 - rng());
  for (let atMs = nextIntervalMs(); atMs < untilMs; atMs += nextIntervalMs()) found.push(Math.round(atMs));
  return found;
}

// FoundationDB's "swizzle-clogging": delays the traffic of several nodes, starting one node after another,
// and then restores the nodes in a different order.
function clogFaults(
  atMs: number,
  rng: Rng,
  size: number,
  { durationMs }: { readonly durationMs: readonly [number, number] },
): Fault[] {
  const count = between(rng, 1, Math.max(1, Math.min(8, size - 1)));
  return Array.from({ length: count }, () => between(rng, 1, size)).flatMap((node): Fault[] => {
    const fromMs = atMs + between(rng, 0, 2_000);
    return [
      { atMs: fromMs, kind: 'clog', node, delayMs: between(rng, 5, 3_000) },
      { atMs: fromMs + between(rng, ...durationMs), kind: 'clog', node, delayMs: 0 },
    ];
  });
}

// Splits the cluster randomly in two, and blocks traffic in one or both directions. The `heal` that ends this
// partition also ends all other partitions and clogs.
function partitionFaults(
  atMs: number,
  rng: Rng,
  size: number,
  { durationMs }: { readonly durationMs: readonly [number, number] },
): Fault[] {
  const ids = Array.from({ length: size }, (_, index) => index + 1);
  const from = ids.filter(() => rng() < 0.5);
  const to = ids.filter((id) => !from.includes(id));
  return [
    { atMs, kind: 'partition', from, to, oneWay: rng() < 0.5 },
    { atMs: atMs + between(rng, ...durationMs), kind: 'heal' },
  ];
}
