// The plan of one round of the soak test: the jobs, and the migrations and faults that they must withstand.
// A plan is a pure function of the seed and has a text form, so that a failure can be replayed. See
// docs/development/soak.md.
import { mulberry32 } from '../helpers/random';

export const HOME = 'n1';
export const NODES = [HOME, 'n2', 'n3'];
const REMOTE_NODES = NODES.slice(1);

/** The programs in workloads.py and job.ts. */
export const WORKLOADS = [
  ...['pipe', 'append', 'rename', 'sqlite', 'client'],
  ...['server', 'shell', 'memory', 'threads'],
] as const;
export type Workload = (typeof WORKLOADS)[number];

/** Processes that exist on every node. cluster.ts derives these role names from the process table. */
const SERVICES = [
  ...['spawn', 'dispatch', 'dispatch-helper', 'listener', 'user-files', 'procfs', 'view-broker'],
  ...['exec-watch', 'exec-guard', 'exec-reader'],
];
/** Processes that exist only during a migration or a checkpoint. */
const TRANSIENT_HELPERS = ['criu', 'criu-worker', 'pages', 'precopy'];
const HOME_HELPERS = [
  ...['homefs-home', 'homefs-home-worker', 'homefs-home-helper', 'netproxy-home'],
  ...['mappings', 'busy', 'sentinel'],
];
const REMOTE_HELPERS = [
  ...['homefs-remote', 'homefs-remote-worker', 'homefs-remote-helper', 'mappings', 'watches', 'replayer'],
  ...['netproxy-remote', 'netproxy-remote-worker', 'netproxy-remote-helper'],
  ...['shim', 'shim-relay', 'shim-group', 'stand-in', 'guest-init'],
];

export interface JobSpec {
  readonly workload: Workload;
  /** Whether the job starts with `krgrun --survive`. */
  readonly survives: boolean;
  /** The node on which the job starts. The home node is always n1. */
  readonly node: string;
}

/** The arguments of each verb. A job is an index into `Plan.jobs`, and durations are in seconds. */
const GRAMMAR = {
  migrate: /^\d+ n[1-3] (auto|copy|precopy|postcopy)$/, // job, target, mode
  drain: /^n[1-3]$/,
  kill: /^n[1-3] [a-z-]+ \d+$/, // node, role, index among the processes with that role
  oom: /^\d+$/, // kills the root process of a job with --survive, if the job runs on n2 or n3
  stall: /^n[1-3] \d+$/, // stops the node's agent
  partition: /^n[1-3] n[1-3] \d+ (both|one-way)$/,
  fill: /^(n[1-3] run|n1 (lib|tmp|data)) \d+$/,
  power: /^n[1-3] \d+$/,
  wait: /^\d+$/,
};

export interface Action {
  /** The time from the start of the step. */
  readonly delayS: number;
  readonly verb: keyof typeof GRAMMAR;
  readonly args: readonly string[];
}

/** Actions that run concurrently. After each step, the cluster must recover. */
export type Step = readonly Action[];

export interface Plan {
  readonly jobs: readonly JobSpec[];
  readonly steps: readonly Step[];
}

class Dice {
  constructor(readonly next: () => number) {}

  between(min: number, max: number): number {
    return min + Math.floor(this.next() * (max - min + 1));
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.between(0, choices.length - 1)] as T;
  }
}

const killOne = (dice: Dice, nodes: readonly string[], roles: readonly string[]): string =>
  `kill ${dice.pick(nodes)} ${dice.pick(roles)} ${dice.between(0, 9)}`;

function partition(dice: Dice, seconds: number): string {
  const from = dice.pick(NODES);
  const to = dice.pick(NODES.filter((node) => node !== from));
  return `partition ${from} ${to} ${seconds} ${dice.pick(['both', 'one-way'])}`;
}

/** The kinds of fault, each with its relative frequency and a generator of the action. */
const FAULTS = {
  none: [1, () => 'wait 0'],
  drain: [2, (dice) => `drain ${dice.pick(NODES)}`],
  agent: [4, (dice) => `kill ${dice.pick(NODES)} agent 0`],
  stall: [1, (dice) => `stall ${dice.pick(NODES)} ${dice.between(2, 12)}`],
  service: [4, (dice) => killOne(dice, NODES, SERVICES)],
  transfer: [4, (dice) => killOne(dice, NODES, TRANSIENT_HELPERS)],
  helper: [
    9,
    (dice) =>
      dice.next() < 1 / 3 ? killOne(dice, [HOME], HOME_HELPERS) : killOne(dice, REMOTE_NODES, REMOTE_HELPERS),
  ],
  oom: [2, (dice) => `oom ${dice.between(0, WORKLOADS.length - 1)}`],
  partition: [4, (dice) => partition(dice, dice.between(1, 10))],
  // Longer than the lease of a job, and in part longer than the timeouts of a plain process.
  'long-partition': [1, (dice) => partition(dice, dice.between(20, 75))],
  disk: [
    4,
    (dice) =>
      `fill ${dice.pick([`${dice.pick(NODES)} run`, `${HOME} ${dice.pick(['lib', 'tmp', 'data'])}`])} ${dice.between(2, 6)}`,
  ],
  power: [2, (dice) => `power ${dice.pick(REMOTE_NODES)} ${dice.pick([0, 0, 0, 30])}`],
  'home-power': [1, (dice) => `power ${HOME} ${dice.pick([0, 5])}`],
} satisfies Record<string, [number, (dice: Dice) => string]>;

