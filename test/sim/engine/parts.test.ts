// Unit tests of the simulator's components, against results that can be computed by hand.
import * as fc from 'fast-check';
import { mulberry32 } from '../../helpers/random';
import { NodeClock } from './machines/clock';
import { exp, ln, normalQuantile, pow } from './exact-math';
import { Flows, type Flow } from './machines/flows';
import { Machine } from './machines/machine';
import { Network } from './machines/network';
import { createProcess, type Process } from './machines/process';
import { EventQueue } from './queue';
import { fork } from './random';
import { takeSample } from './agents/sampling';
import { Outages } from './checks/outages';

test('the queue returns events in time order, and simultaneous events in insertion order', async () => {
  await fc.assert(
    fc.property(fc.array(fc.integer({ min: 0, max: 50 }), { maxLength: 300 }), (times) => {
      const queue = new EventQueue();
      times.forEach((time, index) => queue.push(time, 1, 0, index, undefined));
      const out: [number, number][] = [];
      while (queue.pop()) out.push([queue.timeUs, queue.arg]);
      expect(out).toEqual(
        times
          .map((time, index): [number, number] => [time, index])
          .sort((left, right) => left[0] - right[0] || left[1] - right[1]),
      );
    }),
  );
});

test('the queue grows beyond its initial capacity and accepts pushes between pops', () => {
  const queue = new EventQueue();
  const rng = mulberry32(1);
  let last = 0;
  for (let count = 0; count < 20_000; count += 1) queue.push(Math.floor(rng() * 1e6), 0, 0, 0, undefined);
  for (let count = 0; count < 20_000 && queue.pop(); count += 1) {
    expect(queue.timeUs).toBeGreaterThanOrEqual(last);
    last = queue.timeUs;
    if (count % 3 === 0) queue.push(last + Math.floor(rng() * 1000), 0, 0, 0, undefined);
  }
});

test('computes logarithms, exponentials, powers and normal quantiles accurately', () => {
  for (const x of [1e-9, 0.1, 0.5, 1, 1.5, 2, 10, 300, 1e12]) {
    expect(Math.abs(ln(x) - Math.log(x))).toBeLessThan(1e-13 * Math.max(1, Math.abs(Math.log(x))));
    expect(Math.abs(pow(x, 0.69) / x ** 0.69 - 1)).toBeLessThan(1e-13);
  }
  for (const x of [-50, -1, 0, 0.3, 1, 20]) expect(Math.abs(exp(x) / Math.exp(x) - 1)).toBeLessThan(1e-13);
  expect(normalQuantile(0.5)).toBe(0);
  expect(normalQuantile(0.975)).toBeCloseTo(1.959964, 6);
  expect(normalQuantile(0.001)).toBeCloseTo(-3.090232, 6);
});

test('forks a different random sequence for each name, index and seed', () => {
  const first = (seed: number, name: string, index = 0): number => fork(seed, name, index)();
  expect(first(1, 'loss')).toBe(first(1, 'loss'));
  expect(
    new Set([first(1, 'loss'), first(1, 'delay'), first(2, 'loss'), first(1, 'loss', 1), first(1, 'loss', 2)])
      .size,
  ).toBe(5);
});

const started = (machine: Machine, cpuSeconds: number, threads = 1, nowUs = 0): Process => {
  const process = createProcess(1, 1, 1, { cpuSeconds, threads, rssBytes: 100 }, nowUs);
  machine.load(process, nowUs);
  machine.run(process, nowUs);
  return process;
};

test('shares a CPU equally: two processes of 1 s and one of 3 s finish at 3 s and 5 s', () => {
  const machine = new Machine({ cpus: 1 });
  const [first, second, third] = [started(machine, 1), started(machine, 1), started(machine, 3)];
  expect(machine.next()?.atUs).toBe(3_000_000);
  for (const process of [first, second]) {
    machine.advance(3_000_000);
    expect(machine.isDone(process)).toBe(true);
    machine.stop(process, 'ended', 3_000_000);
  }
  expect(machine.next()).toEqual({ process: third, atUs: 5_000_000 });
});

test('samples only processes that were present for the whole period, like an agent that reads schedstat', () => {
  const machine = new Machine({ cpus: 1 });
  const clock = new NodeClock(0, 1);
  const [first, second] = [started(machine, 1), started(machine, 3, 2)];
  takeSample(1, machine, clock, 0, 100);
  expect(takeSample(1, machine, clock, 250_000, 100).node.runnable).toBeCloseTo(3, 9);
  machine.advance(400_000);
  machine.stop(first, 'ended', 400_000);
  machine.unload(first, 400_000);
  machine.advance(450_000);
  started(machine, 1, 1, 450_000);
  const { node, processes } = takeSample(1, machine, clock, 500_000, 100);
  expect(node.runnable).toBeCloseTo(2, 9);
  expect(processes.map(({ runnable }) => runnable)).toEqual([second.threads, 0]);
});

