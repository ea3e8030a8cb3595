// Combines the nodes' machine-wide /proc files (stat, cpuinfo, loadavg, uptime, meminfo, vmstat) so that the
// cluster looks like one machine with all CPUs, memory and load, as in Kerrighed. Pure functions from text to
// text.

/** One node's name and machine-wide /proc files, by file name. */
export interface NodeSystemFiles {
  readonly name: string;
  readonly texts: ReadonlyMap<string, string>;
}

/**
 * The clock of the cluster-wide /proc: the uptime of the longest-running node in seconds, and that node's
 * boot time in Unix seconds.
 */
export interface ViewClock {
  readonly uptimeS: number;
  readonly bootS: number;
}

/** Counts the CPUs in a /proc/stat file. */
export function countCpus(stat: string): number {
  return [...stat.matchAll(/^cpu\d+ /gm)].length;
}

/**
 * Builds the cluster's /proc/stat. The first line and the counters are sums, and the CPUs are numbered
 * consecutively. Interrupts appear only as a total, because interrupt numbers differ between machines.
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

/** Returns one node's /proc/stat with the boot time replaced by that of the cluster's clock. */
export function localStat(stat: string, clock: ViewClock): string {
  return stat.replace(/^btime .*$/m, `btime ${clock.bootS}`);
}

/** Builds the cluster's /proc/cpuinfo, with the CPUs numbered consecutively. */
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

/**
 * Builds the cluster's /proc/loadavg. Averages and counts are summed, and the last PID is the largest of all
 * nodes.
 */
export function sumLoad(nodes: readonly NodeSystemFiles[]): string {
  const texts = nodes.map(({ texts: files }) => (files.get('loadavg') ?? '').split(/[ /\n]/).map(Number));
  const sum = (index: number): number =>
    texts.reduce((accumulated, values) => accumulated + (values[index] ?? 0), 0);
  const lastPid = Math.max(0, ...texts.map((values) => values[5] ?? 0));
  return `${sum(0).toFixed(2)} ${sum(1).toFixed(2)} ${sum(2).toFixed(2)} ${sum(3)}/${sum(4)} ${lastPid}\n`;
}

/**
 * Builds the cluster's /proc/uptime from the uptime of the longest-running node and the sum of all idle
 * times.
 */
export function sumUptime(nodes: readonly NodeSystemFiles[], clock: ViewClock): string {
  const idle = nodes.reduce(
    (accumulated, { texts }) => accumulated + Number((texts.get('uptime') ?? '').split(' ')[1] ?? 0),
    0,
  );
  return `${clock.uptimeS.toFixed(2)} ${idle.toFixed(2)}\n`;
}

/**
 * Builds the cluster's meminfo or vmstat by summing each line's value over the nodes. A line keeps the
 * formatting of the first node that has the line. Hugepagesize is not summed.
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