export type FaultKind = keyof typeof FAULTS;
export const FAULT_KINDS = Object.keys(FAULTS) as FaultKind[];

const STEPS_PER_ROUND = 12;
/** The kinds that only send signals, and can therefore be injected during any other fault. */
const OVERLAPPING_KINDS: ReadonlySet<FaultKind> = new Set([
  'agent',
  'stall',
  'service',
  'transfer',
  'helper',
  'oom',
]);

/**
 * Returns the plan of round number `round`. Each step has one fault of the given kinds, and `overlap` further
 * faults of those kinds that can overlap.
 */
export function randomPlan(seed: number, round: number, kinds: readonly FaultKind[], overlap = 0): Plan {
  const dice = new Dice(mulberry32(Math.imul(seed, 0x9e3779b1) ^ Math.imul(round, 0x85ebca6b)));
  const weighted = kinds.flatMap((kind) => Array<FaultKind>(FAULTS[kind][0]).fill(kind));
  const faults = Array.from({ length: STEPS_PER_ROUND }, () => dice.pick(weighted));
  const jobs = WORKLOADS.map((workload) => ({
    workload,
    // The input of a pipe is lost with the home node, so the workload cannot continue.
    survives: dice.next() < 0.5 && !(workload === 'pipe' && faults.includes('home-power')),
    node: dice.pick(NODES),
  }));
  const delay = (): string => `+${dice.between(0, 150) / 100}`;
  const migration = (): string =>
    `${delay()} migrate ${dice.between(0, jobs.length - 1)} ${dice.pick([...NODES, ...REMOTE_NODES])} ` +
    dice.pick(['auto', 'copy', 'precopy', 'postcopy']);
  const fault = (kind: FaultKind): string => `${delay()} ${FAULTS[kind][1](dice)}`;
  const overlapping = weighted.filter((kind) => OVERLAPPING_KINDS.has(kind));
  const steps = faults.map((kind) =>
    [
      ...Array.from({ length: dice.between(3, 6) }, migration),
      fault(kind),
      ...Array.from({ length: overlapping.length === 0 ? 0 : overlap }, () => fault(dice.pick(overlapping))),
    ].map(parseAction),
  );
  return { jobs, steps };
}

export const formatJob = ({ workload, survives, node }: JobSpec): string =>
  `${workload}${survives ? '+s' : ''}@${node}`;

export const formatStep = (step: Step): string =>
  step.map(({ delayS, verb, args }) => [`+${delayS}`, verb, ...args].join(' ')).join(', ');

/** Formats a plan as `JOB JOB ; ACTION, ACTION ; ACTION`. */
export const formatPlan = ({ jobs, steps }: Plan): string =>
  [jobs.map(formatJob).join(' '), ...steps.map(formatStep)].join(' ; ');

/** The inverse of `formatPlan`. An action's delay is optional. Throws if the text is not a valid plan. */
export function parsePlan(text: string): Plan {
  const [jobList = '', ...stepList] = text.split(';');
  const jobs = jobList.trim().split(/\s+/).map(parseJob);
  const steps = stepList.map((step) => step.split(',').map(parseAction));
  const stray = steps
    .flat()
    .find(({ verb, args }) => ['migrate', 'oom'].includes(verb) && Number(args[0]) >= jobs.length);
  if (stray !== undefined) throw new Error(`"${formatStep([stray])}" names a job that the plan lacks`);
  return { jobs, steps };
}

function parseJob(text: string): JobSpec {
  const [, name, survives, node = ''] = /^([a-z]+)(\+s)?@(n[1-3])$/.exec(text) ?? [];
  const workload = WORKLOADS.find((known) => known === name);
  if (workload === undefined) throw new Error(`invalid job "${text}": expected a job such as append+s@n2`);
  return { workload, survives: survives !== undefined, node };
}

function parseAction(text: string): Action {
  const [, delay = '0', name, rest = ''] = /^(?:\+(\d+(?:\.\d+)?) )?([a-z]+) (.*)$/.exec(text.trim()) ?? [];
  const verb = (Object.keys(GRAMMAR) as Action['verb'][]).find((known) => known === name);
  if (verb === undefined || !GRAMMAR[verb].test(rest))
    throw new Error(`invalid action "${text.trim()}": see docs/development/soak.md`);
  return { delayS: Number(delay), verb, args: rest.split(' ') };
}
