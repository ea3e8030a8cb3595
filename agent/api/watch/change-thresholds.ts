// Decides whether a change to a process or node is large enough to send to the clients that watch the
// cluster. Thresholds are needed because the measurements fluctuate constantly. Pure functions.
import type { NodeStatus, Process } from '../../../proto';

/**
 * A value must change by more than the absolute amount (first element) plus a fraction (second element) of
 * its previous value.
 */
type Tolerance = readonly [least: number, part: number];

const CPU_TOLERANCE: Tolerance = [0.1, 0.05];
const MEMORY_TOLERANCE: Tolerance = [1 << 20, 0.1];
const IGNORED: Tolerance = [Infinity, 0];
const GOSSIP_AGE_TOLERANCE: Tolerance = [5000, 0]; // the gossip of a reachable node is never this old

const PROCESS_TOLERANCES: Partial<Record<keyof Process, Tolerance>> = {
  load: CPU_TOLERANCE,
  demand: CPU_TOLERANCE,
  rssBytes: MEMORY_TOLERANCE,
  cpuMs: IGNORED,
  ageMs: IGNORED,
  progress: [0.01, 0],
};

const NODE_TOLERANCES: Partial<Record<keyof NodeStatus, Tolerance>> = {
  load: CPU_TOLERANCE,
  usedCpus: CPU_TOLERANCE,
  guestLoad: CPU_TOLERANCE,
  memFreeBytes: MEMORY_TOLERANCE,
  memUnusedBytes: MEMORY_TOLERANCE,
  ageMs: GOSSIP_AGE_TOLERANCE,
};

const SETTLE_TIME_MS = 5000; // after this long, smaller changes are sent too
const SETTLED_TOLERANCE_SCALE = 0.4;

// F (frozen until the home node responds) and m (post-copy) are krg's additions to the letters of ps(1).
const STABLE_STATE_LETTERS = /[FTXZm]/g; // other letters are ignored: R and S alternate constantly

/**
 * Returns true if a process has changed enough to be sent again. `ageMs` is the time since `previous` was
 * recorded.
 */
export function isProcessChangeSignificant(previous: Process, current: Process, ageMs: number): boolean {
  const stableState = ({ state = '' }: Process): Process => ({
    state: (state.match(STABLE_STATE_LETTERS) ?? []).join(''),
  });
  return exceedsTolerance(
    { ...previous, ...stableState(previous) },
    { ...current, ...stableState(current) },
    PROCESS_TOLERANCES,
    ageMs,
  );
}

/**
 * Returns true if a node's status has changed enough to be sent again. `ageMs` is the time since `previous`
 * was recorded.
 */
export function isNodeChangeSignificant(previous: NodeStatus, current: NodeStatus, ageMs: number): boolean {
  return exceedsTolerance(previous, current, NODE_TOLERANCES, ageMs);
}

function exceedsTolerance<Row extends object>(
  previous: Row,
  current: Row,
  tolerances: Partial<Record<keyof Row, Tolerance>>,
  ageMs: number,
): boolean {
  const scale = ageMs > SETTLE_TIME_MS ? SETTLED_TOLERANCE_SCALE : 1;
  return (Object.keys(current) as (keyof Row)[]).some((name) => {
    const [absolute, relative] = tolerances[name] ?? [];
    if (absolute === undefined || relative === undefined)
      return String(previous[name] ?? '') !== String(current[name] ?? '');
    const previousValue = Number(previous[name] ?? 0);
    return (
      Math.abs(Number(current[name] ?? 0) - previousValue) >
      scale * (absolute + relative * Math.abs(previousValue))
    );
  });
}
