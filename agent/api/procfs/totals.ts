// What /proc says of one machine, added up over the nodes as Kerrighed did: all CPUs, all memory, all load.
// Pure: texts in, text out.

/** One node's figures and how its clock stands to that of the view. */
export interface NodeSystemFiles {
  readonly name: string;
  readonly texts: ReadonlyMap<string, string>;
}

/**
 * The whole cluster's clock: seconds since the longest running node was booted, and when that was (Unix
 * seconds).
 */
export interface ViewClock {
  readonly uptimeS: number;
  readonly bootS: number;
}

/** How many CPUs a stat file lists. */
export function countCpus(stat: string): number {
  return [...stat.matchAll(/^cpu\d+ /gm)].length;
}

/**
 * /proc/stat: the first line is the sum, the CPUs are numbered through, counters are summed. Interrupts only
 * as a sum: their numbers mean something else on every machine.
 */
export function sumStat(nodes: readonly NodeSystemFiles[], clock: ViewClock): string {
  const texts = nodes.map(({ texts: files }) => files.get('stat') ?? '');
  const total = texts.map((text) => parseNumbers(/^cpu +(.*)$/m.exec(text)?.[1])).reduce(addLists, []);
  const cpus = texts.flatMap((text) => [...text.matchAll(/^cpu\d+ (.*)$/gm)].map((match) => match[1] ?? ''));
  const sum = (name: string): number =>
    texts.reduce(
      (accumulated, text) =>
        accumulated + (parseNumbers(new RegExp(`^${name} (.*)$`, 'm').exec(text)?.[1])[0] ?? 0),
      0,
    );
  const counters = (names: readonly string[]): string[] => names.map((name) => `${name} ${sum(name)}`);
  return [
    `cpu  ${total.join(' ')}`,
    ...cpus.map((values, index) => `cpu${index} ${values}`),
    ...counters(['intr', 'ctxt']),
    `btime ${clock.bootS}`,
    ...counters(['processes', 'procs_running', 'procs_blocked', 'softirq']),
    '',
  ].join('\n');
}

/** The stat file of one node for who wants its figures alone, on the clock of the view. */
export function localStat(stat: string, clock: ViewClock): string {
  return stat.replace(/^btime .*$/m, `btime ${clock.bootS}`);
}

/** /proc/cpuinfo: the CPUs are numbered through. */
export function joinCpuInfo(nodes: readonly NodeSystemFiles[]): string {
  let count = 0;
  return nodes
    .map(({ texts }) =>
      (texts.get('cpuinfo') ?? '').replace(
        /^processor(\s*): \d+$/gm,
        (_line, separator: string) => `processor${separator}: ${count++}`,
      ),
    )
    .join('');
}

/** /proc/loadavg: averages and counts are summed, the last PID is the largest. */
export function sumLoad(nodes: readonly NodeSystemFiles[]): string {
  const texts = nodes.map(({ texts: files }) => (files.get('loadavg') ?? '').split(/[ /\n]/).map(Number));
  const sum = (index: number): number =>
    texts.reduce((accumulated, values) => accumulated + (values[index] ?? 0), 0);
  const lastPid = Math.max(0, ...texts.map((values) => values[5] ?? 0));
  return `${sum(0).toFixed(2)} ${sum(1).toFixed(2)} ${sum(2).toFixed(2)} ${sum(3)}/${sum(4)} ${lastPid}\n`;
}

/** /proc/uptime: since the first of these nodes was booted; idle time is summed. */
export function sumUptime(nodes: readonly NodeSystemFiles[], clock: ViewClock): string {
  const idle = nodes.reduce(
    (accumulated, { texts }) => accumulated + Number((texts.get('uptime') ?? '').split(' ')[1] ?? 0),
    0,
  );
  return `${clock.uptimeS.toFixed(2)} ${idle.toFixed(2)}\n`;
}

/**
 * meminfo and vmstat: every figure summed, in the words of the first node that has the line. Sizes of pages
 * are no sums.
 */
export function sumLines(nodes: readonly NodeSystemFiles[], file: string): string {
  const sums = new Map<string, { prefix: string; width: number; sum: number; suffix: string }>();
  for (const { texts } of nodes) {
    for (const [, name = '', separator = '', value = '', suffix = ''] of (texts.get(file) ?? '').matchAll(
      /^(\S+?)(:? +)(\d+)(.*)$/gm,
    )) {
      const existing = sums.get(name);
      if (existing === undefined)
        sums.set(name, {
          prefix: `${name}${separator.trimEnd()}`,
          width: separator.trimEnd() === '' ? value.length : (separator + value).length - 1,
          sum: Number(value),
          suffix,
        });
      else if (name !== 'Hugepagesize') existing.sum += Number(value);
    }
  }
  return [...sums.values()]
    .map(
      ({ prefix, width, sum, suffix }) =>
        `${prefix}${prefix.endsWith(':') ? String(sum).padStart(width) : ` ${sum}`}${suffix}\n`,
    )
    .join('');
}

function parseNumbers(text: string | undefined): number[] {
  return (text ?? '').trim().split(' ').map(Number);
}

function addLists(left: readonly number[], right: readonly number[]): number[] {
  return Array.from(
    { length: Math.max(left.length, right.length) },
    (_none, index) => (left[index] ?? 0) + (right[index] ?? 0),
  );
}
