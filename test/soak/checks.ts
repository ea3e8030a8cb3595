// The checks of the soak test. Each is a pure function from observations to violations.
import { createHash } from 'node:crypto';
import { HOME, type Action, type JobSpec } from './plan';

export interface Violation {
  readonly kind:
    | 'wrong bytes'
    | 'lost record'
    | 'duplicate record'
    | 'two copies'
    | 'lost job'
    | 'connection reset'
    | 'hang'
    | 'leak';
  readonly detail: string;
}

/**
 * Returns line number `index` of the job `tag`, without the newline. With `isLong`, the line has up to 2 KiB
 * of padding. workloads.py has the same function.
 */
export function record(tag: string, index: number, isLong = false): string {
  const digest = createHash('md5').update(`${tag}:${index}`).digest('hex').slice(0, 8);
  return `${index} ${digest.repeat(isLong ? 1 + (parseInt(digest, 16) % 256) : 1)}`;
}

export interface ExpectedRecords {
  readonly tag: string;
  readonly isLong: boolean;
  /** The index of the first record; default 0. */
  readonly first?: number;
  /** The index after the last record, if the writer has finished. Otherwise the last line may be partial. */
  readonly end?: number | undefined;
  /** The index up to which the writer has confirmed its records. */
  readonly confirmed?: number;
}

/** Checks that `text` consists of consecutive records, and reports the first deviation. */
export function checkRecords(source: string, text: string, expected: ExpectedRecords): Violation[] {
  const { tag, isLong, first = 0, end, confirmed = 0 } = expected;
  const lines = text.split('\n');
  const partial = lines.pop() ?? '';
  const report = (kind: Violation['kind'], detail: string): Violation[] => [
    { kind, detail: `${source}: ${detail}` },
  ];
  const at = lines.findIndex((line, offset) => line !== record(tag, first + offset, isLong));
  if (at >= 0) {
    const line = lines[at] ?? '';
    const detail = `expected record ${first + at}, found ${JSON.stringify(line.slice(0, 40))}`;
    return report(classifyLine(line, first + at, expected), detail);
  }
  const next = first + lines.length;
  if (!(end === undefined ? record(tag, next, isLong) : '').startsWith(partial))
    return report('wrong bytes', `ends with ${JSON.stringify(partial.slice(0, 40))}`);
  const required = end ?? confirmed;
  if (next < required) return report('lost record', `has ${next} of ${required} records`);
  return next > (end ?? next) ? report('duplicate record', `has ${next} records, not ${end}`) : [];
}

function classifyLine(line: string, wanted: number, { tag, isLong }: ExpectedRecords): Violation['kind'] {
  const found = parseInt(line, 10);
  if (line !== record(tag, found, isLong)) return 'wrong bytes';
  return found < wanted ? 'duplicate record' : 'lost record';
}

/** The period in which one copy of a job certainly ran, on the observer's clock. */
export interface Activity {
  readonly node: string;
  /** The copy had run by this time. */
  readonly firstMs: number;
  /** The copy still ran after this time. */
  readonly lastMs: number;
}

/** Checks that no two copies of a job ran in overlapping periods. */
export function checkCopies(copies: readonly Activity[]): Violation[] {
  return copies.flatMap((one, index) =>
    copies
      .slice(index + 1)
      .filter((other) => one.firstMs < other.lastMs && other.firstMs < one.lastMs)
      .map((other) => ({ kind: 'two copies', detail: `ran on both ${one.node} and ${other.node}` })),
  );
}

/** The harm that a fault may do to a job. `end` is death by a signal or an exit after an I/O error. */
export type Harm = 'end' | 'reset' | 'stale-file';

/** The death of these processes must not affect any program. */
const REPLACEABLE =
  /^(agent|spawn|dispatch.*|listener|user-files|procfs|view-broker|exec-.*|homefs-.*-worker|precopy|sentinel)$/;
/** A job restarts elsewhere when its lease of 20 s expires. The last renewal can be 5 s old. */
const MIN_FAILOVER_S = 15;

/**
 * Returns the harm that krg's documentation permits when `action` hits a job. `nodes` are the nodes that held
 * a part of the job at the time. A job with `--survive` may never end.
 */
export function permittedHarm(job: JobSpec, nodes: ReadonlySet<string>, { verb, args }: Action): Harm[] {
  const [node = '', role = ''] = args;
  const loss: Harm[] = job.survives ? ['reset'] : ['reset', 'end'];
  switch (verb) {
    case 'power':
      // After a reboot of the home node, krg does not roll back files that were closed at the checkpoint.
      if (node === HOME) return [...loss, 'stale-file'];
      return nodes.has(node) ? loss : [];
    case 'kill':
      return harmOfKill(node, role, nodes, loss);
    default:
      return job.survives && mayCauseFailover(nodes, verb, args) ? ['reset'] : [];
  }
}

function harmOfKill(node: string, role: string, nodes: ReadonlySet<string>, loss: Harm[]): Harm[] {
  // Of the home node's processes, only CRIU touches a job that is not a guest anywhere.
  const isServed = node === HOME ? nodes.size > 0 || role.startsWith('criu') : nodes.has(node);
  if (!isServed || REPLACEABLE.test(role)) return [];
  return role.startsWith('netproxy') ? ['reset'] : loss;
}

