// The last hour of a node's history, as served by the `History` RPC: the load at five-second intervals, and a
// *span* for each period in which a process was busy. Memory use is bounded for any workload. The module does
// no I/O.
import type { NodeLoadHistory, HistoryRequest__Output, HistorySpan } from '../../../proto';
import { detachedPrefix } from '../../../proto/detach';

const INTERVAL_MS = 5000;
const MAX_SAMPLES = 720;
const MAX_ACTIVE_PROCESSES = 1000; // tracked at one time
const MAX_SPANS = 2000;
const MAX_NAME_LENGTH = 64;

/**
 * A busy process. `demand` is the number of CPUs that the process could use, and `used` is the number that
 * the process received.
 */
export interface ActiveProcess {
  readonly pid: number;
  readonly comm: string;
  readonly home: number;
  readonly uid: number;
  readonly rssBytes: number;
  readonly demand: number;
  readonly used: number;
}

interface Span extends ActiveProcess {
  readonly beginMs: number;
  /** 0 while the process is still busy. */
  readonly endMs: number;
  /** The number of samples over which `demand` and `used` are averaged. */
  readonly samples: number;
}

export class LoadHistory {
  private readonly loads = new Uint32Array(MAX_SAMPLES);
  private count = 0;
  private slot = 0; // index of the newest interval since the Unix epoch
  private sum = { load: 0, samples: 0 };
  private openSpans = new Map<number, Span>();
  private closedSpans: Span[] = [];

  /**
   * Adds a load sample. Call this method at least once a second.
   *
   * @param listActive lists the busy processes; called once per five-second interval
   * @param nowMs the current Unix time
   */
  record(load: number, listActive: () => readonly ActiveProcess[], nowMs: number): void {
    this.sum = { load: this.sum.load + load, samples: this.sum.samples + 1 };
    const slot = Math.floor(nowMs / INTERVAL_MS);
    if (slot === this.slot) return;
    this.recordLoad(slot, Math.round((100 * this.sum.load) / this.sum.samples));
    this.sum = { load: 0, samples: 0 };
    this.recordActive(listActive(), nowMs);
  }

  // Fills missed intervals with the last value. Restarts the history if the clock was set back.
  private recordLoad(slot: number, centi: number): void {
    const missed = slot - this.slot - 1;
    if (this.count === 0 || missed < 0 || missed >= MAX_SAMPLES) this.count = 0;
    else {
      const last = this.loads[this.slot % MAX_SAMPLES] ?? 0;
      for (let at = this.slot + 1; at < slot; at++) this.loads[at % MAX_SAMPLES] = last;
      this.count += missed;
    }
    this.loads[slot % MAX_SAMPLES] = centi;
    this.count = Math.min(MAX_SAMPLES, this.count + 1);
    this.slot = slot;
  }

  private recordActive(active: readonly ActiveProcess[], nowMs: number): void {
    const busiest =
      active.length <= MAX_ACTIVE_PROCESSES
        ? active
        : active.toSorted(byDemand).slice(0, MAX_ACTIVE_PROCESSES);
    const before = this.openSpans;
    this.openSpans = new Map();
    for (const process of busiest) {
      const openSpan = before.get(process.pid);
      const isSame = openSpan?.comm === process.comm.slice(0, MAX_NAME_LENGTH);
      this.openSpans.set(process.pid, isSame ? extendSpan(openSpan, process) : openSpanFor(process, nowMs));
      if (isSame) before.delete(process.pid);
    }
    this.closedSpans.push(...[...before.values()].map((span) => ({ ...span, endMs: nowMs })));
    const sinceMs = nowMs - MAX_SAMPLES * INTERVAL_MS;
    if (this.closedSpans.length > MAX_SPANS || (this.closedSpans[0]?.endMs ?? nowMs) < sinceMs)
      this.closedSpans = pruneSpans(this.closedSpans.filter(({ endMs }) => endMs >= sinceMs));
  }

  /** Returns the history. A nonzero `pid` restricts the spans to that process, and `loadsOnly` omits them. */
  query(
    node: number,
    { pid, loadsOnly }: Pick<HistoryRequest__Output, 'pid' | 'loadsOnly'>,
  ): NodeLoadHistory {
    const slots = Array.from({ length: this.count }, (_, at) => this.slot - this.count + 1 + at);
    const spans = loadsOnly ? [] : [...this.closedSpans, ...this.openSpans.values()];
    return {
      node,
      startMs: (slots[0] ?? 0) * INTERVAL_MS,
      intervalMs: INTERVAL_MS,
      loadCenti: slots.map((slot) => this.loads[slot % MAX_SAMPLES] ?? 0),
      spans: spans.filter((span) => pid === 0 || span.pid === pid).map(toSpanMessage),
    };
  }
}

/** Returns the part of a history between two Unix times. A `toMs` of 0 means now. */
export function sliceHistory(
  { loadCenti = [], spans = [], ...history }: NodeLoadHistory,
  { fromMs, toMs }: Pick<HistoryRequest__Output, 'fromMs' | 'toMs'>,
): NodeLoadHistory {
  const untilMs = toMs === 0 ? Infinity : toMs;
  const [firstMs, intervalMs] = [Number(history.startMs), history.intervalMs || INTERVAL_MS];
  const first = Math.max(0, Math.ceil((fromMs - firstMs) / intervalMs));
  const end = Math.max(0, Math.floor((untilMs - firstMs) / intervalMs) + 1);
  const overlapsRange = ({ startMs, endMs }: HistorySpan): boolean =>
    Number(startMs) <= untilMs && (Number(endMs) === 0 || Number(endMs) >= fromMs);
  return {
    ...history,
    startMs: firstMs + first * intervalMs,
    loadCenti: loadCenti.slice(first, end),
    spans: spans.filter(overlapsRange),
  };
}

const byDemand = (left: ActiveProcess, right: ActiveProcess): number => right.demand - left.demand;

function openSpanFor({ comm, ...process }: ActiveProcess, nowMs: number): Span {
  return { ...process, comm: detachedPrefix(comm, MAX_NAME_LENGTH), beginMs: nowMs, endMs: 0, samples: 1 };
}

function extendSpan(span: Span, { demand, used, rssBytes }: ActiveProcess): Span {
  const samples = span.samples + 1;
  return {
    ...span,
    samples,
    demand: span.demand + (demand - span.demand) / samples,
    used: span.used + (used - span.used) / samples,
    rssBytes: Math.max(span.rssBytes, rssBytes),
  };
}

// Drops the spans with the least work, and keeps the rest in order of end time. Prunes to 75% of the limit,
// so that pruning is rare.
function pruneSpans(spans: readonly Span[]): Span[] {
  if (spans.length <= MAX_SPANS) return [...spans];
  const work = ({ demand, beginMs, endMs }: Span): number => demand * (endMs - beginMs);
  const retained = spans.toSorted((left, right) => work(right) - work(left)).slice(0, (3 * MAX_SPANS) / 4);
  return retained.sort((left, right) => left.endMs - right.endMs);
}

function toSpanMessage({
  pid,
  comm,
  home,
  uid,
  beginMs: startMs,
  endMs,
  demand,
  used,
  rssBytes,
}: Span): HistorySpan {
  const demandCenti = Math.round(100 * demand);
  return { pid, comm, home, uid, startMs, endMs, demandCenti, usedCenti: Math.round(100 * used), rssBytes };
}
