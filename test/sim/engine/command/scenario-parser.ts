// Parses the simulator's hand-written scenario files (test/scenarios/*.txt). A line holds one statement: a
// setting, a fault, a group of process starts, or an expectation. Blank lines and text after `#` are ignored.
import type { Admission } from '../../../../scheduler/load-exchange/types';
import type { PolicyName } from '../../../../scheduler/config/config';
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type { Arrival, Fault, SimulationOptions } from '../api';
import type { MachineShape } from '../machines/machine';

/**
 * A parsed scenario file. `SETTING_RULES` and `EVENT_RULES` define the full syntax. Node properties that the
 * file does not set have default values. For example:
 *   nodes 5
 *   until done
 *   node 3 has 4 cpus
 *   at 10 s partition 3 from the others
 *   at 12 s 40 loops of 60 s on node 1
 *   at 15 s node 3 loses power for 10 s
 *   expect spread <= 1 at 60 s
 */
export interface Scenario {
  readonly options: SimulationOptions;
  /** The unparsed text and line number of each `expect` line, for expectations.ts to evaluate. */
  readonly expectations: readonly { readonly text: string; readonly line: number }[];
}

/** Removes `readonly`, so that the parser can fill in fields line by line. */
type Writable<T> = { -readonly [Field in keyof T]: T[Field] };

interface Draft {
  count: number;
  shapes: Map<number, Writable<MachineShape>>;
  options: Writable<SimulationOptions>;
  faults: Fault[];
  arrivals: Arrival[];
}

type Captures = readonly string[];
type Rule = readonly [RegExp, (draft: Draft, captures: Captures) => void];

const BYTES: Readonly<Record<string, number>> = { GiB: 2 ** 30, MiB: 2 ** 20 };
const bytes = (count = '0', unit = 'GiB'): number => Number(count) * (BYTES[unit] ?? 1);
const ms = (seconds = '0'): number => Math.round(Number(seconds) * 1000);

const SETTING_RULES: readonly Rule[] = [
  [
    /^nodes (\d+)$/,
    (draft, [count]) => {
      draft.count = Number(count);
    },
  ],
  [
    /^seed (\d+)$/,
    ({ options }, [seed]) => {
      options.seed = Number(seed);
    },
  ],
  [
    /^seconds (\d+)$/,
    ({ options }, [seconds]) => {
      options.seconds = Number(seconds);
    },
  ],
  [
    /^until done$/,
    ({ options }) => {
      options.untilDone = true;
    },
  ],
  [
    /^policy (balance|mosix|round-robin|none)$/,
    ({ options }, [policy]) => {
      options.policy = policy as PolicyName;
    },
  ],
  [
    /^loss ([\d.]+) %$/,
    ({ options }, [rate]) => {
      options.network = { ...options.network, loss: Number(rate) / 100 };
    },
  ],
  [
    /^duplicates ([\d.]+) %$/,
    ({ options }, [rate]) => {
      options.network = { ...options.network, duplication: Number(rate) / 100 };
    },
  ],
  [
    /^node (\d+) has (\d+) cpus?$/,
    (draft, [node, cpus]) => {
      shape(draft, node).cpus = Number(cpus);
    },
  ],
  [
    /^node (\d+) has speed ([\d.]+)$/,
    (draft, [node, speed]) => {
      shape(draft, node).speed = Number(speed);
    },
  ],
  [
    /^node (\d+) has ([\d.]+) (GiB|MiB)$/,
    (draft, [node, count, unit]) => {
      shape(draft, node).memoryBytes = bytes(count, unit);
    },
  ],
];

type EventRule = readonly [RegExp, (atMs: number, captures: Captures, draft: Draft) => Fault | Arrival[]];

const EVENT_RULES: readonly EventRule[] = [
  [/^(\d+) (placed |pinned )?loops? of ([\d.]+) s(?: with ([\d.]+) (GiB|MiB))? on node (\d+)$/, loops],
  [
    /^partition ([\d ]+) from (the others|[\d ]+)$/,
    (atMs, [from, to], draft) => ({ atMs, kind: 'partition', ...partitionSides(from, to, draft) }),
  ],
  [
    /^drop messages from ([\d ]+) to (the others|[\d ]+)$/,
    (atMs, [from, to], draft) => ({
      atMs,
      kind: 'partition',
      oneWay: true,
      ...partitionSides(from, to, draft),
    }),
  ],
  [/^heal$/, (atMs) => ({ atMs, kind: 'heal' })],
  [/^loss ([\d.]+) %$/, (atMs, [rate]) => ({ atMs, kind: 'network', loss: Number(rate) / 100 })],
  [
    /^clog node (\d+) by ([\d.]+) ms$/,
    (atMs, [node, delay]) => ({ atMs, kind: 'clog', node: Number(node), delayMs: Number(delay) }),
  ],
  [
    /^node (\d+) loses power(?: for ([\d.]+) s)?$/,
    (atMs, [node, duration]) => ({ atMs, kind: 'crash', node: Number(node), ...restartAfter(duration) }),
  ],
  [
    /^the agent of node (\d+) dies(?: for ([\d.]+) s)?$/,
    (atMs, [node, duration]) => ({
      atMs,
      kind: 'agent-crash',
      node: Number(node),
      ...restartAfter(duration),
    }),
  ],
  [
    /^node (\d+) stalls for ([\d.]+) s$/,
    (atMs, [node, duration]) => ({ atMs, kind: 'stall', node: Number(node), forMs: ms(duration) }),
  ],
  [/^node (\d+) leaves$/, (atMs, [node]) => ({ atMs, kind: 'leave', node: Number(node) })],
  [
    /^the clock of node (\d+) jumps by ([\d.]+) s$/,
    (atMs, [node, by]) => ({ atMs, kind: 'clock-jump', node: Number(node), byMs: ms(by) }),
  ],
  [
    /^interactive user (on|off) node (\d+)$/,
    (atMs, [state, node]) => ({ atMs, kind: 'interactive', node: Number(node), present: state === 'on' }),
  ],
  [
    /^([\d.]+) (GiB|MiB) are allocated on node (\d+)$/,
    (atMs, [count, unit, node]) => ({ atMs, kind: 'memory', node: Number(node), bytes: bytes(count, unit) }),
  ],
  [
    /^node (\d+) is (open|blocked|draining)$/,
    (atMs, [node, admission]) =>
      schedulerEventFault(atMs, { kind: 'admission', admission: admission as Admission }, node),
  ],
  [/^balancing (on|off)$/, (atMs, [on]) => schedulerEventFault(atMs, { kind: 'balance', on: on === 'on' })],
  [
    /^policy (balance|mosix|round-robin|none)$/,
    (atMs, [policy]) =>
      schedulerEventFault(atMs, { kind: 'configure', policy: policy as PolicyName, options: {} }),
  ],
];