function mayCauseFailover(
  nodes: ReadonlySet<string>,
  verb: Action['verb'],
  [from = '', to = '', seconds]: Action['args'],
): boolean {
  if (verb !== 'partition') return verb === 'oom';
  return Number(seconds) >= MIN_FAILOVER_S && [from, to].some((node) => node !== HOME && nodes.has(node));
}

export interface JobObservation {
  /** How the job ended, such as `status 137`; undefined while the job runs. */
  readonly ending: string | undefined;
  /** Whether the job has written new records since the faults ended. */
  readonly hasProgressed: boolean;
  /** The lines that the job has written to stderr since the last observation. */
  readonly messages: readonly string[];
}

/** Checks a job that was not asked to exit, after the cluster had time to recover from a step. */
export function checkJob(seen: JobObservation, permitted: readonly Harm[]): Violation[] {
  const violations: Violation[] = [];
  const report = (kind: Violation['kind'], prefix: string): void => {
    const message = seen.messages.find((line) => line.startsWith(prefix));
    if (message !== undefined) violations.push({ kind, detail: message });
  };
  const isStale = seen.messages.some((line) => line.startsWith('STALE'));
  report('wrong bytes', 'WRONG');
  if (!permitted.includes('stale-file')) report('wrong bytes', 'STALE');
  if (!permitted.includes('reset')) report('connection reset', 'RESET');
  const lastWords = JSON.stringify(seen.messages.slice(-2));
  if (seen.ending === undefined && !seen.hasProgressed)
    violations.push({ kind: 'hang', detail: `writes no more records ${lastWords}` });
  if (seen.ending !== undefined && !permitted.includes('end') && !isStale && violations.length === 0)
    violations.push({ kind: 'lost job', detail: `ended with ${seen.ending} ${lastWords}` });
  return violations;
}

/** Checks how a job ended after it was asked to exit. */
export function checkExit(ending: string | undefined, expected: string): Violation[] {
  if (ending === undefined) return [{ kind: 'hang', detail: 'does not exit' }];
  return ending === expected ? [] : [{ kind: 'lost job', detail: `ended with ${ending}, not ${expected}` }];
}

/** What a node creates on first use and then keeps, with the maximum number of each. */
const LASTING: readonly (readonly [RegExp, number])[] = [
  [/ process (spawn|exec-(watch|guard|reader))$/, 1],
  [/ process user-files$/, 16], // a pool
  [/ process listener(-helper)?$/, 2],
  [/ cgroup \/krg(\/[a-z]+)?$/, 1],
  [/ file \/run\/krg\/(reserve|(state|lib|lib\/jobs)\/[a-z.-]+|lib\/visitors\/\d+)$/, 1],
  [/ file \/run\/krg\/endpoints\/\*$/, 32], // each new endpoint removes the sockets of those that have ended
  [/ file \/run\/krg\/state\/stand-ins\/\*$/, 3], // likewise, for stand-ins that were killed
];

/**
 * Checks that an idle cluster has no more processes, mounts, cgroups and files than at the start. Both lists
 * have one entry for each object, such as `n2 process shim`.
 */
export function checkLeftovers(baseline: readonly string[], current: readonly string[]): Violation[] {
  const count = (list: readonly string[], item: string): number => list.filter((one) => one === item).length;
  const limit = (item: string): number =>
    Math.max(count(baseline, item), LASTING.find(([pattern]) => pattern.test(item))?.[1] ?? 0);
  const extra = [...new Set(current)].filter((item) => count(current, item) > limit(item));
  return extra.length === 0
    ? []
    : [{ kind: 'leak', detail: `left behind: ${extra.slice(0, 20).join(', ')}` }];
}

/** The resources of a long-lived process in an idle cluster. */
export interface Usage {
  /** The node and role, such as `n1 agent`. */
  readonly name: string;
  readonly descriptors: number;
  /** Anonymous resident memory. */
  readonly memoryMib: number;
}

/** Connections to other nodes open on first use. */
const MAX_EXTRA_DESCRIPTORS = 10;
/** An agent has three pipes to each helper in its pool, and one file in /proc for each process. */
const DESCRIPTORS_PER_PROCESS = 4;
/** The agent's heap grows with compiled code, and the garbage collector returns memory late. */
const MAX_EXTRA_MEMORY_MIB = 64;

/** Checks that the long-lived processes use about as many descriptors and as much memory as at the start. */
export function checkUsage(baseline: readonly Usage[], current: readonly Usage[]): Violation[] {
  return current.flatMap(({ name, ...now }) => {
    const before = baseline.filter((usage) => usage.name === name);
    const check = (key: keyof typeof now, margin: number): Violation[] => {
      const start = Math.max(0, ...before.map((usage) => usage[key]));
      return now[key] > start + margin
        ? [{ kind: 'leak', detail: `${name}: ${key} grew from ${start} to ${now[key]}` }]
        : [];
    };
    const countOnNode = (list: readonly Usage[]): number =>
      list.filter((usage) => usage.name.startsWith(name.replace(/agent$/, ''))).length;
    const newProcesses = name.endsWith(' agent') ? countOnNode(current) - countOnNode(baseline) : 0;
    const descriptorMargin = MAX_EXTRA_DESCRIPTORS + DESCRIPTORS_PER_PROCESS * Math.max(0, newProcesses);
    return [...check('descriptors', descriptorMargin), ...check('memoryMib', MAX_EXTRA_MEMORY_MIB)];
  });
}
