// The last hour of the cluster, for krgview's page: computes the load curve for the chart, and reconstructs
// which processes ran on which node at a past moment. This module does no I/O.
import type { NodeLoads, NodeRow, ProcessRow, SpanRow } from '../../wire';
import { isReachable, sum } from './cluster';

export const STEP_MS = 5_000;
const HOUR_MS = 3_600_000;

/** The chart's columns: `t` in Unix seconds, and the other columns as load per CPU in percent. */
export interface Curve {
  readonly t: number[];
  readonly mean: number[];
  readonly min: number[];
  readonly max: number[];
}

type Cpus = ReadonlyMap<number, number>;

/** Returns a node's load at the Unix time `ms`, or undefined if no sample covers that time. */
export function loadAt({ startMs, intervalMs, load }: NodeLoads, ms: number): number | undefined {
  return load[Math.floor((ms - startMs) / intervalMs)];
}

/** Combines the load samples of all nodes into one curve, with a point every STEP_MS for up to an hour. */
export function buildCurve(loads: readonly NodeLoads[], cpus: Cpus): Curve {
  const result: Curve = { t: [], mean: [], min: [], max: [] };
  const withSamples = loads.filter(({ load, node }) => load.length > 0 && cpus.has(node));
  if (withSamples.length === 0) return result;
  const endMs = Math.max(
    ...withSamples.map(({ startMs, intervalMs, load }) => startMs + intervalMs * load.length),
  );
  const startMs = Math.max(endMs - HOUR_MS, Math.min(...withSamples.map((node) => node.startMs)));
  for (let ms = startMs; ms < endMs; ms += STEP_MS) {
    const samples = withSamples.flatMap((node) => {
      const load = loadAt(node, ms);
      return load === undefined ? [] : [{ load, cpus: cpus.get(node.node) ?? 1 }];
    });
    addTo(result, ms, samples);
  }
  return result;
}

/** Appends the current load to the curve in place, and drops the points that are older than an hour. */
export function extendCurve(loadCurve: Curve, nodes: readonly NodeRow[], nowMs: number): void {
  addTo(loadCurve, nowMs, nodes.filter(isReachable));
  while ((loadCurve.t[0] ?? Infinity) < (nowMs - HOUR_MS) / 1000)
    for (const column of Object.values(loadCurve) as number[][]) column.shift();
}

function addTo(
  { t, mean, min, max }: Curve,
  ms: number,
  nodes: readonly { readonly load: number; readonly cpus: number }[],
): void {
  if (nodes.length === 0) return;
  const perCpu = nodes.map(({ load, cpus }) => load / cpus).sort((a, b) => a - b);
  // In a large cluster, some node is usually saturated, so `min` and `max` ignore the top and bottom 10%
  // of the nodes.
  const trimCount = perCpu.length > 10 ? Math.floor(perCpu.length / 10) : 0;
  const percent = (value = 0): number => Math.round(100 * value);
  t.push(Math.round(ms / 1000));
  mean.push(percent(sum(nodes.map(({ load }) => load)) / sum(nodes.map(({ cpus }) => cpus))));
  min.push(percent(perCpu[trimCount]));
  max.push(percent(perCpu[perCpu.length - 1 - trimCount]));
}

/** The state of the cluster at the past Unix time `ms`. */
export interface Snapshot {
  readonly ms: number;
  readonly nodes: readonly NodeRow[];
  readonly processes: readonly ProcessRow[];
}

export interface ClusterHistory {
  readonly loads: readonly NodeLoads[];
  readonly spans: readonly SpanRow[];
}

/**
 * Reconstructs the cluster at the Unix time `ms`. `nodes` is the current node list; a node without a load
 * sample for that time appears as unreachable. The history records neither a node's memory usage nor its
 * number of idle processes, so those are 0.
 */
export function snapshotAt(
  { loads, spans }: ClusterHistory,
  nodes: readonly NodeRow[],
  ms: number,
): Snapshot {
  const loadsByNode = new Map(loads.map((node) => [node.node, node]));
  return {
    ms,
    nodes: nodes.map((node) => {
      const nodeLoads = loadsByNode.get(node.id);
      const load = nodeLoads === undefined ? undefined : loadAt(nodeLoads, ms);
      const state = load === undefined ? 'unreachable' : 'online';
      const unknown = { memUsed: 0, memTotal: 0, idle: 0 };
      return { ...node, ...unknown, load: load ?? 0, state, admission: 'open' };
    }),
    processes: spans
      .filter(({ startMs, endMs }) => startMs <= ms && (endMs === 0 || ms < endMs))
      .sort((a, b) => a.pid - b.pid)
      .map(({ pid, node, home, comm, demand, rssMib }) => ({
        ...{ pid, node, home, comm, demand, rssMib },
        ...{ ppid: 0, nmigs: 0, isLocked: false, isMigrating: false },
      })),
  };
}