/**
 * Parses the text of a scenario file. `name` is the file's path, for error messages and the replay command.
 *
 * @throws {Error} with the line number, if a line cannot be parsed
 */
export function parseScenario(text: string, name: string): Scenario {
  const options: Writable<SimulationOptions> = {
    nodes: 3,
    seed: 1,
    seconds: 60,
    replay: `npm run sim -- --scenario ${name}`,
  };
  const draft: Draft = { count: 3, shapes: new Map(), options, faults: [], arrivals: [] };
  const expectations: { text: string; line: number }[] = [];
  for (const [index, rawLine] of text.split('\n').entries()) {
    const line = (rawLine.split('#')[0] ?? '').trim().replace(/\s+/g, ' ');
    if (line === '') continue;
    const expected = /^expect (.+)$/.exec(line)?.[1];
    if (expected !== undefined) expectations.push({ text: expected, line: index + 1 });
    else if (!parseSetting(draft, line) && !parseEvent(draft, line))
      throw new Error(
        `${name}, line ${index + 1}: cannot parse "${line}"; see the examples in scenario-parser.ts`,
      );
  }
  return { options: finish(draft), expectations };
}

function parseSetting(draft: Draft, line: string): boolean {
  for (const [pattern, apply] of SETTING_RULES) {
    const found = pattern.exec(line);
    if (found === null) continue;
    apply(draft, found.slice(1));
    return true;
  }
  return false;
}

function parseEvent(draft: Draft, line: string): boolean {
  const [, at, eventText = ''] = /^at ([\d.]+) s (.+)$/.exec(line) ?? [];
  if (at === undefined) return false;
  for (const [pattern, make] of EVENT_RULES) {
    const found = pattern.exec(eventText);
    if (found === null) continue;
    const parsed = make(ms(at), found.slice(1), draft);
    if (Array.isArray(parsed)) draft.arrivals.push(...parsed);
    else draft.faults.push(parsed);
    return true;
  }
  return false;
}

function finish({ count, shapes, options, faults, arrivals }: Draft): SimulationOptions {
  const nodes = Array.from({ length: count }, (_, index) => shapes.get(index + 1) ?? {});
  const ordered = arrivals
    .map((arrival, index) => ({ arrival, index }))
    .sort((left, right) => left.arrival.atMs - right.arrival.atMs || left.index - right.index);
  return { ...options, nodes, faults, workload: () => ordered.map(({ arrival }) => arrival) };
}

function loops(atMs: number, [count, variant, seconds, memory, unit, node]: Captures): Arrival[] {
  const arrival: Arrival = {
    atMs,
    node: Number(node),
    cpuSeconds: Number(seconds),
    placed: variant === 'placed ',
    migratable: variant !== 'pinned ',
    ...(memory === undefined ? {} : { rssBytes: bytes(memory, unit) }),
  };
  return Array.from({ length: Number(count) }, () => arrival);
}

function partitionSides(from = '', to = '', { count }: Draft): { from: number[]; to: number[] } {
  const numbers = (captures: string): number[] => captures.trim().split(' ').map(Number);
  const left = numbers(from);
  const others = Array.from({ length: count }, (_, index) => index + 1).filter((id) => !left.includes(id));
  return { from: left, to: to === 'the others' ? others : numbers(to) };
}

function shape({ shapes }: Draft, node = ''): Writable<MachineShape> {
  const existing = shapes.get(Number(node)) ?? {};
  shapes.set(Number(node), existing);
  return existing;
}

function restartAfter(seconds: string | undefined): { backAfterMs?: number } {
  return seconds === undefined ? {} : { backAfterMs: ms(seconds) };
}

function schedulerEventFault(atMs: number, event: SchedulerEvent, node?: string): Fault {
  return { atMs, kind: 'event', event, ...(node === undefined ? {} : { node: Number(node) }) };
}
