// What one node's bar stands for: its height, what is written on it, and the scale that fits all of them.
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import type { Tone } from './line';
import { binaryScale, decimalScale, logarithmicScale, type Scale } from './scale';
import type { Metric, View } from './view';
import { formatBytes } from '../../format/printable';

export interface Measurement {
  /** Height of the solid bar. */
  readonly value: number;
  /**
   * The lower part of it that is the node's own; above it is what guests make up. The same as `value` where
   * that is not told apart.
   */
  readonly local: number;
  /** Height up to which `+` goes on above it; the same as `value` where there is nothing to show. */
  readonly limit: number;
  /** What may be written on the bar, the longest text that fits its column being taken. */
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

/** Load per processor from which nobody finds a free one, and from which a third of all threads wait. */
const BUSY = 0.95;
const HEAVY = 1.5;
/** Parts of the memory in use. */
const BUSY_MEMORY = 0.75;
const HEAVY_MEMORY = 0.9;

/** The bar of a node. */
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

/** How much a node has to do, as a colour. */
export function toneOf(node: NodeStatus): Tone {
  const perCpu = node.load / Math.max(1, node.cpus);
  return perCpu < BUSY ? 'idle' : perCpu < HEAVY ? 'busy' : 'heavy';
}

/**
 * Load as openMosix shows it: 1.00 is a standard processor kept busy, so that faster and larger nodes show
 * lower.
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

/** The scale for these bars in so many steps. Idle nodes still get an axis: one processor, one gibibyte. */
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

/** A value as it is written beside the axis. */
export function formatTick(value: number, metric: Metric): string {
  if (metric === 'utilization') return `${value}%`;
  return metric === 'memory' || metric === 'raw' ? formatBytes(value) : value.toFixed(2);
}