test('accounts for threads, CPUs and speed: three threads on two CPUs of speed 2 do 4 s of work per second', () => {
  const machine = new Machine({ cpus: 2, speed: 2 });
  started(machine, 8, 3);
  expect(machine.next()?.atUs).toBe(2_000_000);
  const alone = new Machine({ cpus: 2, speed: 2 });
  started(alone, 8);
  expect(alone.next()?.atUs).toBe(4_000_000);
});

test('tracks free memory, reports pressure before memory runs out, and slows down when paging', () => {
  const machine = new Machine({ memoryBytes: 1000 });
  started(machine, 10);
  machine.otherBytes = 870;
  expect(machine.freeBytes()).toBe(30);
  expect(machine.pressure()).toBeCloseTo(40, 9);
  machine.otherBytes = 950;
  expect(machine.rate()).toBe(0.1);
});

test('shares the bandwidth of a network card between concurrent flows', () => {
  const machines = [0, 1, 2, 3].map(() => new Machine({ nicBytesPerS: 100 }));
  const due = new Map<Flow, number>();
  const flows = new Flows(
    (node) => machines[node] as Machine,
    (flow, atUs) => due.set(flow, atUs),
  );
  const alone = flows.begin(1, 2, 100, undefined, 0);
  expect(due.get(alone)).toBe(1_000_000);
  const other = flows.begin(1, 3, 100, undefined, 500_000);
  expect([due.get(alone), due.get(other)]).toEqual([1_500_000, 2_500_000]);
  flows.end(alone, 1_500_000);
  expect(due.get(other)).toBe(2_000_000);
});

test('drops, duplicates and delays messages at the configured rates', () => {
  const network = new Network(5, { loss: 0.2, duplication: 0.1, delayMs: 0.2 });
  const delays = Array.from({ length: 20_000 }, () => network.send(1, 2));
  const delivered = delays.filter((us) => us >= 0).sort((left, right) => left - right);
  expect(delivered.length / delays.length).toBeCloseTo(0.8, 1);
  expect(delivered[Math.floor(delivered.length / 2)]).toBeGreaterThan(190);
  expect(delivered[Math.floor(delivered.length / 2)]).toBeLessThan(210);
  expect(delivered[Math.floor(delivered.length * 0.99)]).toBeGreaterThan(500);
  const duplicates = Array.from({ length: 20_000 }, () => network.sendDuplicate(1, 2)).filter(
    (us) => us >= 0,
  );
  expect(duplicates.length / 20_000).toBeCloseTo(0.1, 1);
});

test('partitions the network in one direction only, until it heals', () => {
  const network = new Network(5, {});
  network.partition([1], [2, 3]);
  expect([network.send(1, 2), network.send(1, 3)]).toEqual([-1, -1]);
  expect(network.send(2, 1)).toBeGreaterThan(0);
  network.heal();
  expect(network.send(1, 2)).toBeGreaterThan(0);
});

test('clocks drift, jump only forward, and convert local time back to true time', () => {
  const clock = new NodeClock(1000, 1.0002);
  expect(clock.nowMs(10_000_000)).toBe(11_002);
  expect(clock.whenUs(11_002)).toBe(10_000_000);
  clock.jump(10_000_000, 500);
  expect(clock.nowMs(10_000_000)).toBe(11_502);
  expect(clock.nowMs(20_000_000)).toBe(21_504);
  clock.jump(20_000_000, -500);
  expect(clock.nowMs(20_000_000)).toBe(21_504);
});

test('sums the outage time of the last two minutes, tracking each cause separately', () => {
  const outages = new Outages();
  outages.begin(1, 'still', 10e6, 30e6);
  outages.begin(1, 'dead', 40e6);
  outages.begin(1, 'dead', 45e6);
  expect(outages.recentUs(1, 50e6)).toBe(30e6);
  outages.end(1, 'dead', 60e6);
  expect([outages.recentUs(1, 140e6), outages.recentUs(1, 150e6), outages.recentUs(2, 60e6)]).toEqual([
    30e6, 20e6, 0,
  ]);
  outages.begin(2, 'clogged', 0);
  outages.begin(0, 'partition', 0);
  outages.endAll('clogged', 5e6);
  expect([outages.recentUs(2, 20e6), outages.recentUs(0, 20e6)]).toEqual([5e6, 20e6]);
});
