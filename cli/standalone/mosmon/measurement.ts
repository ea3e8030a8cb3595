// Converts a node's status into a bar for mosmon, the terminal load monitor: the bar's height, value label
// and color. Also chooses a Y axis scale that fits all bars.
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import type { Tone } from './line';
import { binaryScale, decimalScale, logarithmicScale, type Scale } from './scale';
import type { Metric, View } from './view';
import { formatBytes } from '../../format/printable';

export interface Measurement {
  /** The height of the solid bar, in the unit of the metric. */
  readonly value: number;
  /**
   * The lower part of `value`, which the node's own processes cause. Guests (processes from other nodes)
   * cause the rest. Equal to `value` if the metric makes no such distinction.
   */
  readonly local: number;
  /**
   * The height up to which `+` characters extend the bar, such as the total memory. Equal to `value` if there
   * is no extension.
   */
  readonly limit: number;
  /** Candidate value labels, longest first. The first label that fits the bar's column is used. */
  readonly texts: readonly string[];
  readonly tone: Tone;
}

export const TITLES: Readonly<Record<Metric, string>> = {
  load: 'LOAD  runnable threads per standard processor',
  memory: 'MEMORY  used (solid) of total (+)',
  raw: 'RAW MEMORY  used including caches (solid) of total (+)',
  speed: 'SPEED  per processor, 1.00 is the standard node',
  utilization: 'UTILIZATION  CPU usage per node',
};

/**
 * Thresholds of load per CPU. From `BUSY`, almost no CPU time is free; from `HEAVY`, at least a third of the
 * runnable threads are waiting.
 */
const BUSY = 0.95;
const HEAVY = 1.5;
/** Thresholds for the fraction of memory in use. `BUSY_MEMORY` also applies to CPU utilization. */
const BUSY_MEMORY = 0.75;
const HEAVY_MEMORY = 0.9;

/** Returns a node's bar for the given metric. */
export function measureNode(node: NodeStatus, metric: Metric): Measurement {
  if (metric === 'memory') return measureMemory(node, node.memFreeBytes);
  if (metric === 'raw')
    return node.memUnusedBytes === 0 ? solid(0, ['?'], 'plain') : measureMemory(node, node.memUnusedBytes);
  if (metric === 'utilization') {
    const percent = Math.min(100, (100 * node.usedCpus) / Math.max(1, node.cpus));
    return solid(
      percent,
      [`${percent.toFixed(0)}%`, percent.toFixed(0)],
      percent < 100 * BUSY_MEMORY ? 'idle' : 'busy',
    );
  }
  if (metric === 'load') return measureLoad(node);
  const speed = node.speed.toFixed(2);
  return solid(node.speed, node.cpus > 1 ? [`${speed}x${node.cpus}`, speed] : [speed], 'idle');
}

/** Returns the tone for a node's load per CPU. */
export function toneOf(node: NodeStatus): Tone {
  const perCpu = node.load / Math.max(1, node.cpus);
  return perCpu < BUSY ? 'idle' : perCpu < HEAVY ? 'busy' : 'heavy';
}

/**
 * Returns the load as openMosix shows it, divided by the CPU count and the CPU speed. 1.00 means that a CPU
 * of standard speed is fully busy, so faster and larger nodes show a lower value for the same work.
 */
export function standardLoad(node: NodeStatus, load = node.load): number {
  return load / (Math.max(1, node.cpus) * (node.speed > 0 ? node.speed : 1));
}

function measureLoad(node: NodeStatus): Measurement {
  const load = standardLoad(node);
  const local = Math.max(0, load - standardLoad(node, node.guestLoad));
  return { ...solid(load, [load.toFixed(2), load.toFixed(1)], toneOf(node)), local };
}

function measureMemory(node: NodeStatus, freeBytes: number): Measurement {
  const usedBytes = Math.max(0, node.memTotalBytes - freeBytes);
  const used = formatBytes(usedBytes);
  const usedFraction = node.memTotalBytes === 0 ? 0 : usedBytes / node.memTotalBytes;
  const tone = usedFraction < BUSY_MEMORY ? 'idle' : usedFraction < HEAVY_MEMORY ? 'busy' : 'heavy';
  return {
    ...solid(usedBytes, [`${used}/${formatBytes(node.memTotalBytes)}`, used], tone),
    limit: node.memTotalBytes,
  };
}

function solid(value: number, texts: readonly string[], tone: Tone): Measurement {
  return { value, local: value, limit: value, texts, tone };
}

/**
 * Returns a scale that fits all bars in about `steps` steps. The scale reaches at least 1 (1 GiB for memory),
 * so that idle nodes still get a usable axis.
 */
export function scaleOf(
  measurements: readonly Measurement[],
  { metric, logarithmic }: View,
  steps: number,
): Scale {
  if (metric === 'utilization') return decimalScale(100, steps);
  const isMemory = metric === 'memory' || metric === 'raw';
  const largest = measurements.reduce(
    (max, measurement) => Math.max(max, measurement.limit),
    isMemory ? 2 ** 30 : 1,
  );
  if (isMemory) return binaryScale(largest, steps);
  return metric === 'load' && logarithmic ? logarithmicScale(largest, steps) : decimalScale(largest, steps);
}

/** Formats a value as a Y axis label. */
export function formatTick(value: number, metric: Metric): string {
  if (metric === 'utilization') return `${value}%`;
  return metric === 'memory' || metric === 'raw' ? formatBytes(value) : value.toFixed(2);
}
